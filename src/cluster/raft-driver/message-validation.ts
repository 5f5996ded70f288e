import type { Message } from "../../core/raft/messages.ts";
import type { Raft } from "../../core/raft/raft.ts";
import { InputError } from "../../kernel/assert.ts";

// Plausibility checks on incoming Raft messages, so that one corrupt term or index can't disable the group.

/** How many terms a member can be behind at most: each term needs an election, and there is at most one per second. */
const TERMS_AHEAD_MAX = 2 ** 32;
/** How many entries a member can be behind at most: each takes longer than microseconds. Recovery skips a million indexes. */
const ENTRIES_AHEAD_MAX = 2 ** 40;

/** Throws InputError if the message's term or index is implausibly far ahead of this member's. Raft itself has no such limit: one corrupt
 *  message could take all members to the largest safe integer, where no leader can be elected any more. (Members are trusted: a malicious
 *  member can still get there in many steps.) */
export function checkPlausible(message: Message, { term, indexes: { last } }: Pick<Raft, "term" | "indexes">): void {
  if ("term" in message && message.term > term + TERMS_AHEAD_MAX)
    throw new InputError("bad-term", `a Raft message of term ${message.term}: this member is in term ${term}`);
  const index = highestIndexOf(message);
  if (index > last + ENTRIES_AHEAD_MAX)
    throw new InputError("bad-index", `a Raft message about entry ${index}: the log here ends at ${last}`);
}

function highestIndexOf(message: Message): number {
  switch (message.type) {
    case "vote":
      return message.lastIndex;
    case "vote-reply":
      return message.committed.index;
    case "append":
      return Math.max(message.prevIndex, message.committed);
    case "append-reply":
      return Math.max(message.index, message.hint?.index ?? 0);
    case "snapshot":
      return message.snapshot.index;
    case "heartbeat":
      return message.committed;
    case "read-reply":
      return message.index;
    default:
      return 0;
  }
}
