import { InputError } from "../src/kernel/assert.ts";
import { Reader, Writer } from "../src/kernel/bytes.ts";
import type { DocumentContent } from "./content.ts";
import { readContent, writeContent } from "./content.ts";
import type { Dot, DotKey } from "./dot.ts";
import { compareDots, dotKey, readDots, writeDots } from "./dot.ts";
import type { Entry } from "./entry.ts";
import type { Stamp } from "./hlc.ts";
import { readStamp, writeStamp } from "./hlc.ts";

// The stored edits of documents, which form a dependency graph, and the compaction of its chains.

/** The bytes of an edit, stored apart from its document's row. The value of a dot is its part and the values of all
 *  dots that it extends. So a part stays while a live dot leads to it, even if the next edit removed the part's own
 *  dot. */
export interface Part {
  readonly dot: Dot;
  readonly engine: DocumentContent["engine"];
  /** The bytes of this edit, or of all edits that were folded into this part. */
  readonly update: Uint8Array;
  readonly extends: readonly Dot[];
  /** The stamp of the part's last edit. */
  readonly stamp: Stamp;
  /** When the part's first edit was written. `edits` is the number of edits in the part. */
  readonly sinceMs: number;
  readonly edits: number;
}

/** The parts that an entry adds; none if it edits no document. */
export function partsOf(entry: Entry): Part[] {
  const { actor, first, removes, stamp } = entry;
  return entry.adds.flatMap(({ content }, i) => {
    if (content.kind !== "document") return [];
    const { engine, update } = content;
    const dot = { actor, seq: first + i };
    return [{ dot, engine, update, extends: removes, stamp, sinceMs: stamp.hlc.ms, edits: 1 }];
  });
}

const VERSION = 1;

/** Encodes everything but the dot, because the part is stored under its dot. */
export function encodePart({ engine, update, extends: below, stamp, sinceMs, edits }: Part): Uint8Array {
  const out = new Writer();
  out.u8(VERSION).uint(sinceMs).uint(edits);
  writeStamp(out, stamp);
  writeDots(out, below);
  writeContent(out, { kind: "document", engine, update });
  return out.finish();
}

export function decodePart(dot: Dot, bytes: Uint8Array): Part {
  const input = new Reader(bytes);
  if (input.u8() !== VERSION) throw new InputError("bad-encoding", "unknown version of a document's part");
  const sinceMs = input.uint();
  const edits = input.uint();
  const stamp = readStamp(input);
  const below = readDots(input);
  const content = readContent(input);
  input.end();
  if (content.kind !== "document") throw new InputError("bad-encoding", "a part holds edits of a document");
  return { dot, engine: content.engine, update: content.update, extends: below, stamp, sinceMs, edits };
}

export interface Value {
  /** Each part comes after all parts that it extends. The order is the same on all nodes that have the same parts. */
  readonly parts: readonly Part[];
  /** Dots whose parts are not here. */
  readonly missing: readonly Dot[];
}

/** A computation over thousands of parts. It yields regularly, so that other work can run. */
export type Steps<T> = Generator<void, T>;

/** The number of parts between two yields, which take a few ms. */
const STEP = 500;

/** Runs all steps without pausing. */
function finish<T>(steps: Steps<T>): T {
  let step = steps.next();
  while (!step.done) step = steps.next();
  return step.value;
}

/** The value of some dots: their parts, the parts that these extend, and so on. */
export function documentValue(dots: readonly Dot[], parts: ReadonlyMap<DotKey, Part>): Value {
  return finish(valueInSteps(dots, parts));
}

export function* valueInSteps(dots: readonly Dot[], parts: ReadonlyMap<DotKey, Part>): Steps<Value> {
  const ordered = new Set<Part>();
  const missing = new Map<DotKey, Dot>();
  const seen = new Set<DotKey>();
  // An explicit stack: hours of typing make a chain that is too long for recursion.
  const stack: (Dot | Part)[] = [...dots].sort(compareDots).reverse();
  for (let next = stack.pop(); next; next = stack.pop()) {
    if ("dot" in next) {
      ordered.add(next);
      continue;
    }
    const key = dotKey(next);
    if (seen.has(key)) continue;
    seen.add(key);
    if (seen.size % STEP === 0) yield;
    const part = parts.get(key);
    if (!part) {
      missing.set(key, next);
      continue;
    }
    stack.push(part);
    for (let i = part.extends.length - 1; i >= 0; i--) stack.push(part.extends[i] as Dot);
  }
  return { parts: [...ordered], missing: [...missing.values()] };
}

/** Finds chains of parts that may be folded into one part. In a chain, each part is extended only by the next one.
 *  Folding is safe only if nobody will extend any but the last part: a later edit would bring in changes that its
 *  author had not seen.
 *  @param parts each after all parts that it extends (documentValue)
 *  @param together may two neighbours in a chain, the older one first, become one part? */
export function* chainsOf(parts: readonly Part[], together: (older: Part, newer: Part) => boolean): Steps<Part[][]> {
  const above = new Map<DotKey, number>();
  for (const [i, part] of parts.entries()) {
    if (i % STEP === 0) yield;
    for (const dot of part.extends) above.set(dotKey(dot), (above.get(dotKey(dot)) ?? 0) + 1);
  }
  const chains = new Map<DotKey, Part[]>();
  for (const [i, part] of parts.entries()) {
    if (i % STEP === 0) yield;
    const [below] = part.extends;
    const chain = part.extends.length === 1 && below ? chains.get(dotKey(below)) : undefined;
    const last = chain?.at(-1);
    if (chain && last && above.get(dotKey(last.dot)) === 1 && last.engine === part.engine && together(last, part)) {
      chains.delete(dotKey(last.dot));
      chain.push(part);
      chains.set(dotKey(part.dot), chain);
    } else chains.set(dotKey(part.dot), [part]);
  }
  return [...chains.values()].filter((chain) => chain.length > 1);
}

/** Makes the one part that replaces a chain. */
export function foldChain(chain: readonly Part[], update: Uint8Array): Part {
  const [first] = chain;
  const last = chain.at(-1);
  if (!first || !last) throw new InputError("bad-chain", "nothing to fold");
  const edits = chain.reduce((sum, part) => sum + part.edits, 0);
  return { ...last, update, extends: first.extends, sinceMs: first.sinceMs, edits };
}
