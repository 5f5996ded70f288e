import { type Content, type Dot, dotKey, type Entry } from "../../../crdt/index.ts";
import { parseActorId } from "../../../src/kernel/ids.ts";
import type { Written } from "./disk-state.ts";

// Writes of one record for the tests of checkers, with only the members that these checkers read.

export const STAMP = { hlc: { ms: 1, counter: 0 }, author: "", reason: "", suspect: false };
export const KEY = { bucket: "b", key: "k" };

export function dotOf(node: string, run: number, seq: number): Dot {
  return { actor: parseActorId(`${node}@o8uixyn${run}.8fba100a`), seq };
}

interface Parts {
  readonly content?: Content;
  /** The writes that its node had, and those of them whose values it removes. */
  readonly here?: readonly Written[];
  readonly removes?: readonly Written[];
  readonly entry?: Partial<Entry>;
}

export function written(dot: Dot, { content, here = [], removes = [], entry }: Parts): Written {
  const parts: Partial<Written> = {
    key: KEY,
    entry: { actor: dot.actor, first: dot.seq, ...entry } as Entry,
    cells: new Map(content ? [[dotKey(dot), { dot, path: [], content, stamp: STAMP }]] : []),
    removes: new Set(removes.flatMap(({ cells }) => [...cells.keys()])),
    here: new Set([...here, ...removes]),
  };
  return parts as Written;
}
