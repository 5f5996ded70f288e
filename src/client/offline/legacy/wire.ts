import { StarlingError } from "../../errors.ts";
import { onlyRemoves } from "../../op.ts";
import { type Path, removes } from "../../places.ts";
import { type Assigned, assignedBy, sentMsOf } from "../ages.ts";
import {
  type Attempt,
  type Ending,
  ITEMS_MAX,
  itemOf,
  joined,
  type Limits,
  nameOf,
  type Split,
  type Wire,
} from "../batch.ts";
import { dependentsOf } from "../dependent-edits.ts";
import type { Edit, Sending } from "../device.ts";
import type { LocalStore } from "../local-store.ts";
import { type ItemResult, revisionFor, wroteBy } from "./own-revisions.ts";

export { adoptedWork } from "./stored-work.ts";

// Batches of edits without names. The edits of a record share one item, and the batch counts once by its name. So a batch that a node may
// have taken can only be sent again unchanged.

// So a batch must be small enough for any line.
const CHARS_MAX = 50_000;

const LOST = { slug: "seen-lost", detail: "this node can't tell what the author saw" };
const NOT_HERE = { slug: "seen-not-here", detail: "the node that has what the author saw is away" };
const UNANSWERED = { slug: "seen-lost", detail: "another node may have taken an earlier edit of this record" };

interface Answer {
  readonly results: readonly ItemResult[];
  readonly after?: string;
  readonly late?: boolean;
}

export class LegacyWire implements Wire {
  readonly isNamed = false;
  /** The response has the contexts of the batch's values. */
  readonly needsResponse = true;
  readonly carriesAge = false;
  readonly mayRewrite = false;
  readonly #copy: LocalStore;
  readonly #bucket: string;
  readonly #isNodeOld: () => boolean;
  /** The batch that goes without the member `offline`. In a home, its holder may be old although the node isn't. */
  #plainBatch?: string;
  /** A token that the cluster doesn't know, because it was restored from a backup. */
  #unknownToken?: string;

  /** @param isNodeOld true if the node is of a release that refuses the member `offline` */
  constructor(copy: LocalStore, bucket: string, isNodeOld: () => boolean) {
    this.#copy = copy;
    this.#bucket = bucket;
    this.#isNodeOld = isNodeOld;
  }

  nextBatch(waiting: readonly Edit[], { editsMax, charsMax }: Limits, wasSent: boolean): readonly Edit[] {
    if (wasSent) return waiting;
    const edits = waiting.slice(0, editsMax);
    const { place, lastInherited } = this.#copy;
    // Edits with names and edits without never share a batch, unless the cluster takes no names.
    const firstNamed = edits.findIndex(({ id }) => id && !edits[0]?.id && place.home);
    return firstBatch(
      firstNamed < 0 ? edits : edits.slice(0, firstNamed),
      Math.min(charsMax, CHARS_MAX),
      lastInherited,
    );
  }

  /** Only a single edit has the same batch in every tab. */
  withoutNote(edits: readonly Edit[]): readonly Edit[] {
    return edits.slice(0, 1);
  }

  split({ edits, others }: Attempt): Split | undefined {
    return others.length > 0 ? undefined : { editsMax: edits.length >> 1, sent: undefined };
  }

  /** Throws a refusal that a node of an earlier release would owe: it takes a removal that can have no effect. */
  requestOf(edits: readonly Edit[], isLate: boolean): ReturnType<Wire["requestOf"]> {
    const { device, own, after } = this.#copy.sending;
    const { seen } = edits[0] as Edit;
    const refusal = seen && seen === this.#unknownToken ? LOST : isLate && NOT_HERE;
    if (refusal && this.#mayMiss(edits).length > 0) throw new StarlingError(refusal.slug, refusal.detail, 409);
    const terms = this.#isPlain(edits) ? undefined : termsOf(edits, this.#copy);
    const items = joined(edits).map((part) => ({
      ...itemOf(this.#bucket, part),
      context: own?.get(part.key)?.[0],
      offline: terms?.get(part.key),
    }));
    const mark = { device, value: nameOf(edits), after };
    const body = { seen: seen === this.#unknownToken ? "" : seen, mark, late: isLate || undefined, items };
    return { headers: { "idempotency-key": nameOf(edits) }, body };
  }

  ended(edits: readonly Edit[], answer: Answer | undefined, isInDoubt: boolean): Ending {
    // A node of an earlier release says only afterwards that removals may have missed. The other operations have counted.
    const missed = answer?.late ? this.#mayMiss(edits).map(asMissed) : [];
    // Without the response, later removals have no context for the batch's values. A TTL removes them later.
    const doomed =
      isInDoubt && !answer
        ? dependentsOf(edits, this.#copy.unsent, UNANSWERED, (_, { ops, ttl }) => ttl || ops.some(removes))
        : [];
    const sending = {
      ...wroteBy(this.#copy, edits, answer?.results),
      ...(answer && { after: answer.after }),
      ...(missed.length > 0 && { taken: undefined }),
    };
    return { sending, refused: [...missed, ...doomed] };
  }

  retry(edits: readonly Edit[], { slug, message }: StarlingError): Partial<Sending> | undefined {
    const { own, wrote = [], after } = this.#copy.sending;
    const { seen } = edits[0] as Edit;
    if (/^bad-(?:context|receipt)/.test(slug) && (own?.size || after)) {
      const unsure = new Map([...wrote].map(([key, last]) => [key, { ...last, sawMore: true }]));
      return { own: new Map(), wrote: unsure, after: undefined };
    }
    if (slug === "bad-item" && /"offline"/.test(message) && !this.#isPlain(edits)) this.#plainBatch = nameOf(edits);
    // The cluster was restored. A node can still tell by a record's revision that the author saw all of it.
    else if (slug === "bad-feed" && seen !== this.#unknownToken) this.#unknownToken = seen;
    else return undefined;
    return {};
  }

  #isPlain(edits: readonly Edit[]): boolean {
    return this.#isNodeOld() || this.#plainBatch === nameOf(edits);
  }

  /** Returns the edits that remove values which their author saw, if the node is of an earlier release. */
  #mayMiss(edits: readonly Edit[]): Edit[] {
    const { wrote } = this.#copy.sending;
    if (!this.#isPlain(edits)) return [];
    return edits.filter(({ parts, saw, seen }) =>
      parts.some(
        ({ key, ops }, at) => (wrote?.has(key) || (saw ? saw[at]?.revision !== null : seen)) && ops.some(removes),
      ),
    );
  }
}

function asMissed(edit: Edit): Edit {
  const parts = edit.parts.map((part) => ({ ...part, ops: part.ops.filter(removes) }));
  return { ...edit, parts: parts.filter(({ ops }) => ops.length > 0), refusal: LOST };
}

/** Returns the first edits that saw the same, as many as fit into a batch.
 *  @param lastInherited a batch ends with this edit. If the disk was copied, both copies then send one batch, which counts once */
function firstBatch(edits: readonly Edit[], charsMax: number, lastInherited?: number): readonly Edit[] {
  // The edits of a record share one item, and so one TTL. True stands for an edit that shares its item with no other.
  const ttls = new Map<string, string | true | undefined>();
  const unconditional = new Set<string>();
  let chars = 0;
  const end = edits.findIndex(({ parts, seen, empties, files }, at) => {
    const text = JSON.stringify(parts);
    // These operations do something else if they share a request with other edits of their record.
    const wantsAlone = empties || /"op":"(?:delete|reset|bound)"/.test(text);
    const meets = parts.some(({ key, ttl }) => ttls.has(key) && (wantsAlone || ttls.get(key) !== ttl));
    // A node checks a condition before the whole batch, but an earlier edit of the batch may create the record.
    const mayCreate = parts.some(({ key, onlyIf }) => onlyIf && unconditional.has(key));
    for (const { key, onlyIf, ttl } of parts) {
      if (!onlyIf && !ttls.has(key)) unconditional.add(key);
      ttls.set(key, wantsAlone || ttl);
    }
    // An edit with files goes alone: earlier edits don't wait for its upload, and a refused upload concerns no other edit.
    const stops = meets || mayCreate || files || edits[0]?.files || edits[at - 1]?.n === lastInherited;
    chars += text.length;
    return at > 0 && (stops || seen !== edits[0]?.seen || ttls.size > ITEMS_MAX || chars > charsMax);
  });
  return end < 0 ? edits : edits.slice(0, end);
}

/** The member `offline` of an item. */
interface OfflineTerms {
  readonly revision: string | null | undefined;
  sawMore?: true;
  removesAll?: true;
  newCounters?: Path[];
  unmodifiedSinceMs?: number | undefined;
  readonly expires: string | null | undefined;
  readonly sentMs: number | undefined;
  readonly assigned: Assigned[];
}

/** Returns the terms of each record of a batch, by key. */
function termsOf(edits: readonly Edit[], { sending: { wrote, clock }, device }: LocalStore): Map<string, OfflineTerms> {
  const terms = new Map<string, OfflineTerms>();
  const sentMs = sentMsOf(clock, device);
  for (const edit of edits)
    for (const [at, part] of edit.parts.entries()) {
      const [saw, last] = [edit.saw?.[at], wrote?.get(part.key)];
      // The device's last write of the record is part of what the author saw, unless the feed had confirmed it.
      const own = last && edit.counted < last.n ? last : undefined;
      const revision = revisionFor(edit, saw, last);
      const item = terms.get(part.key) ?? { revision, expires: saw?.expires, sentMs, assigned: [] };
      // A copy that had not loaded knew only its own part of the record, so its removal must not pass if there is more.
      const isPartial = edit.id && !edit.seen && part.ops.some(onlyRemoves);
      if (saw?.sawMore || own?.sawMore || isPartial) item.sawMore = true;
      if (saw?.removesAll || saw?.unseen?.some(Boolean)) item.removesAll = true;
      item.unmodifiedSinceMs ??= saw?.unmodifiedSinceMs;
      if (saw?.newCounters?.length) item.newCounters = [...(item.newCounters ?? []), ...saw.newCounters];
      item.assigned.push(...assignedBy(edit, part, saw, clock, device.nowMs()));
      terms.set(part.key, item);
    }
  return terms;
}
