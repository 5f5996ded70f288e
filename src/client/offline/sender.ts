import { StarlingError } from "../errors.ts";
import { type AskForUpload, PART_MS, Pace, upload } from "../files.ts";
import { type Attempt, joined } from "./batch.ts";
import type { Link } from "./connection.ts";
import {
  afterError,
  afterNoResponse,
  afterSuccess,
  awaitConfirmation,
  beforeRequest,
  type Decision,
  isLate,
  lastOf,
  type Memory,
  NEW_MEMORY,
  type QueueState,
  UNKNOWN,
  whenEmpty,
} from "./decisions.ts";
import { dependentsOf } from "./dependent-edits.ts";
import type { Edit, Refusal, Sending } from "./device.ts";
import type { FeedGroup } from "./feed-group.ts";
import { keysMissingFrom } from "./journal.ts";
import type { LocalStore } from "./local-store.ts";
import { numberIn } from "./old-formats/batch-marks.ts";
import { withConversion } from "./old-formats/conversion.ts";
import type { Save } from "./persistence.ts";
import { upgradedQueue, wouldRewrite } from "./upgrade.ts";
import { bodyOf } from "./wire.ts";

// A batch of 1 MB needs this on a slow line.
const RESPONSE_MS = 60_000;
const ROLLED_BACK = { ...UNKNOWN, detail: "this device was restored from a backup, and may have sent this edit" };
const RENAMED = { ...UNKNOWN, detail: "a node may have taken this edit under another name" };

/** Sends the queue, one batch at a time, to the node whose feed is live. It does the I/O for decisions.ts. */
export class Sender {
  readonly #store: LocalStore;
  readonly #link: Link;
  readonly #save: Save;
  /** The user's name at the node of the latest feed. */
  #caller: string | undefined;
  #memory: Memory = NEW_MEMORY;
  #whyPaused: string | undefined;
  #pace?: Pace;

  constructor(store: LocalStore, link: Link, save: Save) {
    this.#store = store;
    this.#link = link;
    this.#save = save;
  }

  /** Time without any connection doesn't count as waiting for a node. */
  reset(): void {
    this.#remember({ missingSinceMs: undefined, doubtSinceMs: undefined, takenSinceMs: undefined });
  }

  /** Why the last step has sent nothing although edits wait, if the user should know. */
  get whyPaused(): string | undefined {
    return this.#whyPaused;
  }

  /** Grows whenever a piece of a file has arrived. */
  get uploadProgress(): number {
    return this.#pace?.successes ?? 0;
  }

  /** Notes a node's response headers when its feed begins. */
  async begin(headers: Headers): Promise<void> {
    this.#caller = headers.get("starling-caller") ?? undefined;
    const nodeMs = Number(headers.get("starling-clock"));
    const { sending, device } = this.#store;
    const { caller = this.#caller } = sending;
    await this.#note({ caller, clock: { nodeMs, deviceMs: device.nowMs(), monotonicMs: device.monotonicMs?.() } });
  }

  /** The cluster was restored. Edits that the feed has confirmed are listed if they are lost, so they must not be sent again. Edits that
   *  only a response has confirmed are unsent again. */
  async noteRestore(): Promise<void> {
    const { sending, place } = this.#store;
    const { sent, taken, answered, clock } = sending;
    if (sent && sent.to <= place.counted) await this.#note({ sent: undefined, answered: sent.to });
    else if (taken && answered > place.counted) await this.#save(() => ({ sending: { ...taken, clock } }));
  }

  /** Looks for edits in the marks that this disk has never sent. Then the disk was restored from a backup, or copied,
   *  and the other disk may have sent the waiting edits up to that number. The local store continues under a new name,
   *  and the result is true. It does the same if nodes have another name for the user, because they would apply an edit
   *  again that they have taken. */
  async noteMarks({ marks, batches }: FeedGroup): Promise<boolean> {
    const store = this.#store;
    const { queue, sending, place, device } = store;
    const named = marks.flatMap((mark) => mark.batches.flatMap(({ edits }) => edits));
    const foreign = [
      ...named.filter(({ id }) => !queue.some((edit) => edit.id === id) && !store.journal.withId(id)).map(({ n }) => n),
      ...batches.filter((batch) => !queue.some(({ name }) => batch.endsWith(name))).map(numberIn),
    ].filter((n) => n > Math.max(sending.answered, place.counted));
    const caller = this.#caller ?? sending.caller;
    if (foreign.length === 0 && caller === sending.caller) return false;
    const last = Math.max(...foreign, sending.sent?.to ?? 0);
    const edits = (await this.waiting()).filter(({ n }) => n <= last);
    const renamed = { caller, device: device.newName(), taken: undefined, inDoubt: undefined };
    return this.#end(edits, foreign.length > 0 ? ROLLED_BACK : RENAMED, renamed);
  }

  /** Returns the edits that have no response. */
  async waiting(): Promise<readonly Edit[]> {
    const store = this.#store;
    const { sent, answered } = store.sending;
    const edits = await store.readQueue(sent ? answered : Math.max(answered, store.place.counted));
    return edits.filter(({ refusal }) => !refusal);
  }

  /** Moves all edits that wait to the refused ones. */
  async refuse(refusal: Refusal): Promise<void> {
    const edits = await this.waiting();
    const sent = edits.filter(({ n }) => n <= (this.#store.sending.sent?.to ?? 0));
    await this.#end(sent, UNKNOWN);
    await this.#end(edits.slice(sent.length), refusal);
  }

  get #state(): QueueState {
    const { sending, place, queue, device, options } = this.#store;
    const lastQueued = queue.at(-1)?.n ?? 0;
    return { sending, place, lastQueued, version: options.version, memory: this.#memory, nowMs: device.nowMs() };
  }

  #remember(change: Partial<Memory> = {}): void {
    this.#memory = { ...this.#memory, ...change };
  }

  /** Sends the next batch. Returns false if there is none, or if it has to wait. Throws if it should go to another node. */
  async step(node: string, end: AbortController): Promise<boolean> {
    this.#whyPaused = undefined;
    const held = awaitConfirmation(this.#state);
    if (held) return this.#carryOut(held);
    this.#remember({ takenSinceMs: undefined });
    const { sent } = this.#store.sending;
    const stored = await this.waiting();
    // A tab with an earlier library has added it, or it was refused and is sent again.
    if (stored.some(({ id }) => !id)) return this.#save(() => withConversion(this.#store, stored));
    const waiting = (await this.#upgraded(stored)).filter(({ n }) => n <= (sent?.to ?? Infinity));
    // Meanwhile, the feed may have ended the batch that was under way.
    if (this.#store.sending.sent !== sent) return true;
    if (waiting.length === 0) return this.#carryOut(whenEmpty(this.#state));
    const { options } = this.#store;
    const isOfOlderVersion = sent !== undefined && (sent.version ?? 0) < (options.version ?? 0);
    const isOutdated = isOfOlderVersion && waiting.some((edit) => wouldRewrite(edit, options));
    const next = beforeRequest(this.#state, node, { edits: waiting, isOutdated });
    if (next.action === "upload") return this.#upload(node, end, next.attempt);
    if (next.action === "send") return this.#send(end, next.attempt);
    return this.#carryOut(next);
  }

  /** Resolves like `step`. */
  async #carryOut(decision: Decision): Promise<boolean> {
    this.#remember(decision.memory);
    if (decision.note) await this.#note(decision.note);
    switch (decision.action) {
      case "continue":
        return true;
      case "pause":
        this.#whyPaused = decision.why;
        return false;
      case "next-node":
        throw decision.error;
      case "roll-back":
        return this.#save(() => ({ sending: decision.sending }));
      case "taken":
        return this.#end(decision.attempt.edits, undefined, { taken: this.#store.sending });
      case "confirmed":
        return this.#end(decision.attempt.edits);
      case "refuse":
        return this.#end(decision.attempt.edits, decision.refusal, {}, Boolean(decision.attempt.before));
      case "give-up":
        return this.#end(decision.attempt.edits, UNKNOWN);
    }
  }

  async #send(end: AbortController, attempt: Attempt): Promise<boolean> {
    const request = await this.#link.to(attempt.node, end);
    await this.#noteAttempt(attempt);
    // The next tab knows nothing of this batch, and an application's `fetch` may send it despite its aborted signal.
    if (this.#store.isClosed) return false;
    let response: unknown;
    try {
      const body = JSON.stringify(bodyOf(this.#store, this.#link.bucket, attempt, isLate(this.#state)));
      const init = { method: "POST", headers: { "content-type": "application/json" }, body };
      const result = request("/v1/batch?atomic", init).then((head) => head.json());
      response = await this.#link.within(end, result, RESPONSE_MS);
    } catch (error) {
      if (error instanceof StarlingError) return this.#notTaken(attempt, error);
      return this.#carryOut(afterNoResponse(attempt, error));
    }
    return this.#carryOut(afterSuccess(this.#state, attempt, response));
  }

  /** Notes a batch before it is sent, so that the next tab knows which edits may have been applied. */
  async #noteAttempt({ node, edits, before, others }: Attempt): Promise<void> {
    const store = this.#store;
    const { answered } = store.sending;
    const first = { to: lastOf(edits), version: store.options.version, isNamed: true };
    const sent = { atMs: store.device.nowMs(), ...(before ?? first), nodes: [...others, node] };
    const change = { taken: undefined, answered: before ? answered : Math.max(answered, store.place.counted), sent };
    await this.#note(change);
  }

  /** Rewrites the edits of older versions on the disk, and returns those that can be sent. */
  async #upgraded(stored: readonly Edit[]): Promise<readonly Edit[]> {
    const store = this.#store;
    const { sent } = store.sending;
    // A batch that another version has sent stays as it is, until `beforeRequest` makes it one of this version.
    if (sent && sent.version !== store.options.version) return stored;
    const all = upgradedQueue(stored, store.options, store.journal);
    const changed = all
      .filter((edit, at) => edit !== stored[at])
      // The request with the old form may still be on its way.
      .map((edit) => (edit.refusal && edit.n <= (sent?.to ?? 0) ? { ...edit, isAsked: true } : edit));
    // An edit that was dismissed meanwhile must not come back. With `sending`, the notification doesn't wake the sender again.
    if (changed.length > 0)
      await this.#save(() => ({ edits: changed.filter(({ name }) => store.has(name)), sending: store.sending }));
    return all.filter(({ refusal }) => !refusal);
  }

  async #upload(node: string, end: AbortController, attempt: Attempt): Promise<boolean> {
    const [edit] = attempt.edits as [Edit];
    const link = this.#link;
    // An upload may outlast a token, so each part asks for one.
    const request: AskForUpload = async (path, init) =>
      link.within(end, (await link.to(node, end))(path, init), PART_MS);
    this.#pace ??= new Pace(edit.n <= (this.#store.lastInherited ?? 0));
    for (const [item, { key, ops }] of joined([edit]).entries())
      try {
        await upload({ send: request, pace: this.#pace }, link.bucket, key, ops, edit.files ?? {});
      } catch (error) {
        if (!(error instanceof StarlingError)) throw error;
        // No wait helps a file that can't be read or a key that no URL holds.
        const isFinal = /file-unreadable|bad-key/.test(error.slug);
        return this.#notTaken(attempt, Object.assign(error, { problem: { item } }), isFinal);
      }
    this.#remember({ uploaded: node + edit.name });
    return true;
  }

  #notTaken(attempt: Attempt, error: StarlingError, isFinal = false): Promise<boolean> {
    const missingKeys = keysMissingFrom(this.#store, attempt.marks);
    return this.#carryOut(afterError(this.#state, attempt, { error, isFinal, missingKeys }));
  }

  /** Notes that these edits are taken or refused.
   *  @param mayArrive an earlier request with these edits may still be on its way */
  async #end(
    edits: readonly Edit[],
    refusal?: Refusal,
    more: Partial<Sending> = {},
    mayArrive = false,
  ): Promise<boolean> {
    const store = this.#store;
    const isAsked = mayArrive || refusal?.slug === UNKNOWN.slug;
    this.#remember({ timesIncomplete: 0, doubtSinceMs: undefined, takenSinceMs: undefined });
    await this.#save(() => {
      const { sent, inDoubt } = store.sending;
      const answered = edits.at(-1)?.n ?? store.sending.answered;
      const open = refusal ? edits.filter(({ n, name }) => n > store.place.counted && store.has(name)) : [];
      const listed = open.map((edit) => ({ ...edit, refusal, isAsked: edit.isAsked || isAsked }));
      const behind = refusal ? dependentsOf(listed, store.unsent, refusal) : [];
      const change = {
        sent: sent && edits.length > 0 && sent.to > answered ? sent : undefined,
        answered,
        inDoubt: refusal?.slug === UNKNOWN.slug ? answered : inDoubt,
      };
      return { sending: { ...store.sending, ...change, ...more }, edits: [...listed, ...behind] };
    });
    return true;
  }

  async #note(change: Partial<Sending>): Promise<boolean> {
    await this.#save(() => ({ sending: { ...this.#store.sending, ...change } }));
    return true;
  }
}
