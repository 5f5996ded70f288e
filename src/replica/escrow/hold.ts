import type { Dot, IdempotencyKey, Row } from "../../../crdt/index.ts";
import {
  boundedIn,
  compareDots,
  dotKey,
  mayExpire,
  parseDotKey,
  REQUEST_BODY_BYTES,
  REQUEST_ID_BYTES,
  samePath,
  withoutHidden,
} from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { fromUtf8, utf8 } from "../../kernel/bytes.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import type { RowKey } from "../../storage/store.ts";
import type { ClientWrite } from "../types/records.ts";

// Holds are reservations with a TTL: a hold takes an amount from a bounded counter for a while. A hold is an expiring
// record, written atomically with the decrement. A client ends a hold by keeping it or giving it back, and a node ends
// it once it has expired. Either way, the hold's removal is written together with a request to the counter that says
// what becomes of the amount. That request's idempotency key derives from the hold's id, so it is applied once even if
// several nodes make it.

export const HOLD_TYPE = "application/vnd.starling.hold+json";
/** The type of a hold that was kept. */
export const KEPT_TYPE = "application/vnd.starling.kept-hold+json";
/** How long a kept hold is remembered, so that a client can repeat its request to keep it. */
export const KEPT_MS: number = 24 * 3_600_000;

export interface CounterPlace extends RowKey {
  readonly path: readonly string[];
}

interface Taken {
  /** Names the hold in requests. If a request is repeated at another node, the hold gets the same id there. */
  readonly id: string;
  readonly counter: CounterPlace;
  readonly by: bigint;
  /** A share of the counter. A counter that is deleted and created again has different shares. */
  readonly heldFrom: Dot | null;
}

/** A hold that is live in a row. */
export interface Hold extends Taken {
  readonly heldFrom: Dot;
  readonly dots: readonly Dot[];
  /** True if another node has ended it. */
  readonly isOver: boolean;
}

function encode(state: "held" | "kept", { counter, by, id, heldFrom }: Taken): Uint8Array {
  const { bucket, key, path } = counter;
  const amount = by <= BigInt(Number.MAX_SAFE_INTEGER) ? Number(by) : String(by);
  const json = { state, counter: { bucket, key, path }, by: amount, id, heldFrom: heldFrom && dotKey(heldFrom) };
  return utf8(JSON.stringify(json));
}

function decode(bytes: Uint8Array): Omit<Hold, "dots" | "isOver"> {
  const { counter, by, id, heldFrom } = JSON.parse(fromUtf8(bytes));
  return { counter, by: BigInt(by), id, heldFrom: parseDotKey(heldFrom) };
}

/** An ordinary write may not replace or delete a hold: what the hold took would be lost. */
export class HoldsPlaces extends InputError {
  override name = "HoldsPlaces";
  constructor() {
    super(
      "holds-places",
      "this record holds an amount from a counter, and is removed when the amount is given back: on expiry, or at once through /v1/holds. Until then, use another key",
    );
  }
}

/** Throws HoldsPlaces if any of these dots is a hold that the request doesn't end. */
export function mustLeaveHolds(row: Row, removes: readonly Dot[], { endsHolds = [] }: ClientWrite): void {
  // Looking up the dots costs more, and nearly all records have no expiry.
  if (removes.length === 0 || !mayExpire(row)) return; // every hold has an expiry
  for (const dot of removes) {
    const at = dotKey(dot);
    const content = row.cells.get(at)?.content;
    if (content?.kind !== "register" || content.contentType !== HOLD_TYPE) continue;
    if (!endsHolds.some((ended) => dotKey(ended) === at)) throw new HoldsPlaces();
  }
}

/** No client can write a value of these types, because the expiry of such a value changes a counter. */
export function isHoldType(contentType: string): boolean {
  return contentType === HOLD_TYPE || contentType === KEPT_TYPE;
}

export function isKept({ cells }: Row): boolean {
  return [...cells.values()].some(({ content }) => content.kind === "register" && content.contentType === KEPT_TYPE);
}

/** The holds in a row. If there are several duplicates of a hold, it is listed once, with the dots of all. */
export function holdsIn(row: Row): readonly Hold[] {
  const holds = new Map<string, Hold>();
  const { cells: shown } = withoutHidden(row);
  for (const [at, { dot, content }] of row.cells) {
    if (content.kind !== "register" || content.contentType !== HOLD_TYPE) continue;
    const decoded = decode(content.bytes);
    const known = holds.get(decoded.id);
    const isOver = (known?.isOver ?? true) && !shown.has(at);
    holds.set(decoded.id, { ...decoded, dots: [...(known?.dots ?? []), dot], isOver });
  }
  return [...holds.values()];
}

/** The first share of a counter, which distinguishes it from a later counter at the same place; null if no bounds are
 *  known. */
export function firstShare(row: Row, path: readonly string[]): Dot | null {
  const names = boundedIn(row)
    .filter((counter) => samePath(counter.path, path))
    .flatMap(({ held }) => held.map(({ name }) => name));
  return names.sort(compareDots)[0] ?? null;
}

type Attribution = Pick<ClientWrite, "author" | "reason" | "requestId">;

/** The writes that take the amount and record the hold at `place`. They must be applied atomically. */
export function taking(
  place: RowKey,
  taken: Taken,
  { ttlMs, guard, ...attribution }: Attribution & Pick<ClientWrite, "guard"> & { readonly ttlMs: number },
): ClientWrite[] {
  const { counter, by, heldFrom } = taken;
  const take = { op: "increment", by: -by, needsBounds: true, heldFrom } as const;
  const assign = { op: "assign", contentType: HOLD_TYPE, bytes: encode("held", taken) } as const;
  const record = { bucket: place.bucket, key: place.key, ...(guard && { guard }), life: { ttlMs } };
  return [
    { ...record, ops: [{ path: [], slot: assign }], seen: "blind", ...attribution },
    {
      bucket: counter.bucket,
      key: counter.key,
      ops: [{ path: counter.path, slot: take }],
      seen: "blind",
      ...attribution,
    },
  ];
}

/** The writes that end these holds of one record. They must be applied atomically. */
export function ending(
  place: RowKey,
  holds: readonly Hold[],
  how: "kept" | "given back",
  { sha256, guard, ...attribution }: Attribution & Pick<ClientWrite, "guard"> & { readonly sha256: Sha256 },
): ClientWrite[] {
  const dots = holds.flatMap((hold) => hold.dots).sort(compareDots);
  const { bucket, key } = place;
  const record = { bucket, key, seen: { dots }, endsHolds: dots, ...attribution, ...(guard && { guard }) };
  const [first] = holds;
  const isKept = how === "kept";
  const releases = holds
    .filter(({ isOver }) => !isOver)
    .map((hold) => releaseRequest(hold, isKept, attribution, sha256));
  if (!isKept || !first) return [{ ...record, ops: [{ path: [], removeAll: true }] }, ...releases];
  const bytes = encode("kept", first);
  const assign = { op: "assign", contentType: KEPT_TYPE, bytes } as const;
  return [{ ...record, ops: [{ path: [], slot: assign }], life: { ttlMs: KEPT_MS } }, ...releases];
}

function releaseRequest(
  { id, counter, by, heldFrom }: Hold,
  isKept: boolean,
  attribution: Attribution,
  sha256: Sha256,
): ClientWrite {
  const { bucket, key, path } = counter;
  const release = { op: "release", by, heldFrom, isKept } as const;
  // This is not a retry of an older request, so it need not wait for writes to the counter that this node is missing.
  const named = { idempotencyKey: idempotencyKeyOf(id, sha256), hasWaited: true };
  return { bucket, key, ops: [{ path, slot: release }], seen: "blind", ...attribution, ...named };
}

/** The idempotency key is the same whether the hold is kept or given back, so that only one of the two is applied. */
function idempotencyKeyOf(id: string, sha256: Sha256): IdempotencyKey {
  const name = sha256(utf8(`end of hold ${id}`));
  return {
    id: name.slice(0, REQUEST_ID_BYTES),
    body: name.slice(REQUEST_ID_BYTES, REQUEST_ID_BYTES + REQUEST_BODY_BYTES),
  };
}
