import { InputError } from "../src/kernel/assert.ts";
import type { Reader, Writer } from "../src/kernel/bytes.ts";

// Paths into nested maps. A map has no state of its own: it is the paths of its cells.

export const MAX_DEPTH = 16;

export function writePath(out: Writer, path: readonly string[]): void {
  out.uint(path.length);
  for (const field of path) out.text(field);
}

export function readPath(input: Reader): string[] {
  const length = input.count(1);
  if (length > MAX_DEPTH) throw new InputError("bad-encoding", `maps nest at most ${MAX_DEPTH} deep`);
  const path = new Array<string>(length);
  for (let i = 0; i < length; i++) path[i] = input.text();
  return path;
}

export function samePath(a: readonly string[], b: readonly string[]): boolean {
  return a.length === b.length && startsWith(a, b);
}

export function startsWith(path: readonly string[], prefix: readonly string[]): boolean {
  return sharesFields(path, prefix, prefix.length);
}

/** True if `path` has at least `depth` fields, and they equal the first `depth` fields of `other`. */
export function sharesFields(path: readonly string[], other: readonly string[], depth: number): boolean {
  if (path.length < depth) return false;
  for (let i = 0; i < depth; i++) if (path[i] !== other[i]) return false;
  return true;
}
