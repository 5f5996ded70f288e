import { StarlingError } from "../errors.ts";
import { type AskForUpload, PART_MS, Pace, UPLOAD_TRIES, upload } from "../files.ts";
import { CHARS_MAX, type Ending, joined, nameOf, numberIn, type Wire } from "./batch.ts";
import type { Link } from "./connection.ts";
import { dependentsOf } from "./dependent-edits.ts";
import type { Edit, Refusal, Sending } from "./device.ts";
import type { FeedGroup } from "./feed-group.ts";
import type { LocalStore } from "./local-store.ts";
import type { Save } from "./persistence.ts";
import { upgradedQueue } from "./upgrade.ts";
import { namedWire } from "./wire.ts";

// Nodes recognize a retry that another node has taken for a day at least.
const RECEIPT_MS = 20 * 3_600_000;
// How long the queue waits for an unreachable node, while other nodes respond.
const WAIT_MAX_MS = 30_000;
// A batch of 1 MB needs this on a slow line.
const RESPONSE_MS = 60_000;
const EDITS_MAX = 1_024;
// A smaller batch that breaks off doesn't do so for its size.
const CHARS_MIN = 50_000;
const UNKNOWN = { slug: "outcome-unknown", detail: "a node may have taken this edit" };
const ROLLED_BACK = { ...UNKNOWN, detail: "this device was restored from a backup, and may have sent this edit" };
const RENAMED = { ...UNKNOWN, detail: "a node may have taken this edit under another name" };

/** One attempt to send some edits. */
interface Attempt {
  readonly edits: readonly Edit[];
  readonly wire: Wire;
  /** What was noted of earlier attempts that got no response. */
  readonly before: Sending["sent"];
  /** The other nodes that may have taken the edits. */
  readonly others: readonly string[];
}

/** Sends the queue, one batch at a time, to the node whose feed is live. */
export class Sender {
  readonly #store: LocalStore;
  readonly #link: Link;
  readonly #save: Save;
  #legacyWire?: Wire;
  /** Lowered after a refusal, until the edit that is the reason goes alone. */
  #editsMax = EDITS_MAX;
  /** Halved when a batch was too large for the way to its node. */
  #charsMax = CHARS_MAX;
  /** The response headers of the latest feed. */
  #headers?: Headers;
  /** True if a node of an earlier release has refused `retryAgeMs` since the latest feed began. */
  #refusesAge = false;
  /** When each kind of wait began. `missing`: nodes are missing writes that the device saw. `doubt`: only an unreachable node knows whether
   *  a batch was applied. `taken`: the feed hasn't confirmed a batch that a node has accepted. */
  #sinceMs: { missing?: number | undefined; doubt?: number; taken?: number } = {};
  /** The node and the edit of the last upload that is complete. */
  #uploaded = "";
  /** How often nodes have reported missing parts of the first edit's files. */
  #timesIncomplete = 0;
  #pace?: Pace;

  constructor(store: LocalStore, link: Link, save: Save) {
    this.#store = store;
    this.#link = link;
    this.#save = save;
  }

  /** Time without any connection doesn't count as waiting for a node. */
  reset(): void {
    this.#sinceMs = {};
  }

  /** How long the queue has waited for the feed to confirm a batch that was taken. NaN if it doesn't wait for that. */
  get unconfirmedMs(): number {
    return this.#store.device.nowMs() - (this.#sinceMs.taken ?? Number.NaN);
  }

  /** Notes a node's response headers when its feed begins. */
  async begin(headers: Headers): Promise<void> {
    this.#headers = headers;
    this.#refusesAge = false;
    const nodeMs = Number(headers.get("starling-clock"));
    const { sending, device } = this.#store;
    const { caller = this.#caller } = sending;
    if (nodeMs)
      await this.#note({ caller, clock: { nodeMs, deviceMs: device.nowMs(), monotonicMs: device.monotonicMs?.() } });
  }

  /** The user's name at the node. */
  get #caller(): string | undefined {
    return this.#headers?.get("starling-caller") ?? undefined;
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
    const isRenamed = foreign.length > 0 || caller !== sending.caller;
    const last = isRenamed ? Math.max(...foreign, sending.sent?.to ?? 0) : store.lastMarked(batches);
    if (!isRenamed && last <= store.sentTo) return false;
    // Otherwise a mark names a batch without names, which a full disk couldn't note before its tab ended.
    const edits = (await this.waiting()).filter(({ n }) => n <= last);
    const ending = edits[0] && (await this.#wireFor(edits[0])).ended?.(edits, undefined, !isRenamed);
    const renamed = { caller, device: device.newName(), after: undefined, taken: undefined, inDoubt: undefined };
    if (!isRenamed) await this.#end(edits, undefined, ending);
    else
      await this.#end(edits, foreign.length > 0 ? ROLLED_BACK : RENAMED, {
        sending: { ...ending?.sending, ...renamed },
      });
    return isRenamed;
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
    await this.#end(sent, { ...UNKNOWN, batch: nameOf(sent) });
    await this.#end(edits.slice(sent.length), refusal);
  }

  async #wireFor({ id }: Edit): Promise<Wire> {
    const [store, { bucket }] = [this.#store, this.#link];
    const { sent } = store.sending;
    if (id && (sent ? sent.isNamed : true) && this.#headers?.has("starling-ids")) return namedWire(store, bucket);
    const { LegacyWire } = await import("./legacy/wire.ts");
    this.#legacyWire ??= new LegacyWire(store, bucket, () => !this.#headers?.has("starling-clock"));
    return this.#legacyWire;
  }

  /** Sends the next batch. Returns false if there is none. Throws if it should go to another node, or later. */
  async step(node: string, end: AbortController): Promise<boolean> {
    const store = this.#store;
    const { taken } = store.sending;
    // The next batch waits: its mark would end the edits of this one, which a disk may have lost.
    if (taken && store.sending.answered > store.place.counted) {
      this.#sinceMs.taken ??= store.device.nowMs();
      return this.#isOver("taken") && this.#save(() => ({ sending: { ...taken, clock: store.sending.clock } }));
    }
    delete this.#sinceMs.taken;
    const before = store.sending.sent;
    const waiting = (await this.#upgraded(await this.waiting())).filter(({ n }) => n <= (before?.to ?? Infinity));
    const [first] = waiting;
    if (!first) return before ? this.#note({ sent: undefined, answered: before.to }) : false;
    const wire = await this.#wireFor(first);
    const edits = before && wire.isFixed ? waiting : wire.firstBatch(waiting.slice(0, this.#editsMax), this.#charsMax);
    const others = before?.nodes.filter((other) => other !== node) ?? [];
    const attempt = { edits, wire, before, others };
    const ageMs = before ? Math.round(Math.abs(store.device.nowMs() - before.atMs)) : 0;
    const isOld = ageMs > RECEIPT_MS;
    // A response says whether a level was met, and has contexts for later edits without names.
    if (this.#isConfirmed(edits) && (isOld || !(wire.isFixed || store.place.needsAnswer)))
      return this.#endConfirmed(attempt);
    // Receipts no longer match an old batch, so the node decides whether another one may have it. If the node can't decide that, only
    // addresses tell.
    const nodeDecides = isOld && !wire.isFixed && !this.#refusesAge;
    if (isOld && !nodeDecides && others.length > 0) return this.#doubt(attempt);
    // A batch that may have been applied needs no upload, unless a node says so.
    if (first.files && (!before || this.#timesIncomplete) && this.#uploaded !== node + first.name)
      return this.#upload(node, end, attempt);
    return this.#send(node, end, attempt, nodeDecides ? ageMs : undefined);
  }

  async #send(node: string, end: AbortController, attempt: Attempt, retryAgeMs?: number): Promise<boolean> {
    const store = this.#store;
    const { wire, before, others } = attempt;
    let { edits } = attempt;
    const request = await this.#link.to(node, end);
    // Noted before it is sent, so that the next tab knows which edits may have been applied.
    const begin = (): Promise<boolean> => {
      const { answered } = store.sending;
      const first = { to: lastOf(edits), version: store.options.version, isNamed: !wire.isFixed };
      const sent = { atMs: store.device.nowMs(), ...(before ?? first), nodes: [...others, node] };
      const change = { taken: undefined, answered: before ? answered : Math.max(answered, store.place.counted), sent };
      return this.#save(() => ({ sending: { ...store.sending, ...change } }));
    };
    // Without such a note, only a single edit without names has the same batch in every tab.
    if (!(await begin()) && !before && wire.isFixed) {
      edits = edits.slice(0, 1);
      await begin();
    }
    // The next tab knows nothing of this batch, and an application's `fetch` may send it despite its aborted signal.
    if (store.isClosed) return false;
    try {
      const { headers, body } = wire.requestOf(edits, this.#isOver("missing"), retryAgeMs);
      const init = {
        method: "POST",
        headers: { "content-type": "application/json", ...headers },
        body: JSON.stringify(body),
      };
      const result = request("/v1/batch?atomic", init).then((response) => response.json());
      return await this.#taken({ ...attempt, edits }, await this.#link.within(end, result, RESPONSE_MS));
    } catch (error) {
      // Nothing was written, so this attempt must not put the refusal of a later one in doubt.
      const { slug, status, message, problem } = Object(error) as Partial<StarlingError>;
      if (before && problem?.unheard) return this.#doubt({ ...attempt, others: before.nodes });
      if (retryAgeMs && status === 400 && message?.includes("retryAgeMs")) {
        this.#refusesAge = true;
        return this.#note({ sent: before });
      }
      if (!before && (slug === "session-not-met" || status === 401)) await this.#note({ sent: undefined });
      // In a home, this node may have passed an earlier attempt to a holder that is unreachable now.
      if (error instanceof StarlingError)
        return this.#notTaken(
          { ...attempt, edits, others: before && error.problem.holdersAway ? [...others, node] : others },
          error,
        );
      // A page can't read the 413 of a proxy at another origin, and on a slow line a large batch may never end.
      if (before && charsOf(edits) > CHARS_MIN) this.#charsMax = charsOf(edits) >> 1;
      throw error;
    }
  }

  /** Rewrites the edits of older versions on the disk, and returns those that can be sent. */
  async #upgraded(stored: readonly Edit[]): Promise<readonly Edit[]> {
    const store = this.#store;
    const { sent } = store.sending;
    // A batch that another version may have sent stays as it is. One of this version is still old on a disk that was full.
    if (sent && sent.version !== store.options.version) return stored;
    const all = upgradedQueue(stored, store.options, store.journal);
    const changed = all.filter((edit, at) => edit !== stored[at]);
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
        // No wait helps a file that can't be read or a key that no URL holds, and the queue must not wait for an upgrade of the cluster.
        const isFinal = /file-unreadable|bad-key|level-not-final/.test(error.slug);
        return this.#notTaken(attempt, Object.assign(error, { problem: { item } }), isFinal);
      }
    this.#uploaded = node + edit.name;
    return true;
  }

  #taken({ edits, wire }: Attempt, response: unknown): Promise<boolean> {
    const { sending, queue } = this.#store;
    this.#editsMax = Math.min(EDITS_MAX, 2 * this.#editsMax);
    // As long as the node is missing writes, the next batch would only wait again. The edits behind this batch have waited, too.
    const isStillMissing =
      (response as { late?: boolean }).late || (this.#isOver("missing") && queue.some(({ n }) => n > lastOf(edits)));
    if (!isStillMissing) delete this.#sinceMs.missing;
    const ending = wire.ended?.(edits, response, false);
    return this.#end(edits, undefined, { ...ending, sending: { taken: sending, ...ending?.sending } });
  }

  async #notTaken(attempt: Attempt, error: StarlingError, isFinal = false): Promise<boolean> {
    const { edits, wire, before, others } = attempt;
    const { slug, status, message: detail, problem } = error;
    if (slug === "session-not-met") this.#sinceMs.missing ??= this.#store.device.nowMs();
    const isRefusal = (status >= 400 && status < 500) || /quota/.test(slug);
    const mayPass = !isRefusal || [401, 408, 421, 429].includes(status) || /in-progress|level-not-final/.test(slug);
    if (mayPass && !isFinal) throw error;
    const change = wire.retry?.(edits, error);
    if (change) return this.#note(change);
    if (this.#isConfirmed(edits)) return this.#endConfirmed(attempt);
    // The parts have expired, or went to another node.
    if (slug === "upload-incomplete" && edits[0]?.files && this.#timesIncomplete++ < UPLOAD_TRIES) {
      this.#uploaded = "";
      return this.#note({ sent: before && others.length > 0 ? { ...before, nodes: others } : undefined });
    }
    // Edits with names may go in smaller batches although another node may have them. A batch without names may not.
    if (edits.length > 1 && (others.length === 0 || !wire.isFixed)) {
      const items = edits.flatMap(({ parts }, at) => parts.map(() => at));
      this.#editsMax = wire.isFixed
        ? edits.length >> 1
        : Math.max(1, items[problem.item as number] ?? edits.length >> 1);
      if (status === 413 && /proxy|body/.test(slug)) this.#charsMax = charsOf(edits) >> 1;
      return this.#note({ sent: wire.isFixed ? undefined : before });
    }
    // This node may refuse what another one has taken: this very edit may have sold the last box there.
    if (others.length > 0) return this.#doubt(attempt);
    // The amount is there, and can be taken when the nodes reach each other again.
    if (slug === "out-of-bounds" && /until all nodes have heard/.test(detail)) {
      await this.#note({ sent: undefined });
      throw error;
    }
    const key = joined(edits)[problem.item as number]?.key;
    return this.#end(edits, { slug, detail, field: problem.field as string | undefined, key }, {}, Boolean(before));
  }

  #isConfirmed(edits: readonly Edit[]): boolean {
    return lastOf(edits) <= this.#store.place.counted;
  }

  /** Ends a batch that the feed has confirmed, without its response. */
  #endConfirmed({ edits, wire, others }: Attempt): Promise<boolean> {
    return this.#end(edits, undefined, wire.ended?.(edits, undefined, others.length > 0));
  }

  /** Tries to reach the nodes that may have taken the batch. If they stay unreachable, the user has to decide. */
  async #doubt({ edits, wire, others: nodes }: Attempt): Promise<boolean> {
    if (this.#isOver("doubt")) {
      const { refused = [] } = wire.ended?.(edits, undefined, true) ?? {};
      return this.#end(edits, { ...UNKNOWN, batch: nameOf(edits) }, { refused });
    }
    this.#sinceMs.doubt ??= this.#store.device.nowMs();
    const { sent } = this.#store.sending;
    await this.#note({ sent: sent && { ...sent, nodes } });
    throw new StarlingError(UNKNOWN.slug, UNKNOWN.detail, 0);
  }

  #isOver(what: "missing" | "doubt" | "taken"): boolean {
    return this.#store.device.nowMs() - (this.#sinceMs[what] ?? Number.NaN) >= WAIT_MAX_MS;
  }

  /** Notes that these edits are taken or refused.
   *  @param mayArrive an earlier request with these edits may still be on its way */
  async #end(edits: readonly Edit[], refusal?: Refusal, ending: Ending = {}, mayArrive = false): Promise<boolean> {
    const store = this.#store;
    const isAsked = mayArrive || refusal?.slug === UNKNOWN.slug;
    this.#timesIncomplete = 0;
    this.#sinceMs = { missing: this.#sinceMs.missing };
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
      return {
        sending: { ...store.sending, ...change, ...ending.sending },
        edits: [...listed, ...(ending.refused ?? []), ...behind],
      };
    });
    return true;
  }

  async #note(change: Partial<Sending>): Promise<boolean> {
    await this.#save(() => ({ sending: { ...this.#store.sending, ...change } }));
    return true;
  }
}

function charsOf(edits: readonly Edit[]): number {
  return JSON.stringify(edits.map(({ parts }) => parts)).length;
}

function lastOf(edits: readonly Edit[]): number {
  return (edits.at(-1) as Edit).n;
}
