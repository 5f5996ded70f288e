import type { Op } from "../../crdt/index.ts";
import { encodeElement, MAX_DEPTH } from "../../crdt/index.ts";
import type { Rng } from "../../src/kernel/rng.ts";
import { BUCKET, deletion, drawIntent, type HotKey, type Intent, type Near, pick, put } from "./workload.ts";

/** Small ones are met often, and cost little. */
const SMALL: Near = { keyBytes: 64, valueBytes: 700, rowBytes: 3_000, siblings: 3, opsPerRequest: 24 };
/** As a node has them that is told nothing: what is near them is near what frames and copies hold, too. */
const REAL: Near = {
  keyBytes: 1_024,
  valueBytes: 2 ** 20,
  rowBytes: 2 ** 22,
  siblings: 64,
  opsPerRequest: 1_000,
};
const REAL_ONE_IN = 12;

/** Keys whose records come near the limits, each another way, and these. */
export function drawNear(rng: Rng): { readonly near: Near; readonly keys: readonly HotKey[] } {
  const near = rng.below(REAL_ONE_IN) === 0 ? REAL : SMALL;
  const keys = (["register", "set", "map"] as const).map((kind): HotKey => {
    return { bucket: BUCKET, key: `near-${kind}-`.padEnd(near.keyBytes, "x"), kind, near };
  });
  return { near, keys: near === REAL ? [pick(keys, rng)] : keys };
}

/** As `drawIntent`, to any key. */
export function drawAnyIntent(key: HotKey, tag: string, rng: Rng): Intent {
  if (!key.near) return drawIntent(key, tag, rng);
  if (rng.below(12) === 0) return deletion(key);
  if (key.kind === "register") return drawValue(key, key.near, tag, rng);
  return key.kind === "set" ? drawElements(key, key.near, tag, rng) : drawDeep(key, key.near, rng);
}

/** Just below a limit or at it, mostly, or above: that one is refused. */
function about(limit: number, rng: Rng): number {
  return limit + pick([-1, -1, 0, 0, 0, 1], rng);
}

function drawValue(key: HotKey, { valueBytes }: Near, tag: string, rng: Rng): Intent {
  return put(key, tag.padEnd(about(valueBytes, rng) - 2, "v")); // its quotes count
}

function drawElements(key: HotKey, { keyBytes }: Near, tag: string, rng: Rng): Intent {
  const elements = Array.from(
    { length: 1 + rng.below(4) },
    (_, i) => `${tag}.${i}.`.padEnd(about(keyBytes - 1, rng), "e"), // their kind takes a byte
  );
  const op: Op = { path: [], slot: { op: "add", elements: elements.map(encodeElement) } };
  return { key, ops: [op], wire: { call: "ops", ops: [{ op: "add", elements }] } };
}

/** More take the checkers longer than all else. */
const DEEP_OPS_MAX = 40;

/** As deep as a map may be, and with that as many operations as a request may have. */
function drawDeep(key: HotKey, { opsPerRequest }: Near, rng: Rng): Intent {
  const path = Array.from({ length: about(MAX_DEPTH, rng) }, (_, depth) => `f${depth}`);
  const count = Math.min(DEEP_OPS_MAX, about(opsPerRequest - path.length, rng));
  const ops = Array.from({ length: count }, (): Op => ({ path, slot: { op: "increment", by: 1n } }));
  const steps: unknown[] = ops.map(() => ({ op: "increment", by: 1 }));
  const wire = path.reduceRight((inner, field) => [{ op: "update", field, ops: inner }], steps);
  return { key, ops, wire: { call: "ops", ops: wire } };
}
