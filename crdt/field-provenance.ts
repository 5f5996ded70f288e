import { InputError } from "../src/kernel/assert.ts";
import { compareText, type Reader, type Writer } from "../src/kernel/bytes.ts";
import { parseActorId } from "../src/kernel/ids.ts";
import type { Dot } from "./dot.ts";
import { compareDots } from "./dot.ts";
import { readPath, writePath } from "./path.ts";

// Field-level provenance of JSON values, and its encoding.

/** Says which write changed which fields of a JSON object. With a trace, concurrent values can be merged field by
 *  field, even if the log was truncated. Only the results of merge patches have a trace, and registers in buckets with
 *  such a policy. */
export interface Trace {
  /** What this value changed in the value that it replaced: the paths of members, including removed ones. Sorted. */
  readonly own: readonly (readonly string[])[];
  /** The values that led to this one, sorted by dot. Each has the paths that it changed and that no later value
   *  changed; an empty path is the whole value. The last value of each run is here even if no path is left of it. So
   *  these dots are a version vector of what this value knows. */
  readonly before: readonly TraceStep[];
}

export interface TraceStep {
  readonly dot: Dot;
  readonly paths: readonly (readonly string[])[];
}

export function writeTrace(out: Writer, { own, before }: Trace): void {
  writePaths(out, own);
  out.uint(before.length);
  for (const { dot, paths } of before) {
    out.text(dot.actor).uint(dot.seq);
    writePaths(out, paths);
  }
}

export function readTrace(input: Reader): Trace {
  const own = readPaths(input);
  const before: TraceStep[] = [];
  for (let left = input.count(3); left > 0; left--) {
    const step = { dot: { actor: parseActorId(input.text()), seq: input.uint() }, paths: readPaths(input) };
    const last = before.at(-1);
    if (step.dot.seq < 1 || (last && compareDots(last.dot, step.dot) >= 0))
      throw new InputError("bad-encoding", "the steps of a trace are not in order");
    before.push(step);
  }
  return { own, before };
}

function writePaths(out: Writer, paths: readonly (readonly string[])[]): void {
  out.uint(paths.length);
  for (const path of paths) writePath(out, path);
}

function readPaths(input: Reader): string[][] {
  const paths: string[][] = [];
  for (let left = input.count(1); left > 0; left--) {
    const path = readPath(input);
    const last = paths.at(-1);
    if (last && comparePaths(last, path) >= 0)
      throw new InputError("bad-encoding", "the paths of a trace are not in order");
    paths.push(path);
  }
  return paths;
}

/** Sorts each path before the paths below it. */
export function comparePaths(a: readonly string[], b: readonly string[]): number {
  const shared = Math.min(a.length, b.length);
  for (let i = 0; i < shared; i++) {
    const difference = compareText(a[i] as string, b[i] as string);
    if (difference !== 0) return difference;
  }
  return a.length - b.length;
}
