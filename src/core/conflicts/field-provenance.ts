import type { Add, Cell, Dot, RegisterContent, Row, Trace, VersionVector } from "../../../crdt/index.ts";
import { compareDots, comparePaths, dotKey, MAX_DEPTH, samePath, startsWith } from "../../../crdt/index.ts";
import { isWellFormed, utf8 } from "../kernel/bytes.ts";
import { fnv1a } from "../kernel/hashing.ts";
import { type ActorId, makeActorId, nodeOfActor, startOfActor } from "../kernel/ids.ts";
import { isBeside, mergeJson } from "./json-merge.ts";
import { jsonOf, membersOf } from "./json-text.ts";
import type { OfflineWrite } from "./offline-timestamps.ts";
import { contentOf } from "./orderings.ts";

// Field-level provenance: finds out which fields a write changes, for json-merge.ts. This happens when the value is written, because only
// then the value before it is here.

/** At the bounds a value goes without a trace: it counts as changed whole then, and what follows begins anew. */
const PATHS_MAX = 256;
const CHARS_MAX = 8_192;
/** Runs and writes that a trace names. */
const STEPS_MAX = 256;

type Path = readonly string[];

type Step = Trace["before"][number];

/** A device whose write this node takes. */
interface Writer extends OfflineWrite {
  readonly dots: readonly Dot[];
  readonly vector: VersionVector;
  /** The first dot of the write. */
  readonly next: Dot;
}

interface Request {
  readonly seen: "blind" | { readonly dots?: readonly Dot[]; readonly vector?: VersionVector };
  readonly offline?: OfflineWrite;
}

/** Undefined unless the request is a device's. */
export function writerOf({ seen, offline }: Request, next: Dot): Writer | undefined {
  if (!offline || seen === "blind" || !seen.vector) return undefined;
  return { ...offline, dots: seen.dots ?? [], vector: seen.vector, next };
}

/** Returns the values that a write adds. A JSON object gets a trace if it replaces all values of its place, or if a device says what it
 *  has changed. Of other values, this node doesn't know what their writers changed. */
export function withTraces(
  row: Row,
  { adds, removes }: { adds: readonly Add[]; removes: readonly Dot[] },
  writer?: Writer,
): Add[] {
  const gone = new Set(removes.map(dotKey));
  return adds.map((add) => {
    const { path, content } = add;
    if (content.kind !== "register" || isRepeat(content)) return add;
    const before = [...row.cells.values()].filter((cell) => samePath(cell.path, path) && isRegister(cell));
    if (before.length === 0) return add;
    const isAlone = before.every(({ dot }) => gone.has(dotKey(dot)));
    const trace = isAlone ? traceOf(before, jsonOf(content)) : writer && traceBeside(before, path, writer);
    return trace ? { path, content: { ...content, trace } } : add;
  });
}

/** The trace of a write that repeats a removed value, and changes nothing itself. A value knows all earlier writes of its own run, which may
 *  have written the value's siblings. So the steps stand under runs that no node has. */
export function traceOfRepeat(cell: Cell): Trace {
  const steps = allSteps(cell).slice(isBeside(cell) ? 1 : 0);
  // A value without a trace knows nothing, not even of its own run.
  const own = contentOf(cell).trace ? "" : dotKey(cell.dot);
  const apart = steps.map(({ dot: { actor, seq }, paths }) => ({
    dot: { actor: makeActorId(nodeOfActor(actor), startOfActor(actor), fnv1a(utf8(actor + own))), seq },
    paths,
  }));
  return { own: [], before: stepsOf(apart, []) };
}

function isRepeat({ origin, trace }: RegisterContent): boolean {
  return origin !== undefined && trace?.own.length === 0;
}

function isRegister({ content }: Cell): boolean {
  return content.kind === "register";
}

function traceOf(before: readonly Cell[], next: string | null): Trace | null {
  const merged = mergeJson(before);
  if (merged === null || next === null) return null;
  const changed: Path[] = [...merged.contested];
  if (!findChanges([], merged.json, next, changed)) return null;
  const own = topmost(changed);
  return bounded(own, stepsOf(before.flatMap(allSteps), own));
}

/** The trace of a device's value that stands beside others. The value that the device saw may be gone, but those that replaced it name the
 *  writes that led to it.
 *
 *  A trace knows all earlier writes of each run that it names, and this node's run may have written the other values. So the device's
 *  changes stand under a run that only this device has, as if it were a node of its own. */
function traceBeside(cells: readonly Cell[], path: Path, writer: Writer): Trace | null {
  const assigned = writer.assigned.get(JSON.stringify(path));
  if (!assigned) return null;
  const { device, dots, vector, next } = writer;
  const runOfDevice = (actor: ActorId): ActorId => makeActorId(nodeOfActor(actor), startOfActor(actor), device);
  const named = new Set(dots.map(dotKey));
  const told = new Map(vector.entries().map(([run, last]) => [withoutRandom(run), last]));
  const wasTold = ({ actor, seq }: Dot): boolean => seq <= (told.get(withoutRandom(actor)) ?? 0);
  const isKnown = ({ dot, paths }: Step): boolean =>
    wasTold(dot) || dot.actor === runOfDevice(dot.actor) || (paths.length > 0 && named.has(dotKey(dot)));
  const stepsIn = (cell: Cell): readonly Step[] =>
    named.has(dotKey(cell.dot)) ? allSteps(cell).slice(isBeside(cell) ? 1 : 0) : allSteps(cell).filter(isKnown);
  // Until the device is told its own value, that hides all else. It may have begun anew after a delete, and then it knows nothing earlier.
  const own = cells.filter(({ dot }) => named.has(dotKey(dot)) && !vector.covers(dot));
  const known = assigned.changed ? (own.length > 0 ? own : cells).flatMap(stepsIn) : [];
  const changed = topmost([...((known.length > 0 && assigned.changed) || [[]])]);
  const steps = stepsOf(known, changed);
  const step = { dot: { actor: runOfDevice(next.actor), seq: next.seq }, paths: changed };
  return bounded([], stepsOf([...steps, step], []));
}

function withoutRandom(actor: ActorId): string {
  return actor.slice(0, actor.lastIndexOf("."));
}

function topmost(paths: Path[]): Path[] {
  return paths.sort(comparePaths).filter((path, i, all) => !isBelow(path, all.slice(0, i)));
}

function bounded(own: readonly Path[], steps: readonly Step[]): Trace | null {
  const paths = [...own, ...steps.flatMap((step) => step.paths)];
  const chars = paths.reduce((sum, path) => sum + path.join("").length, 0);
  const isSmall = paths.length <= PATHS_MAX && chars <= CHARS_MAX && steps.length <= STEPS_MAX;
  return isSmall && paths.every((path) => path.every(isWellFormed)) ? { own, before: steps } : null;
}

function isBelow(path: Path, others: readonly Path[]): boolean {
  return others.some((other) => startsWith(path, other));
}

/** False when there are too many. */
function findChanges(path: Path, before: string | undefined, after: string | undefined, found: Path[]): boolean {
  if (before === after) return true;
  const old = before === undefined ? null : membersOf(before);
  const now = after === undefined ? null : membersOf(after);
  if (old === null || now === null || path.length === MAX_DEPTH) return found.push(path) <= PATHS_MAX;
  for (const name of new Set([...old.keys(), ...now.keys()]))
    if (!findChanges([...path, name], old.get(name), now.get(name), found)) return false;
  return true;
}

/** A value's own write, and those that led to it. */
function allSteps({ dot, content }: Cell): Step[] {
  const trace = content.kind === "register" ? content.trace : undefined;
  return [{ dot, paths: trace?.own ?? [[]] }, ...(trace?.before ?? [])];
}

/** These steps, each once and in order, less what was changed now. */
function stepsOf(all: readonly Step[], own: readonly Path[]): Step[] {
  const steps = new Map<string, { readonly dot: Dot; readonly paths: Path[] }>();
  for (const step of all) {
    const known = steps.get(dotKey(step.dot)) ?? { dot: step.dot, paths: [] };
    steps.set(dotKey(step.dot), known);
    known.paths.push(
      ...step.paths.filter((path) => !isBelow(path, own) && !known.paths.some((p) => samePath(p, path))),
    );
  }
  const inOrder = [...steps.values()].sort((a, b) => compareDots(a.dot, b.dot));
  return inOrder
    .filter(({ dot, paths }, i) => paths.length > 0 || inOrder[i + 1]?.dot.actor !== dot.actor)
    .map(({ dot, paths }) => ({ dot, paths: paths.sort(comparePaths) }));
}
