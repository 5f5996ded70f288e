import { StarlingError } from "../errors.ts";
import { type AskForUpload, PART_MS, UPLOAD_TRIES, upload } from "../files.ts";
import { removes } from "../places.ts";
import { CHARS_MAX, firstBatch, joined, nameOf, numberIn } from "./batch.ts";
import type { Link } from "./connection.ts";
import type { Copy } from "./copy.ts";
import { behindDuplicated, behindRefused, behindUnanswered } from "./dependent-edits.ts";
import type { Edit, Refusal, Sending } from "./device.ts";
import { termsOf } from "./items.ts";
import { beforeTabConflict } from "./other-tabs.ts";
import { type ItemResult, wroteBy } from "./own-revisions.ts";
import type { Save } from "./persistence.ts";
import { upgradedQueue } from "./upgrade.ts";

// Nodes know the name of a request for a day at least.
const NAME_LIFE_MS = 20 * 3_600_000;
// How long the queue waits for a node that is away, while others answer.
const PATIENCE_MS = 30_000;
// A batch of 1 MB needs this on a slow line.
const ANSWER_MS = 60_000;
const EDITS_MAX = 1_024;
// A smaller batch that breaks off doesn't do so for its size.
const CHARS_MIN = 50_000;
// After this time, a request that broke off is no longer under way at its node.
const UNDER_WAY_MS = 10_000;
const GAPS_MAX = 8;
const LOST = { slug: "seen-lost", detail: "this node can't tell what the author saw" };
const OTHER_TAB = "another tab had changed this record, and this one didn't show that yet";
const NOT_HERE = { slug: "seen-not-here", detail: "the node that has what the author saw is away" };
const UNKNOWN = { slug: "outcome-unknown", detail: "a node may have taken this edit" };
const ROLLED_BACK = {
  ...UNKNOWN,
  detail: "this device was restored from a backup, and may have sent this edit",
};
const RENAMED = { ...UNKNOWN, detail: "a node may have taken this edit under another name of the person" };

interface Answer {
  readonly results: readonly ItemResult[];
  readonly after?: string;
  readonly late?: boolean;
}

/** Sends the queue, one batch at a time, to the node whose feed is live. */
export class Sender {
  readonly #copy: Copy;
  readonly #link: Link;
  readonly #save: Save;
  /** Halved after a refusal, until the edit that is the reason goes alone. */
  #editsMax = EDITS_MAX;
  /** Halved when a batch was too large for the way to its node. */
  #charsMax = CHARS_MAX;
  /** By node, how often the batch broke off on its way there, and when it last did. */
  readonly #broken = new Map<string, readonly [times: number, atMs: number]>();
  /** The node is of an earlier release, which refuses the member `offline`. */
  #isOld = false;
  /** This batch goes without that member. In a home, its holder may be old although the node isn't. */
  #isPlain = false;
  /** Since when nodes lack what the device saw, since when only a node that is away knows what became of a batch, and since when the
   *  feed has not told a batch that was taken. */
  #sinceMs: { lack?: number | undefined; doubt?: number; taken?: number } = {};
  /** The person's name at the node whose feed has begun last. */
  #caller?: string | undefined;
  /** A token that the cluster doesn't know, because it was restored from a backup. */
  #unknownToken?: string;
  /** The node and the edit of the last upload that is complete. */
  #uploaded = "";
  /** How often nodes have said that they lack parts of the first edit's files. */
  #timesIncomplete = 0;

  constructor(copy: Copy, link: Link, save: Save) {
    this.#copy = copy;
    this.#link = link;
    this.#save = save;
  }

  /** Time without any connection doesn't count as waiting for a node. */
  reset(): void {
    this.#sinceMs = {};
  }

  /** How long the queue has waited for the feed to tell a batch that was taken. NaN if it doesn't wait for that. */
  get untoldMs(): number {
    return this.#copy.device.nowMs() - (this.#sinceMs.taken ?? Number.NaN);
  }

  /** Notes what a node says of itself when its feed begins. */
  async begin(headers: Headers): Promise<void> {
    const nodeMs = Number(headers.get("starling-clock"));
    this.#isPlain = this.#isOld = !nodeMs;
    this.#caller = headers.get("starling-caller") ?? undefined;
    const { sending, device } = this.#copy;
    const { caller = this.#caller } = sending;
    if (nodeMs)
      await this.#note({ caller, clock: { nodeMs, deviceMs: device.nowMs(), monotonicMs: device.monotonicMs?.() } });
  }

  /** The cluster was restored. A batch that the feed has told is offered among the refused edits, so it must not be repeated. One that
   *  only an answer has confirmed is unsent again. */
  async noteRestore(): Promise<void> {
    const { sending, place } = this.#copy;
    const { sent, taken, clock } = sending;
    if (sent && sent.to <= place.counted) await this.#skip(await this.waiting(), sent.to);
    else if (taken && (taken.sent?.to ?? 0) > place.counted) await this.#save(() => ({ sending: { ...taken, clock } }));
  }

  /** A mark may name a batch that a full disk couldn't note before its tab ended. Later removals have no context for its values. */
  async noteUnanswered(marks: readonly string[]): Promise<void> {
    const copy = this.#copy;
    const last = copy.lastMarked(marks);
    if (last <= copy.sentTo) return;
    const edits = (await this.waiting()).filter(({ n }) => n <= last);
    await this.#endCounted(edits, true);
  }

  /** Ends the batch up to this number without its answer. */
  #skip(edits: readonly Edit[], to: number): Promise<boolean> {
    const batch = edits.filter(({ n }) => n <= to);
    return this.#note({ ...wroteBy(this.#copy, batch), sent: undefined, answered: to });
  }

  /** Ends a batch that the feed has told, and whose answer is lost for good.
   *  @param mayBeLacked the node of the next batch may lack this one, and would confirm removals that miss its values */
  #endCounted(edits: readonly Edit[], mayBeLacked: boolean): Promise<boolean> {
    return this.#end(
      edits,
      undefined,
      wroteBy(this.#copy, edits),
      mayBeLacked ? behindUnanswered(this.#copy, edits) : [],
    );
  }

  /** Returns the edits that have no answer. */
  async waiting(): Promise<readonly Edit[]> {
    const copy = this.#copy;
    const { sent, answered } = copy.sending;
    const edits = await copy.readQueue(sent ? answered : Math.max(answered, copy.place.counted));
    return edits.filter(({ refusal }) => !refusal);
  }

  /** Moves all edits that wait to the refused ones. */
  async refuse(refusal: Refusal): Promise<void> {
    const edits = await this.waiting();
    const sent = edits.filter(({ n }) => n <= (this.#copy.sending.sent?.to ?? 0));
    await this.#end(sent, { ...UNKNOWN, batch: nameOf(sent) });
    await this.#end(edits.slice(sent.length), refusal);
  }

  /** Finds out whether a mark names edits that this disk has never sent. Then the disk was restored from a backup, or copied, and the
   *  waiting edits up to that number may have been sent from the other one. The copy goes on under a new name. Returns true if so.
   *  It does the same if nodes have another name for the person, since they would count a batch anew that they have taken. */
  async noteRollback(marks: readonly string[]): Promise<boolean> {
    const { queue, sending, place, device } = this.#copy;
    const isForeign = (mark: string): boolean =>
      numberIn(mark) > Math.max(sending.answered, place.counted) && !queue.some(({ name }) => mark.endsWith(name));
    const numbers = marks.filter(isForeign).map(numberIn);
    const caller = this.#caller ?? sending.caller;
    if (numbers.length === 0 && caller === sending.caller) return false;
    const edits = (await this.waiting()).filter(({ n }) => n <= Math.max(...numbers, sending.sent?.to ?? 0));
    const more = {
      ...wroteBy(this.#copy, edits),
      caller,
      device: device.newName(),
      after: undefined,
      taken: undefined,
    };
    return this.#end(edits, numbers.length > 0 ? ROLLED_BACK : RENAMED, more);
  }

  /** Sends the next batch. Returns false if there is none. Throws if it should go to another node, or later. */
  async step(node: string, end: AbortController): Promise<boolean> {
    const copy = this.#copy;
    const { taken } = copy.sending;
    const nowMs = copy.device.nowMs();
    // The next batch waits: its mark would end the edits of this one, which a disk may have lost.
    if (taken && (taken.sent?.to ?? 0) > copy.place.counted) {
      this.#sinceMs.taken ??= nowMs;
      return this.#isOver("taken") && this.#save(() => ({ sending: { ...taken, clock: copy.sending.clock } }));
    }
    delete this.#sinceMs.taken;
    const waiting = await this.#upgraded(await this.waiting());
    const { sent: before, answered } = copy.sending;
    const { counted } = copy.place;
    let edits = before
      ? waiting.filter(({ n }) => n <= before.to)
      : beforeTabConflict(copy, firstBatch(waiting.slice(0, this.#editsMax), this.#charsMax, copy.lastInherited));
    if (!before && waiting.length === 0) return false;
    if (!before && edits.length === 0)
      return this.#notTaken(waiting.slice(0, 1), [], new StarlingError(LOST.slug, OTHER_TAB, 409));
    const others = before?.nodes.filter((one) => one !== node) ?? [];
    const isOld = before && Math.abs(nowMs - before.atMs) > NAME_LIFE_MS;
    if (before && edits.length === 0) return this.#skip(edits, before.to);
    if (isOld && before.to <= counted) return this.#endCounted(edits, others.length > 0);
    const [times = 0, brokeMs = 0] = this.#broken.get(node) ?? [];
    if (before && before.to > counted && times > 1) return this.#giveUp(node, edits, nowMs - brokeMs);
    // Nodes have forgotten the name, and this one has no such mark. Only those that were asked know whether it counted.
    if (isOld && others.length > 0) return this.#doubt(edits, others);
    const [first] = edits as [Edit];
    // A batch that may have counted needs no upload, unless a node says so.
    if (first.files && (!before || this.#timesIncomplete) && this.#uploaded !== node + first.name)
      return this.#upload(node, end, first, others);
    const ask = await this.#link.to(node, end);
    // Noted before it is sent, so that the next tab sends the same edits under the same name.
    const begin = (): Promise<boolean> => {
      const sent = {
        to: (edits.at(-1) as Edit).n,
        atMs: before && !isOld ? before.atMs : nowMs,
        nodes: [...others, node],
        version: before ? before.version : copy.options.version,
      };
      return this.#save(() => ({
        sending: { ...copy.sending, taken: undefined, answered: before ? answered : Math.max(answered, counted), sent },
      }));
    };
    // Without such a note, only a single edit has the same name in every tab.
    if (!(await begin()) && !before) {
      edits = edits.slice(0, 1);
      await begin();
    }
    // The next tab knows nothing of this batch, and an application's `fetch` may send it despite its aborted signal.
    if (copy.isClosed) return false;
    try {
      const headers = { "content-type": "application/json", "idempotency-key": nameOf(edits) };
      const answer = ask("/v1/batch?atomic", { method: "POST", headers, body: this.#bodyOf(edits) }).then((response) =>
        response.json(),
      );
      return await this.#taken(
        edits,
        (await this.#link.within(end, answer, ANSWER_MS)) as Answer,
        others.length > 0 && (before?.to ?? 0) > counted,
      );
    } catch (error) {
      // Nothing was written, so this attempt must not put the refusal of a later one in doubt.
      if (!before && (error as StarlingError | undefined)?.slug === "session-not-met")
        await this.#note({ sent: undefined });
      // In a home, this node may have passed an earlier attempt to a holder that is away now.
      if (error instanceof StarlingError)
        return this.#notTaken(edits, before && error.problem.holdersAway ? [...others, node] : others, error);
      if (edits.length > 1 && charsOf(edits) > CHARS_MIN) this.#broken.set(node, [times + 1, copy.device.nowMs()]);
      throw error;
    }
  }

  /** Rewrites the edits of older versions on the disk, and returns those that can be sent. */
  async #upgraded(stored: readonly Edit[]): Promise<readonly Edit[]> {
    const copy = this.#copy;
    const { sent } = copy.sending;
    // A batch that another version may have sent stays as it is. One of this version is still old on a disk that was full.
    if (sent && sent.version !== copy.options.version) return stored;
    const all = upgradedQueue(stored, copy.options, copy.records);
    const changed = all.filter((edit, at) => edit !== stored[at]);
    // An edit that was dismissed meanwhile must not come back. With `sending`, the news doesn't wake the sender again.
    if (changed.length > 0)
      await this.#save(() => ({ edits: changed.filter(({ name }) => copy.has(name)), sending: copy.sending }));
    return all.filter(({ refusal }) => !refusal);
  }

  async #upload(node: string, end: AbortController, edit: Edit, others: readonly string[]): Promise<boolean> {
    const link = this.#link;
    // An upload may outlast a token, so each part asks for one.
    const ask: AskForUpload = async (path, init) => link.within(end, (await link.to(node, end))(path, init), PART_MS);
    for (const [item, { key, ops }] of joined([edit]).entries())
      try {
        await upload(ask, link.bucket, key, ops, edit.files ?? {});
      } catch (error) {
        if (!(error instanceof StarlingError)) throw error;
        // No wait helps a file that can't be read or a key that no URL holds, and the queue must not wait for an upgrade of the cluster.
        const isFinal = /file-unreadable|bad-key|level-not-final/.test(error.slug);
        return this.#notTaken([edit], others, Object.assign(error, { problem: { item } }), isFinal);
      }
    this.#uploaded = node + edit.name;
    return true;
  }

  /** A page can't read the 413 of a proxy at another origin, and on a slow line a large batch may never end. Such a batch may have counted,
   *  so it is made smaller only after the feed of each node that was asked has begun anew without its mark. */
  async #giveUp(node: string, edits: readonly Edit[], sinceMs: number): Promise<boolean> {
    const sent = this.#copy.sending.sent as NonNullable<Sending["sent"]>;
    const nodes = sent.nodes.filter((one) => one !== node);
    if (Math.abs(sinceMs) >= UNDER_WAY_MS) {
      this.#broken.delete(node);
      if (nodes.length === 0) return this.#halve(edits, true);
      await this.#note({ sent: { ...sent, nodes } });
    }
    throw new Error("a large batch broke off");
  }

  #halve(edits: readonly Edit[], isTooLarge: boolean): Promise<boolean> {
    this.#editsMax = edits.length >> 1;
    this.#broken.clear();
    if (isTooLarge) this.#charsMax = charsOf(edits) >> 1;
    return this.#note({ sent: undefined });
  }

  /** Returns the edits that remove values which their author saw, if the node is of an earlier release. */
  #mayMiss(edits: readonly Edit[]): Edit[] {
    const { wrote } = this.#copy.sending;
    return edits.filter(
      ({ parts, saw, seen }) =>
        this.#isPlain &&
        parts.some(
          ({ key, ops }, at) => (wrote?.has(key) || (saw ? saw[at]?.revision !== null : seen)) && ops.some(removes),
        ),
    );
  }

  /** Throws a refusal that a node of an earlier release would owe: it takes a removal that can have no effect. */
  #bodyOf(edits: readonly Edit[]): string {
    const { sending } = this.#copy;
    const { device, own, after } = sending;
    const { seen } = edits[0] as Edit;
    const refusal = seen && seen === this.#unknownToken ? LOST : this.#isOver("lack") && NOT_HERE;
    if (refusal && this.#mayMiss(edits).length > 0) throw new StarlingError(refusal.slug, refusal.detail, 409);
    const terms = this.#isPlain ? undefined : termsOf(edits, sending, this.#copy.device);
    const items = joined(edits).map(({ key, ops, ttl, onlyIf }) => ({
      ...(ops[0]?.op === "delete" ? { action: "delete" } : { action: "ops", ops, ttl }),
      bucket: this.#link.bucket,
      key,
      ifMatch: onlyIf && "*",
      context: own?.get(key)?.[0],
      offline: terms?.get(key),
    }));
    const mark = { device, value: nameOf(edits), after };
    return JSON.stringify({
      seen: seen === this.#unknownToken ? "" : seen,
      mark,
      late: this.#isOver("lack") || undefined,
      items,
    });
  }

  /** @param wasElsewhere another node may have taken the batch, too, and this one didn't know of that */
  #taken(edits: readonly Edit[], { results, after, late }: Answer, wasElsewhere: boolean): Promise<boolean> {
    const { sending, queue } = this.#copy;
    const last = (edits.at(-1) as Edit).n;
    this.#editsMax = Math.min(EDITS_MAX, 2 * this.#editsMax);
    const { gaps = [], takenTo = 0 } = sending;
    const isGap = late && this.#isOver("lack") && gaps.at(-1)?.[1] !== Infinity;
    // As long as the node lacks something, the next batch would only wait again. The edits behind this batch have waited, too.
    if (!late && !(this.#isOver("lack") && queue.some(({ n }) => n > last))) delete this.#sinceMs.lack;
    const more = {
      ...wroteBy(this.#copy, edits, results),
      after,
      takenTo: last,
      gaps: isGap ? [...gaps, [takenTo, Infinity] as const].slice(-GAPS_MAX) : gaps,
    };
    // A node of an earlier release says only afterwards that removals may have missed. The other operations have counted.
    const missed = late ? this.#mayMiss(edits).map(asMissed) : [];
    const doomed = wasElsewhere ? behindDuplicated(this.#copy, edits) : [];
    return this.#end(edits, undefined, { ...more, taken: missed.length > 0 ? undefined : sending }, [
      ...missed,
      ...doomed,
    ]);
  }

  async #notTaken(
    edits: readonly Edit[],
    others: readonly string[],
    error: StarlingError,
    isFinal = false,
  ): Promise<boolean> {
    const { slug, status, message: detail, problem } = error;
    const { sending, place } = this.#copy;
    const { seen, files } = edits[0] as Edit;
    if (slug === "session-not-met") this.#sinceMs.lack ??= this.#copy.device.nowMs();
    const isRefusal = (status >= 400 && status < 500) || /quota/.test(slug);
    const mayPass = !isRefusal || [401, 408, 421, 429].includes(status) || /in-progress|level-not-final/.test(slug);
    if (mayPass && !isFinal) throw error;
    if (slug === "bad-item" && /"offline"/.test(detail) && !this.#isPlain) {
      this.#isPlain = true;
      return true;
    }
    // The cluster was restored. A node can still tell by a record's revision that the author saw all of it.
    if (slug === "bad-feed" && seen !== this.#unknownToken) {
      this.#unknownToken = seen;
      return true;
    }
    if (/^bad-(?:context|receipt)/.test(slug) && (sending.own?.size || sending.after)) {
      const wrote = new Map([...(sending.wrote ?? [])].map(([key, one]) => [key, { ...one, sawMore: true }]));
      return this.#note({ own: new Map(), wrote, after: undefined });
    }
    if ((edits.at(-1) as Edit).n <= place.counted) return this.#endCounted(edits, others.length > 0);
    // The parts have expired, or went to another node.
    if (slug === "upload-incomplete" && files && this.#timesIncomplete++ < UPLOAD_TRIES) {
      this.#uploaded = "";
      return this.#note({ sent: others.length > 0 ? sending.sent && { ...sending.sent, nodes: others } : undefined });
    }
    // This node may refuse what another one has taken: this very batch may have sold the last box there.
    if (others.length > 0) return this.#doubt(edits, others);
    if (edits.length > 1) return this.#halve(edits, status === 413 && /proxy|body/.test(slug));
    // The amount is there, and can be taken when the nodes reach each other again.
    if (slug === "out-of-bounds" && /until all nodes have heard/.test(detail)) {
      await this.#note({ sent: undefined });
      throw error;
    }
    const refusal = {
      slug,
      detail,
      field: problem.field as string | undefined,
      key: joined(edits)[problem.item as number]?.key,
    };
    return this.#end(edits, refusal, {}, behindRefused(this.#copy, edits[0] as Edit, refusal));
  }

  /** Tries to reach the nodes that may have taken the batch. If they stay away, the person has to decide. */
  async #doubt(edits: readonly Edit[], nodes: readonly string[]): Promise<boolean> {
    if (this.#isOver("doubt"))
      return this.#end(edits, { ...UNKNOWN, batch: nameOf(edits) }, {}, behindUnanswered(this.#copy, edits));
    this.#sinceMs.doubt ??= this.#copy.device.nowMs();
    const { sent } = this.#copy.sending;
    await this.#note({ sent: sent && { ...sent, nodes } });
    throw new StarlingError(UNKNOWN.slug, UNKNOWN.detail, 0);
  }

  #isOver(what: "lack" | "doubt" | "taken"): boolean {
    return this.#copy.device.nowMs() - (this.#sinceMs[what] ?? Number.NaN) >= PATIENCE_MS;
  }

  /** Notes that these edits have their answer. */
  async #end(
    edits: readonly Edit[],
    refusal?: Refusal,
    more?: Partial<Sending>,
    missed: readonly Edit[] = [],
  ): Promise<boolean> {
    const copy = this.#copy;
    this.#broken.clear();
    this.#isPlain = this.#isOld;
    this.#timesIncomplete = 0;
    this.#sinceMs = { lack: this.#sinceMs.lack };
    await this.#save(() => ({
      sending: { ...copy.sending, ...more, sent: undefined, answered: edits.at(-1)?.n ?? copy.sending.answered },
      edits: [
        ...(refusal ? edits.filter(({ n }) => n > copy.place.counted).map((edit) => ({ ...edit, refusal })) : []),
        ...missed,
      ],
    }));
    return true;
  }

  async #note(change: Partial<Sending>): Promise<boolean> {
    await this.#save(() => ({ sending: { ...this.#copy.sending, ...change } }));
    return true;
  }
}

function charsOf(edits: readonly Edit[]): number {
  return JSON.stringify(edits.map(({ parts }) => parts)).length;
}

function asMissed(edit: Edit): Edit {
  const parts = edit.parts.map((part) => ({ ...part, ops: part.ops.filter(removes) }));
  return { ...edit, parts: parts.filter(({ ops }) => ops.length > 0), refusal: LOST };
}
