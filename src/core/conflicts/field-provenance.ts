import type { Add, Cell, Dot, Row, Trace, VersionVector } from "../../../crdt/index.ts";
import { compareDots, comparePaths, dotKey, idOf, MAX_DEPTH, samePath, startsWith } from "../../../crdt/index.ts";
import { isWellFormed, utf8 } from "../../kernel/bytes.ts";
import { fnv1a } from "../../kernel/hashing.ts";
import { type ActorId, makeActorId, nodeOfActor, startOfActor } from "../../kernel/ids.ts";
import { hasAllStepsInTrace, mergeJson } from "./json-merge.ts";
import { jsonOf, membersOf } from "./json-text.ts";
import type { OfflineWrite, Replaced } from "./offline-timestamps.ts";
import { contentOf } from "./orderings.ts";

// Field-level provenance: records which fields a write changes, for json-merge.ts. This "trace" is computed at write time, because only
// then is the previous value available.

/** A value that exceeds these limits gets no trace. It counts as completely changed, and the next write starts a new trace. */
export const PATHS_MAX = 256;
const CHARS_MAX = 8_192;
/** The maximum number of runs and writes in a trace. */
const STEPS_MAX = 256;

type Path = readonly string[];

type Step = Trace["before"][number];

/** An offline device whose write this node applies. */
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

/** Returns undefined unless the request comes from an offline device.
 *  @param removes the values that the write replaces */
export function writerOf({ seen, offline }: Request, next: Dot, removes: readonly Dot[]): Writer | undefined {
  if (offline?.vector) return { ...offline, dots: removes, vector: offline.vector, next };
  if (!offline || seen === "blind" || !seen.vector) return undefined;
  return { ...offline, dots: seen.dots ?? [], vector: seen.vector, next };
}

/** Returns the values that a write adds. A JSON object gets a trace if it replaces all values at its path, or if a device reports what it
 *  changed. For other values, this node doesn't know what the writer changed.
 *  @param isMerged says at which paths the policy needs traces */
export function withTraces(
  row: Row,
  { adds, removes }: { adds: readonly Add[]; removes: readonly Dot[] },
  writer?: Writer,
  isMerged: (path: Path) => boolean = () => true,
): Add[] {
  const removed = new Set(removes.map(dotKey));
  return adds.map((add) => {
    const { path, content } = add;
    if (content.kind !== "register" || content.isPatch || !isMerged(path) || hasAllStepsInTrace(content)) return add;
    const before = registersAt(row, path);
    const replaced = writer?.replaced?.filter((value) => samePath(value.path, path)) ?? [];
    if (before.length + replaced.length === 0) return add;
    const sawTheseValues =
      before.every(({ dot }) => removed.has(dotKey(dot))) &&
      replaced.every(({ id }) => before.some((cell) => idOf(cell) === id));
    const trace = sawTheseValues
      ? traceOf(before, jsonOf(content))
      : writer && traceOfDevice(before, path, writer, replaced);
    return trace ? { path, content: { ...content, trace } } : add;
  });
}

/** Returns the values that a merge patch adds. Those at the paths `patched` get a trace, and are marked as patches, if they
 *  replace all values at their path. Otherwise the trace would claim that the writer has seen a value that it hasn't. */
export function withPatchTraces(
  row: Row,
  { adds, removes }: { adds: readonly Add[]; removes: readonly Dot[] },
  patched: readonly Path[],
): Add[] {
  const removed = new Set(removes.map(dotKey));
  const places = new Set(patched.map((path) => JSON.stringify(path)));
  return adds.map((add) => {
    const { path, content } = add;
    if (content.kind !== "register" || !places.has(JSON.stringify(path))) return add;
    const before = registersAt(row, path);
    const trace = before.every(({ dot }) => removed.has(dotKey(dot))) && traceOf(before, jsonOf(content), true);
    return trace ? { path, content: { ...content, trace, isPatch: true } } : add;
  });
}

/** The writes that a writer knows if it has seen this value. */
export function provenanceOf(cell: Cell): Step[] {
  return stepsOf(allSteps(cell).slice(hasAllStepsInTrace(cell.content) ? 1 : 0), []);
}

/** The trace of a write that restores a removed value and changes nothing itself. A value is assumed to have seen all earlier writes of
 *  its own run, and that run may have written the value's siblings. So the steps are recorded under synthetic runs that no node has. */
export function traceOfRepeat(cell: Cell): Trace {
  const steps = allSteps(cell).slice(hasAllStepsInTrace(cell.content) ? 1 : 0);
  // A value without a trace is assumed to have seen nothing, not even its own run.
  const own = contentOf(cell).trace ? "" : dotKey(cell.dot);
  const syntheticSteps = steps.map(({ dot: { actor, seq }, paths }) => ({
    dot: { actor: makeActorId(nodeOfActor(actor), startOfActor(actor), fnv1a(utf8(actor + own))), seq },
    paths,
  }));
  return { own: [], before: stepsOf(syntheticSteps, []) };
}

function registersAt(row: Row, path: Path): Cell[] {
  return [...row.cells.values()].filter((cell) => cell.content.kind === "register" && samePath(cell.path, path));
}

function traceOf(before: readonly Cell[], next: string | null, isPatch = false): Trace | null {
  const merged = before.length > 0 ? mergeJson(before) : { json: undefined, contested: [] };
  if (merged === null || next === null) return null;
  const changed: Path[] = [...merged.contested];
  if (!findChanges([], merged.json, next, { changed, isPatch })) return null;
  const own = topmost(changed);
  return bounded(own, stepsOf(before.flatMap(allSteps), own));
}

/** The trace of a device's value, if this node has other values than the device saw. `replaced` says which writes led to the values that
 *  the device saw. If the device received them below feature level 6, it is empty, and only the device's token can pick these writes from
 *  the traces of the values here.
 *
 *  A trace implies all earlier writes of each run that it lists, and this node's run may have written the siblings. So the device's changes
 *  are recorded under a synthetic run, as if the device were a node. */
function traceOfDevice(
  cells: readonly Cell[],
  path: Path,
  writer: Writer,
  replaced: readonly Replaced[],
): Trace | null {
  const assigned = writer.assigned.get(JSON.stringify(path));
  if (!assigned) return null;
  const { device, dots, vector, next } = writer;
  const runOfDevice = (actor: ActorId): ActorId => makeActorId(nodeOfActor(actor), startOfActor(actor), device);
  const named = new Set(dots.map(dotKey));
  const wasReceived = ({ actor, seq }: Dot): boolean => seq <= seqIgnoringRandom(vector, actor);
  const isKnown = ({ dot, paths }: Step): boolean =>
    wasReceived(dot) || dot.actor === runOfDevice(dot.actor) || (paths.length > 0 && named.has(dotKey(dot)));
  const stepsIn = (cell: Cell): readonly Step[] =>
    named.has(dotKey(cell.dot)) ? provenanceOf(cell) : allSteps(cell).filter(isKnown);
  const hasReceived = (cell: Cell): boolean => vector.covers(cell.dot) || replaced.some(({ id }) => id === idOf(cell));
  // Until the device receives its own value back, that value hides all others from it. The device may have recreated the record after a
  // delete, and then it has seen nothing earlier.
  const own = cells.filter((cell) => named.has(dotKey(cell.dot)) && !hasReceived(cell));
  const seen =
    own.length > 0 ? own.flatMap(stepsIn) : [...cells.flatMap(stepsIn), ...replaced.flatMap(({ steps }) => steps)];
  const known = assigned.changed ? seen : [];
  const changed = topmost([...((known.length > 0 && assigned.changed) || [[]])]);
  const steps = stepsOf(known, changed);
  const step = { dot: { actor: runOfDevice(next.actor), seq: next.seq }, paths: changed };
  return bounded([], stepsOf([...steps, step], []));
}

/** The seq of the run that has this actor's node and start. A synthetic run has other random bytes. */
function seqIgnoringRandom(vector: VersionVector, actor: ActorId): number {
  const { settled, recent } = vector.parts;
  const [name, startMs, { index }] = [withoutRandom(actor), startOfActor(actor), settled];
  const numbers = index.runsOf(nodeOfActor(actor)).filter((number) => index.startAt(number) === startMs);
  const runs = [...recent.keys(), ...numbers.map((number) => index.actorAt(number))];
  return Math.max(0, ...runs.filter((run) => withoutRandom(run) === name).map((run) => vector.seq(run)));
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

interface Changes {
  readonly changed: Path[];
  /** A patch that creates an object changes only the members that it names. */
  readonly isPatch: boolean;
}

/** What an object is compared with if a patch has created it. An empty object gets a change of a member without a name, so
 *  that it wins against the object's absence, but against no member that another patch has added. */
function membersBeforeCreation(now: ReadonlyMap<string, string>): ReadonlyMap<string, string> {
  return new Map(now.size === 0 ? [["", "null"]] : []);
}

/** Appends the changed paths to `changes`. Returns false if there are too many. */
function findChanges(path: Path, before: string | undefined, after: string | undefined, changes: Changes): boolean {
  if (before === after) return true;
  const now = after === undefined ? null : membersOf(after);
  const stored = before === undefined ? null : membersOf(before);
  const old = stored ?? (changes.isPatch && now ? membersBeforeCreation(now) : null);
  if (old === null || now === null || path.length === MAX_DEPTH) return changes.changed.push(path) <= PATHS_MAX;
  for (const name of new Set([...old.keys(), ...now.keys()]))
    if (!findChanges([...path, name], old.get(name), now.get(name), changes)) return false;
  return true;
}

/** A value's own write, and those that led to it. */
function allSteps({ dot, content }: Cell): Step[] {
  const trace = content.kind === "register" ? content.trace : undefined;
  return [{ dot, paths: trace?.own ?? [[]] }, ...(trace?.before ?? [])];
}

/** Deduplicates and sorts the steps, and drops the paths that the new write (`own`) has changed. */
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
