import { InputError } from "../src/core/kernel/assert.ts";
import type { Reader, Writer } from "../src/core/kernel/bytes.ts";
import { parseActorId } from "../src/core/kernel/ids.ts";
import { type CountRange, readRanges, type SeenSums, writeRanges } from "./count-ranges.ts";
import type { Dot } from "./dot.ts";
import { readAmount, writeAmount } from "./escrow-share.ts";
import type { IdRange, ValueId } from "./value-id.ts";

// Tombstones and their encoding. Most removals name dots and leave nothing behind. Two kinds of removal leave a tombstone:
//
// - The removal of a counter. Another node may concurrently continue one of its sums or shares under a new dot.
// - The removal of a value by its id, at a node that doesn't have the value. The value may still arrive.
//
// A tombstone is a cell that no reader sees. It hides the values that it names, at its path and below (hidden-cells.ts).

export interface TombstoneContent {
  readonly kind: "tombstone";
  readonly ids: readonly IdRange[];
  /** If not empty, the ids apply only to the set elements with these hashes. One write gives all its elements the same id. */
  readonly elements: readonly ValueId[];
  readonly ranges: readonly CountRange[];
  /** A lasting tombstone stays for LASTING_MS, because a device may send one of its values again after a restore. Any other tombstone
   *  stays only until all owners have it. */
  readonly isLasting: boolean;
  /** Present if `ids` names one counter with bounds. */
  readonly stock?: RemovedStock;
  /** Present if this cell is a seal. It hides nothing, and announces this fold of the counter at its path (fold-plan.ts). */
  readonly seal?: SeenSums;
}

/** What the remover knew of a counter with bounds. It serves to report the concurrent changes that the removal has taken with it. */
export interface RemovedStock {
  /** The value that the remover saw. */
  readonly value: bigint;
  /** The shares that its node had, each with its version and with the amount that clients had counted in it. */
  readonly shares: readonly { readonly name: Dot; readonly version: number; readonly amount: bigint }[];
}

export const LASTING_MS: number = 30 * 86_400_000;

/** It hides nothing. */
export const EMPTY_TOMBSTONE: TombstoneContent = {
  kind: "tombstone",
  ids: [],
  elements: [],
  ranges: [],
  isLasting: false,
};

export function namesSomething({ ids, ranges, seal }: TombstoneContent): boolean {
  return ids.length + ranges.length > 0 || seal !== undefined;
}

const LASTING = 1;
const WITH_STOCK = 2;
const WITH_SEAL = 4;

export function writeTombstone(out: Writer, content: TombstoneContent): void {
  const { ids, elements, ranges, isLasting, stock, seal } = content;
  out.u8((isLasting ? LASTING : 0) | (stock ? WITH_STOCK : 0) | (seal ? WITH_SEAL : 0)).uint(ids.length);
  for (const [first, last] of ids) out.uint(first).uint(last - first);
  out.uint(elements.length);
  for (const element of elements) out.uint(element);
  writeRanges(out, ranges);
  if (seal) out.text(seal.actor).uint(seal.base).bigUint(seal.plus).bigUint(seal.minus);
  if (!stock) return;
  writeAmount(out, stock.value);
  out.uint(stock.shares.length);
  for (const { name, version, amount } of stock.shares)
    writeAmount(out.text(name.actor).uint(name.seq).uint(version), amount);
}

export function readTombstone(input: Reader): TombstoneContent {
  const flags = input.u8();
  if (flags > LASTING + WITH_STOCK + WITH_SEAL) throw malformed();
  const ids = Array.from({ length: input.count(2) }, (): IdRange => {
    const first = input.uint();
    const last = first + input.uint();
    if (!Number.isSafeInteger(last)) throw malformed();
    return [first, last];
  });
  const elements = Array.from({ length: input.count(1) }, () => input.uint());
  const [ranges, isLasting] = [readRanges(input), (flags & LASTING) !== 0];
  return {
    kind: "tombstone",
    ids,
    elements,
    ranges,
    isLasting,
    ...(flags & WITH_SEAL && { seal: readSeal(input) }),
    ...(flags & WITH_STOCK && { stock: readStock(input) }),
  };
}

function readSeal(input: Reader): SeenSums {
  return { actor: parseActorId(input.text()), base: input.uint(), plus: input.bigUint(), minus: input.bigUint() };
}

function readStock(input: Reader): RemovedStock {
  const amount = (): bigint => {
    const read = readAmount(input);
    if (read === null) throw malformed();
    return read;
  };
  const value = amount();
  const shares = Array.from({ length: input.count(6) }, () => ({
    name: { actor: parseActorId(input.text()), seq: input.uint() },
    version: input.uint(),
    amount: amount(),
  }));
  return { value, shares };
}

function malformed(): InputError {
  return new InputError("bad-encoding", "malformed tombstone");
}
