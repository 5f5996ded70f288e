// The sender's decisions. Each is a pure function from the state of the queue, and from a node's response, to the next
// action. sender.ts carries the actions out.

import { StarlingError } from "../errors.ts";
import { UPLOAD_TRIES } from "../files.ts";
import { type Attempt, CHARS_MAX, firstBatch, joined, type Limits } from "./batch.ts";
import type { Edit, Place, Refusal, Sending } from "./device.ts";

// Nodes recognize a retry that another node has taken for a day at least.
export const RECEIPT_MS = 20 * 3_600_000;
// How long the queue waits for an unreachable node, while other nodes respond.
export const WAIT_MAX_MS = 30_000;
// A shorter wait for the feed is normal, and isn't reported.
const CONFIRM_MS = 5_000;
const EDITS_MAX = 1_024;
// A smaller batch that breaks off doesn't do so for its size.
const CHARS_MIN = 50_000;
/** Client errors that say nothing about an edit. */
const PASSING_STATUSES = [408, 421, 429];
const PASSING_SLUGS = ["in-progress", "level-not-final"];
/** Refusals that depend on the records that the node has: by rights, by a record's state or bounds, or by a schema. */
const DATA_STATUSES = [403, 409, 412, 422];

const NOT_HERE: Refusal = {
  slug: "seen-not-here",
  detail: "this node is missing an earlier edit of this device, and the node that has it is unreachable",
};
export const UNKNOWN: Refusal = { slug: "outcome-unknown", detail: "a node may have taken this edit" };

/** What the sender has learned in this tab. It isn't stored. */
export interface Memory extends Limits {
  /** Since when nodes are missing writes that the device saw, or made. */
  readonly missingSinceMs?: number | undefined;
  /** Since when only an unreachable node knows whether a batch was applied. */
  readonly doubtSinceMs?: number | undefined;
  /** Since when the feed hasn't confirmed a batch that a node has accepted. */
  readonly takenSinceMs?: number | undefined;
  /** The node and the edit of the last upload that is complete. */
  readonly uploaded: string;
  /** How often nodes have reported missing parts of the first edit's files. */
  readonly timesIncomplete: number;
}

export const NEW_MEMORY: Memory = {
  editsMax: EDITS_MAX,
  charsMax: CHARS_MAX,
  uploaded: "",
  timesIncomplete: 0,
};

export interface QueueState {
  readonly sending: Sending;
  readonly place: Pick<Place, "counted" | "needsAnswer" | "marks">;
  /** The number of the queue's last edit. */
  readonly lastQueued: number;
  /** The version of the application. */
  readonly version: number | undefined;
  readonly memory: Memory;
  readonly nowMs: number;
}

/** What the sender does without a request. It first updates its memory, and stores the note. */
export type Decision = {
  readonly memory?: Partial<Memory>;
  readonly note?: Partial<Sending> | undefined;
} /** Decide again at once. */ & (
  | { readonly action: "continue" }
  /** Stay at this node, and decide again after a pause. `why` is shown to the user. */
  | { readonly action: "pause"; readonly why?: string | undefined }
  /** End the connection, and try the next node. */
  | { readonly action: "next-node"; readonly error: unknown }
  /** Return to an earlier state, and so send the last batch again. */
  | { readonly action: "roll-back"; readonly sending: Sending }
  /** A node has responded that it has the batch. */
  | { readonly action: "taken"; readonly attempt: Attempt }
  /** The feed has confirmed the batch, whose response is lost. */
  | { readonly action: "confirmed"; readonly attempt: Attempt }
  /** List the batch as refused. */
  | { readonly action: "refuse"; readonly attempt: Attempt; readonly refusal: Refusal }
  /** List the batch, although a node may have it. */
  | { readonly action: "give-up"; readonly attempt: Attempt }
);

export type Request =
  /** Upload the files of the batch's one edit. */
  { readonly action: "upload"; readonly attempt: Attempt } | { readonly action: "send"; readonly attempt: Attempt };

/** Holds the next batch back until the feed has confirmed the last one. The next batch's mark would end the edits of
 *  the last one, which a disk may have lost. Returns undefined if the next batch may go. */
export function awaitConfirmation({ sending, place, memory, nowMs }: QueueState): Decision | undefined {
  const { taken, answered, clock } = sending;
  if (!taken || answered <= place.counted) return undefined;
  if (isOver(memory.takenSinceMs, nowMs)) return { action: "roll-back", sending: { ...taken, clock } };
  const { takenSinceMs = nowMs } = memory;
  const why = nowMs - takenSinceMs >= CONFIRM_MS ? "this node lacks an earlier edit" : undefined;
  return { action: "pause", why, memory: { takenSinceMs } };
}

export function whenEmpty({ sending: { sent } }: QueueState): Decision {
  return sent ? { action: "continue", note: { sent: undefined, answered: sent.to } } : { action: "pause" };
}

export interface Waiting {
  /** At least one. If a batch has no response yet, only its edits. */
  readonly edits: readonly Edit[];
  /** True if an older version of the application has sent these edits, and this version would rewrite them. */
  readonly isOutdated: boolean;
}

/** Chooses the next batch for a node whose feed is live. */
export function beforeRequest(state: QueueState, node: string, waiting: Waiting): Decision | Request {
  const { sending, place, memory, nowMs, version } = state;
  const { isOutdated } = waiting;
  const before = sending.sent;
  // The edits that were applied in their old form end first, so that the journal has them as the nodes do.
  const applied = isOutdated ? waiting.edits.filter(({ n }) => n <= place.counted) : [];
  const edits = firstBatch(applied.length > 0 ? applied : waiting.edits, memory);
  const others = before?.nodes.filter((other) => other !== node) ?? [];
  const attempt = { node, edits, before, others, isOutdated, marks: place.marks };
  if (before && isOutdated && applied.length === 0) {
    // This node's feed shows that it hasn't applied the old form. If no other node got that form, the batch becomes one
    // of this version, and is rewritten. Otherwise the old form is repeated only if those nodes stay unreachable.
    if (others.length === 0)
      return { action: "continue", note: { sent: { ...before, version } }, memory: { doubtSinceMs: undefined } };
    if (!isOver(memory.doubtSinceMs, nowMs)) return inDoubt(state, attempt);
  }
  const ageMs = before ? Math.round(Math.abs(nowMs - before.atMs)) : 0;
  const isOld = ageMs > RECEIPT_MS;
  // Only a response says whether a write level was met.
  if (isConfirmed(state, edits) && (isOld || !place.needsAnswer)) return { action: "confirmed", attempt };
  const [first] = edits as [Edit];
  // A batch that may have been applied needs no upload, unless a node says so.
  if (first.files && (!before || memory.timesIncomplete > 0) && memory.uploaded !== node + first.name)
    return { action: "upload", attempt };
  // Receipts no longer match an old batch, so the node decides whether another one may have it.
  return { action: "send", attempt: { ...attempt, retryAgeMs: isOld ? ageMs : undefined } };
}

/** True if the queue has waited long enough for writes that nodes are missing. */
export function isLate({ memory, nowMs }: QueueState): boolean {
  return isOver(memory.missingSinceMs, nowMs);
}

export function afterSuccess(state: QueueState, attempt: Attempt, response: unknown): Decision {
  const { editsMax, missingSinceMs } = state.memory;
  // As long as the node is missing writes, the next batch would only wait again. The edits behind this batch have
  // waited, too.
  const isStillMissing =
    (response as { late?: boolean }).late || (isLate(state) && state.lastQueued > lastOf(attempt.edits));
  const memory = {
    editsMax: Math.min(EDITS_MAX, 2 * editsMax),
    missingSinceMs: isStillMissing ? missingSinceMs : undefined,
  };
  return { action: "taken", attempt, memory };
}

/** The connection broke, or the request timed out. */
export function afterNoResponse({ edits, before }: Attempt, error: unknown): Decision {
  // A page can't read the 413 of a proxy at another origin, and on a slow line a large batch may never end.
  const mayBeTooLarge = before && charsOf(edits) > CHARS_MIN;
  return { action: "next-node", error, memory: mayBeTooLarge ? { charsMax: charsOf(edits) >> 1 } : {} };
}

export interface Failure {
  readonly error: StarlingError;
  /** True if no retry helps, whatever the status says. */
  readonly isFinal?: boolean;
  /** The records of the device's confirmed edits that the node was missing when the attempt began. */
  readonly missingKeys: ReadonlySet<string>;
}

/** A node or a proxy has responded with an error, to the batch or to one of its uploads. */
export function afterError(state: QueueState, attempt: Attempt, failure: Failure): Decision {
  const { error, isFinal } = failure;
  const { node, before, others } = attempt;
  const { slug, status, problem } = error;
  if (before && problem.unheard) return inDoubt(state, { ...attempt, others: before.nodes });
  // Nothing was written in the next cases, so this attempt must not put the refusal of a later one in doubt.
  const note = before ? undefined : { sent: undefined };
  if (slug === "session-not-met") return { action: "next-node", error, note, memory: missingSince(state) };
  if (status === 401) return { action: "next-node", error, note };
  if (!isFinal && mayPass(error)) return { action: "next-node", error };
  // In a home, this node may have passed an earlier attempt to a holder that is unreachable now.
  const inQuestion = before && problem.holdersAway ? [...others, node] : others;
  return afterRefusal(state, { ...attempt, others: inQuestion }, failure);
}

function mayPass({ slug, status }: StarlingError): boolean {
  const isRefusal = (status >= 400 && status < 500) || slug === "quota-exceeded";
  return !isRefusal || PASSING_STATUSES.includes(status) || PASSING_SLUGS.includes(slug);
}

/** The node has not applied the batch, and would refuse it again. */
function afterRefusal(state: QueueState, attempt: Attempt, failure: Failure): Decision {
  const { edits, before, others } = attempt;
  const { slug, status, problem } = failure.error;
  const { timesIncomplete } = state.memory;
  if (isConfirmed(state, edits)) return { action: "confirmed", attempt };
  // The parts have expired, or went to another node.
  if (slug === "upload-incomplete" && edits[0]?.files && timesIncomplete < UPLOAD_TRIES) {
    const sent = before && others.length > 0 ? { ...before, nodes: others } : undefined;
    return { action: "continue", note: { sent }, memory: { uploaded: "", timesIncomplete: timesIncomplete + 1 } };
  }
  if (edits.length > 1) {
    // The edits before the refused one go first, and then that edit goes alone.
    const editOfItem = edits.flatMap(({ parts }, at) => parts.map(() => at));
    const editsMax = Math.max(1, editOfItem[problem.item as number] ?? edits.length >> 1);
    const isTooLarge = status === 413 && (slug === "proxy" || slug === "body-too-large");
    const memory = { editsMax, ...(isTooLarge && { charsMax: charsOf(edits) >> 1 }) };
    return { action: "continue", note: { sent: before }, memory };
  }
  // This node may refuse what another one has taken: this very edit may have sold the last box there.
  if (others.length > 0) return inDoubt(state, attempt);
  // No node has applied the old form, so the edit is rewritten like one that was never sent.
  if (attempt.isOutdated) return { action: "continue", note: { sent: undefined } };
  return afterRefusedEdit(state, attempt, failure);
}

/** No node has applied this single edit. It is listed, unless replication may change the node's verdict. */
function afterRefusedEdit(state: QueueState, attempt: Attempt, { error, missingKeys }: Failure): Decision {
  const { slug, status, message: detail, problem } = error;
  const note = { sent: undefined };
  // The amount is there, and can be taken when the nodes reach each other again. This node has not failed, and another
  // one may not even have the amount.
  if (problem.waitsForReplication)
    return { action: "pause", why: detail, note, memory: { missingSinceMs: undefined, doubtSinceMs: undefined } };
  // The author saw the device's earlier edits, and a node that has them may accept this one. An edit of another record
  // can matter too, such as one that made the user a member of a team.
  const isBehind = DATA_STATUSES.includes(status) && (missingKeys.size > 0 || problem.missesEdits === true);
  if (isBehind && !isLate(state)) {
    const behind = new StarlingError(NOT_HERE.slug, NOT_HERE.detail, 409);
    return { action: "next-node", error: behind, note, memory: missingSince(state) };
  }
  const key = joined(attempt.edits)[problem.item as number]?.key;
  const isMisjudged = isBehind && key !== undefined && missingKeys.has(key);
  const reason = isMisjudged ? NOT_HERE : { slug, detail, field: problem.field as string | undefined };
  // The edits behind this one have waited with it, but a new edit has not.
  const memory = state.lastQueued > lastOf(attempt.edits) ? {} : { missingSinceMs: undefined };
  return { action: "refuse", attempt, refusal: { ...reason, key }, memory };
}

/** Tries to reach the nodes that may have taken the batch. If they stay unreachable, the user has to decide. */
function inDoubt({ sending: { sent }, memory, nowMs }: QueueState, attempt: Attempt): Decision {
  if (isOver(memory.doubtSinceMs, nowMs)) return { action: "give-up", attempt };
  return {
    action: "next-node",
    error: new StarlingError(UNKNOWN.slug, UNKNOWN.detail, 0),
    note: { sent: sent && { ...sent, nodes: attempt.others } },
    memory: { doubtSinceMs: memory.doubtSinceMs ?? nowMs },
  };
}

function missingSince({ memory, nowMs }: QueueState): Partial<Memory> {
  return { missingSinceMs: memory.missingSinceMs ?? nowMs };
}

function isOver(sinceMs: number | undefined, nowMs: number): boolean {
  return sinceMs !== undefined && nowMs - sinceMs >= WAIT_MAX_MS;
}

function isConfirmed({ place }: QueueState, edits: readonly Edit[]): boolean {
  return lastOf(edits) <= place.counted;
}

function charsOf(edits: readonly Edit[]): number {
  return JSON.stringify(edits.map(({ parts }) => parts)).length;
}

export function lastOf(edits: readonly Edit[]): number {
  return (edits.at(-1) as Edit).n;
}
