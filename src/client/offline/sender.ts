import { StarlingError } from "../errors.ts";
import { CHARS_MAX, charsOf, type Ending, nameOf, numberIn, UNKNOWN, type Wire } from "./batch.ts";
import type { Link } from "./connection.ts";
import type { Copy } from "./copy.ts";
import { dependentsOf } from "./dependent-edits.ts";
import type { Edit, Refusal, Sending } from "./device.ts";
import type { FeedGroup } from "./feed-group.ts";
import { onDemand } from "./on-demand.ts";
import type { Save } from "./persistence.ts";
import { namedWire } from "./wire.ts";

// Nodes recognize a retry that another node has taken for a day at least.
const RECEIPT_MS = 20 * 3_600_000;
// How long the queue waits for a node that is away, while others answer.
const PATIENCE_MS = 30_000;
// A batch of 1 MB needs this on a slow line.
const ANSWER_MS = 60_000;
const EDITS_MAX = 1_024;
// A smaller batch that breaks off doesn't do so for its size.
const CHARS_MIN = 50_000;

/** One attempt to send some edits. */
export interface Attempt {
  readonly edits: readonly Edit[];
  readonly wire: Wire;
  /** What was noted of earlier attempts that got no response. */
  readonly before: Sending["sent"];
  /** The other nodes that may have taken the edits. */
  readonly others: readonly string[];
}

/** Sends the queue, one batch at a time, to the node whose feed is live. The functions in rare/ continue its work, and use its
 *  public members. */
export class Sender {
  declare readonly copy: Copy;
  declare readonly link: Link;
  declare readonly save: Save;
  #legacyWire?: Wire;
  /** Lowered after a refusal, until the edit that is the reason goes alone. */
  editsMax = EDITS_MAX;
  /** Halved when a batch was too large for the way to its node. */
  charsMax = CHARS_MAX;
  /** What the node whose feed has begun last has said of itself. */
  #headers?: Headers;
  /** Since when nodes lack what the device saw, since when only a node that is away knows what became of a batch, and since when the
   *  feed has not confirmed a batch that was taken. */
  sinceMs: { lack?: number | undefined; doubt?: number; taken?: number } = {};
  /** The node and the edit of the last upload that is complete. */
  uploaded = "";
  /** How often nodes have said that they lack parts of the first edit's files. */
  timesIncomplete = 0;

  constructor(copy: Copy, link: Link, save: Save) {
    this.copy = copy;
    this.link = link;
    this.save = save;
  }

  /** Time without any connection doesn't count as waiting for a node. */
  reset(): void {
    this.sinceMs = {};
  }

  /** How long the queue has waited for the feed to tell a batch that was taken. NaN if it doesn't wait for that. */
  get untoldMs(): number {
    return this.copy.device.nowMs() - (this.sinceMs.taken ?? Number.NaN);
  }

  /** Notes what a node says of itself when its feed begins. */
  async begin(headers: Headers): Promise<void> {
    this.#headers = headers;
    const nodeMs = Number(headers.get("starling-clock"));
    const { sending, device } = this.copy;
    const { caller = this.#caller } = sending;
    if (nodeMs)
      await this.note({ caller, clock: { nodeMs, deviceMs: device.nowMs(), monotonicMs: device.monotonicMs?.() } });
  }

  /** The person's name at the node. */
  get #caller(): string | undefined {
    return this.#headers?.get("starling-caller") ?? undefined;
  }

  /** Looks for edits in the marks that this disk has never sent. Then the disk was restored from a backup, or copied, and the other disk
   *  may have sent the waiting edits up to that number. The copy goes on under a new name, and the result is true. It does the same if
   *  nodes have another name for the person, because they would apply an edit again that they have taken. */
  async noteMarks({ marks, batches }: FeedGroup): Promise<boolean> {
    const copy = this.copy;
    const { queue, sending, place } = copy;
    const named = marks.flatMap((mark) => mark.batches.flatMap(({ edits }) => edits));
    const foreign = [
      ...named.filter(({ id }) => !queue.some((edit) => edit.id === id) && !copy.journal.withId(id)).map(({ n }) => n),
      ...batches.filter((batch) => !queue.some(({ name }) => batch.endsWith(name))).map(numberIn),
    ].filter((n) => n > Math.max(sending.answered, place.counted));
    const caller = this.#caller ?? sending.caller;
    const isRenamed = foreign.length > 0 || caller !== sending.caller;
    const last = isRenamed ? Math.max(...foreign, sending.sent?.to ?? 0) : copy.lastMarked(batches);
    if (isRenamed || last > copy.sentTo)
      await (await onDemand()).endMarked(
        this,
        last,
        isRenamed ? { caller, isRolledBack: foreign.length > 0 } : undefined,
      );
    return isRenamed;
  }

  /** Returns the edits that have no answer. */
  async waiting(): Promise<readonly Edit[]> {
    const copy = this.copy;
    const { sent, answered } = copy.sending;
    const edits = await copy.readQueue(sent ? answered : Math.max(answered, copy.place.counted));
    return edits.filter(({ refusal }) => !refusal);
  }

  /** Moves all edits that wait to the refused ones. */
  async refuse(refusal: Refusal): Promise<void> {
    const edits = await this.waiting();
    const sent = edits.filter(({ n }) => n <= (this.copy.sending.sent?.to ?? 0));
    await this.end(sent, { ...UNKNOWN, batch: nameOf(sent) });
    await this.end(edits.slice(sent.length), refusal);
  }

  async wireFor({ id }: Edit): Promise<Wire> {
    const [copy, { bucket }] = [this.copy, this.link];
    const { sent } = copy.sending;
    if (id && (sent ? sent.isNamed : true) && this.#headers?.has("starling-ids")) return namedWire(copy, bucket);
    const { LegacyWire } = await onDemand();
    this.#legacyWire ??= new LegacyWire(copy, bucket, () => !this.#headers?.has("starling-clock"));
    return this.#legacyWire;
  }

  /** Sends the next batch. Returns false if there is none. Throws if it should go to another node, or later. */
  async step(node: string, end: AbortController): Promise<boolean> {
    const copy = this.copy;
    const { taken } = copy.sending;
    // The next batch waits: its mark would end the edits of this one, which a disk may have lost.
    if (taken && copy.sending.answered > copy.place.counted) {
      this.sinceMs.taken ??= copy.device.nowMs();
      return this.isOver("taken") && this.save(() => ({ sending: { ...taken, clock: copy.sending.clock } }));
    }
    delete this.sinceMs.taken;
    const before = copy.sending.sent;
    let stored = await this.waiting();
    if (stored.some(({ version = 0 }) => version !== (copy.options.version ?? 0)))
      stored = await (await onDemand()).upgradeStored(this, stored);
    const waiting = stored.filter(({ n }) => n <= (before?.to ?? Infinity));
    const [first] = waiting;
    if (!first) return before ? this.note({ sent: undefined, answered: before.to }) : false;
    const wire = await this.wireFor(first);
    // Edits with names and edits without never share a batch, unless the cluster takes no names.
    const firstNamed = waiting.findIndex(({ id }) => !before && id && !first.id && copy.place.home);
    const alike = waiting.slice(0, firstNamed < 0 ? undefined : firstNamed);
    const edits = wire.firstBatch(
      before && wire.isFixed ? alike : alike.slice(0, this.editsMax),
      this.charsMax,
      Boolean(before),
    );
    const others = before?.nodes.filter((other) => other !== node) ?? [];
    const attempt = { edits, wire, before, others };
    const isOld = before && Math.abs(copy.device.nowMs() - before.atMs) > RECEIPT_MS;
    // A response says whether a level was met, and has contexts for later edits without names.
    if (this.isConfirmed(edits) && (isOld || !(wire.isFixed || copy.place.needsAnswer)))
      return this.endConfirmed(attempt);
    // Nodes have forgotten their receipts, and this one has no such mark. Only those that were asked know whether the edits counted.
    if (isOld && others.length > 0) return (await onDemand()).doubt(this, attempt);
    // A batch that may have counted needs no upload, unless a node says so.
    if (first.files && (!before || this.timesIncomplete) && this.uploaded !== node + first.name)
      return (await onDemand()).uploadFiles(this, node, end, attempt);
    return this.#send(node, end, attempt, isOld ? undefined : before?.atMs);
  }

  async #send(node: string, end: AbortController, attempt: Attempt, firstSentMs?: number): Promise<boolean> {
    const copy = this.copy;
    const { wire, before, others } = attempt;
    let { edits } = attempt;
    const ask = await this.link.to(node, end);
    // Noted before it is sent, so that the next tab knows which edits may have counted.
    const begin = (): Promise<boolean> => {
      const { answered } = copy.sending;
      const first = { to: lastOf(edits), version: copy.options.version, isNamed: !wire.isFixed };
      const sent = { ...(before ?? first), atMs: firstSentMs ?? copy.device.nowMs(), nodes: [...others, node] };
      const change = { taken: undefined, answered: before ? answered : Math.max(answered, copy.place.counted), sent };
      return this.save(() => ({ sending: { ...copy.sending, ...change } }));
    };
    // Without such a note, only a single edit without names has the same batch in every tab.
    if (!(await begin()) && !before && wire.isFixed) {
      edits = edits.slice(0, 1);
      await begin();
    }
    // The next tab knows nothing of this batch, and an application's `fetch` may send it despite its aborted signal.
    if (copy.isClosed) return false;
    try {
      const { headers, body } = wire.requestOf(edits, this.isOver("lack"));
      const init = {
        method: "POST",
        headers: { "content-type": "application/json", ...headers },
        body: JSON.stringify(body),
      };
      const answer = ask("/v1/batch?atomic", init).then((response) => response.json());
      return await this.#taken({ ...attempt, edits }, await this.link.within(end, answer, ANSWER_MS));
    } catch (error) {
      // Nothing was written, so this attempt must not put the refusal of a later one in doubt.
      const { slug, status } = Object(error) as Partial<StarlingError>;
      if (!before && (slug === "session-not-met" || status === 401)) await this.note({ sent: undefined });
      // In a home, this node may have passed an earlier attempt to a holder that is away now.
      if (error instanceof StarlingError)
        return this.notTaken(
          { ...attempt, edits, others: before && error.problem.holdersAway ? [...others, node] : others },
          error,
        );
      // A page can't read the 413 of a proxy at another origin, and on a slow line a large batch may never end.
      if (before && charsOf(edits) > CHARS_MIN) this.charsMax = charsOf(edits) >> 1;
      throw error;
    }
  }

  #taken({ edits, wire }: Attempt, answer: unknown): Promise<boolean> {
    const { sending, queue } = this.copy;
    this.editsMax = Math.min(EDITS_MAX, 2 * this.editsMax);
    // As long as the node lacks something, the next batch would only wait again. The edits behind this batch have waited, too.
    const isStillLacking =
      (answer as { late?: boolean }).late || (this.isOver("lack") && queue.some(({ n }) => n > lastOf(edits)));
    if (!isStillLacking) delete this.sinceMs.lack;
    const ending = wire.ended?.(edits, answer, false);
    return this.end(edits, undefined, { ...ending, sending: { taken: sending, ...ending?.sending } });
  }

  /** Throws the error if the batch may pass later, or at another node. */
  async notTaken(attempt: Attempt, error: StarlingError, isFinal = false): Promise<boolean> {
    const { slug, status } = error;
    if (slug === "session-not-met") this.sinceMs.lack ??= this.copy.device.nowMs();
    const isRefusal = (status >= 400 && status < 500) || /quota/.test(slug);
    const mayPass = !isRefusal || [401, 408, 421, 429].includes(status) || /in-progress|level-not-final/.test(slug);
    if (mayPass && !isFinal) throw error;
    return (await onDemand()).afterRefusal(this, attempt, error);
  }

  isConfirmed(edits: readonly Edit[]): boolean {
    return lastOf(edits) <= this.copy.place.counted;
  }

  /** Ends a batch that the feed has confirmed, without its response. */
  endConfirmed({ edits, wire, others }: Attempt): Promise<boolean> {
    return this.end(edits, undefined, wire.ended?.(edits, undefined, others.length > 0));
  }

  isOver(what: "lack" | "doubt" | "taken"): boolean {
    return this.copy.device.nowMs() - (this.sinceMs[what] ?? Number.NaN) >= PATIENCE_MS;
  }

  /** Notes that these edits are taken or refused.
   *  @param mayArrive an earlier request with these edits may still be on its way */
  async end(edits: readonly Edit[], refusal?: Refusal, ending: Ending = {}, mayArrive = false): Promise<boolean> {
    const copy = this.copy;
    const isAsked = mayArrive || refusal?.slug === UNKNOWN.slug;
    this.timesIncomplete = 0;
    this.sinceMs = { lack: this.sinceMs.lack };
    await this.save(() => {
      const { sent, inDoubt } = copy.sending;
      const answered = edits.at(-1)?.n ?? copy.sending.answered;
      const open = refusal ? edits.filter(({ n }) => n > copy.place.counted) : [];
      const listed = open.map((edit) => ({ ...edit, refusal, isAsked: edit.isAsked || isAsked }));
      const behind = refusal ? dependentsOf(listed, copy.unsent, refusal) : [];
      const change = {
        sent: sent && edits.length > 0 && sent.to > answered ? sent : undefined,
        answered,
        inDoubt: refusal?.slug === UNKNOWN.slug ? answered : inDoubt,
      };
      return {
        sending: { ...copy.sending, ...change, ...ending.sending },
        edits: [...listed, ...(ending.refused ?? []), ...behind],
      };
    });
    return true;
  }

  async note(change: Partial<Sending>): Promise<boolean> {
    await this.save(() => ({ sending: { ...this.copy.sending, ...change } }));
    return true;
  }
}

function lastOf(edits: readonly Edit[]): number {
  return (edits.at(-1) as Edit).n;
}
