import type { Message } from "../../core/raft/messages.ts";
import type { Id } from "../../core/raft/quorum.ts";
import type { Env, Timer } from "../../runtime/env/env.ts";
import { coalesced } from "./coalesce.ts";
import { MESSAGE_BYTES_MAX } from "./settings.ts";

// Piggybacks the commit index on later appends, to save messages.

/** How long a leader holds back the message that entries are committed, so that it can go with further entries. A client that
 *  writes one thing after the other sends its next write within this time. Followers hear of the commit that much later, but
 *  nobody waits there. */
export const WORD_MS = 3;

/** Sends a member's messages. A separate message that an entry is committed costs each follower a message and an answer, half of
 *  all that a commit sends, and each wakes a process. So it travels with the next entries if there are any soon. A member that
 *  forwarded a proposal hears of it at once, because a client waits there. */
export class Sender {
  readonly #timers: Env["timers"];
  readonly #send: (message: Message) => void;
  #held: Message[] = [];
  #timer: Timer | null = null;
  /** For each member that waits for a commit: the index that it waits for. */
  readonly #waiting = new Map<Id, number>();

  constructor(timers: Env["timers"], send: (message: Message) => void) {
    this.#timers = timers;
    this.#send = send;
  }

  /** @param index of the last entry when `id` had forwarded a proposal */
  waits(id: Id, index: number): void {
    this.#waiting.set(id, index);
  }

  send(messages: readonly Message[]): void {
    if (messages.length === 0) return;
    const all = coalesced([...this.#held, ...messages], MESSAGE_BYTES_MAX);
    this.#held = all.filter((message) => this.#mayWait(message));
    for (const message of all) if (!this.#held.includes(message)) this.#send(message);
    if (this.#held.length > 0) this.#timer ??= this.#timers.after(WORD_MS, () => this.flush());
  }

  #mayWait(message: Message): boolean {
    if (message.type !== "append" || message.entries.length > 0) return false;
    const awaited = this.#waiting.get(message.to);
    if (awaited === undefined) return true;
    if (message.committed >= awaited) this.#waiting.delete(message.to);
    return false;
  }

  /** Sends the messages that were held back. */
  flush(): void {
    this.#timer?.cancel();
    this.#timer = null;
    const held = this.#held;
    this.#held = [];
    for (const message of held) this.#send(message);
  }
}
