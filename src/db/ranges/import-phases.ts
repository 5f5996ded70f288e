import type { Op } from "../../../crdt/index.ts";
import { BRINGS_VALUES, samePath } from "../../../crdt/index.ts";
import type { Policies } from "../../core/conflicts/policy.ts";
import { InputError, present } from "../../kernel/assert.ts";
import { toBase64 } from "../../kernel/bytes.ts";
import { isObject, type JsonObject, member } from "../values/json.ts";
import { type ImportedLifetime, type ImportedRecord, recordFrom } from "../values/record-line.ts";
import { parseExpiresMs } from "../values/ttl.ts";
import { withValuesMarked } from "./import-record.ts";

// Pure: parses an import line whose values expire at different times (`until` and `rest`), and gives each value its own expiry time.

interface Phase {
  readonly record: ImportedRecord;
  readonly life: ImportedLifetime;
}

/** Reads a line of an import, without the values that have expired. Throws InputError. */
export function recordAt(line: unknown, policies: Pick<Policies, "of">, nowMs: number): ImportedRecord {
  if (!isObject(line) || !hasPhases(line)) return recordFrom(withValuesMarked(line), policies);
  const { bucket, key, ttl, expires } = line;
  const common = Object.fromEntries(
    Object.entries({ bucket, key, ttl, expires }).filter(([, value]) => value !== undefined),
  );
  const phases: Phase[] = [];
  for (let part: JsonObject | null = line; part;) {
    const { until, rest, ...values }: JsonObject = part;
    if (hasPhases(part) && (until === undefined || !isObject(rest)))
      throw new InputError(
        "bad-record",
        "until and rest must be given together: rest holds the values that remain after until",
      );
    const record = recordFrom(withValuesMarked({ ...values, ...common }), policies);
    const untilMs = until === undefined ? null : parseExpiresMs(until);
    if (untilMs === null || untilMs > nowMs)
      phases.push({ record, life: untilMs === null ? (record.life ?? null) : { untilMs } });
    part = isObject(rest) ? rest : null;
  }
  const first = present(phases[0], "the last phase has no until");
  return phases.length === 1 ? { ...first.record, life: first.life } : withLifetimes(first, phases);
}

function hasPhases(line: JsonObject): boolean {
  return member(line, "until") !== undefined || member(line, "rest") !== undefined;
}

/** The values that expire with the first value replace the stored record. The others are written as its siblings. */
function withLifetimes({ record, life: firstLifetime }: Phase, phases: readonly Phase[]): ImportedRecord {
  const lifetimeByName = new Map<string, ImportedLifetime>();
  const countedAt = new Map<string, string>();
  for (const phase of phases)
    for (const op of [...phase.record.ops, ...phase.record.siblings].filter(bringsValues).flatMap(byElements)) {
      lifetimeByName.set(nameOf(op), phase.life);
      if (!isCount(op) || incrementOf(op) !== null) continue;
      const place = JSON.stringify(op.path);
      if ((countedAt.get(place) ?? nameOf(op)) !== nameOf(op)) throw inseparable("a part of a counter expires");
      countedAt.set(place, nameOf(op));
    }
  const lifetimeByPart = new Map<Op, ImportedLifetime>();
  const lifetimeOf = (op: Op): ImportedLifetime => {
    const life = lifetimeByPart.has(op) ? lifetimeByPart.get(op) : lifetimeByName.get(nameOf(op));
    return life === undefined ? firstLifetime : life;
  };
  const values = record.ops
    .filter(bringsValues)
    .flatMap(byElements)
    .flatMap((op) => partsOfCount(op, phases, lifetimeByPart));
  const life = values[0] ? lifetimeOf(values[0]) : firstLifetime;
  const siblings = [...values.filter((op) => lifetimeOf(op) !== life), ...record.siblings];
  const ops = [...record.ops.filter((op) => !bringsValues(op)), ...values.filter((op) => lifetimeOf(op) === life)];
  return { ...record, ops, life, siblings, lives: new Map(siblings.map((op) => [op, lifetimeOf(op)])) };
}

/** Splits a counter whose value changes from phase to phase into one increment for each change. Each has its own sum, which expires
 *  with its phase. For example, 5 until noon and 2 afterwards are 3 until noon, and 2 for ever.
 *  @param lifetimes gets the lifetime of each part */
function partsOfCount(op: Op, phases: readonly Phase[], lifetimes: Map<Op, ImportedLifetime>): Op[] {
  const countIn = ({ record }: Phase): bigint | null =>
    record.ops.flatMap((other) => (samePath(other.path, op.path) ? (incrementOf(other) ?? []) : []))[0] ?? null;
  const counts = incrementOf(op) === null ? [] : phases.map(countIn);
  if (new Set(counts.filter((count) => count !== null)).size < 2) return [op];
  return phases.flatMap(({ life }, at): Op[] => {
    const [count = null, next = null] = counts.slice(at);
    if (count === null || count === next) return [];
    const part: Op = { path: op.path, slot: { op: "increment", by: count - (next ?? 0n), apart: "begin" } };
    lifetimes.set(part, life);
    return [part];
  });
}

function incrementOf(op: Op): bigint | null {
  return "slot" in op && op.slot.op === "increment" ? op.slot.by : null;
}

function inseparable(why: string): InputError {
  return new InputError(
    "bad-ttl",
    `no write can recreate this record, because ${why}. Write it after its until, or remove until and rest from its line to keep all values`,
  );
}

function bringsValues(op: Op): boolean {
  return "slot" in op && BRINGS_VALUES[op.slot.op];
}

function isCount(op: Op): boolean {
  return "slot" in op && (op.slot.op === "increment" || op.slot.op === "bound");
}

function byElements(op: Op): Op[] {
  if (!("slot" in op) || op.slot.op !== "add") return [op];
  return op.slot.elements.map((element) => ({ path: op.path, slot: { op: "add", elements: [element] } }));
}

function nameOf(op: Op): string {
  return JSON.stringify(op, (_, value: unknown) =>
    typeof value === "bigint" ? `${value}` : value instanceof Uint8Array ? toBase64(value) : value,
  );
}
