// Loads the world of the executable model (test/model/README.md) twice: with its own rules, and with ours.

import { copyFileSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import type { ModelDot, ModelEntry, ModelRow, ModelVector } from "./model-adapter.ts";
import { partitionExports, readingExports } from "./model-adapter.ts";

export type ModelStep = readonly [kind: string, a: number, b: number, c: number];
export interface ModelOptions {
  readonly nodes: number;
  readonly owners: number;
  readonly keys: number;
}

/** What a node of the model's world shows, whichever rules it runs under. */
export interface ModelPart {
  readonly vector: ModelVector;
  readonly floor: ModelVector;
  readonly log: readonly ModelEntry[];
  readonly rows: ReadonlyMap<number, ModelRow>;
  readonly early: readonly ModelEntry[];
  readonly damaged: ReadonlyMap<number, ModelVector>;
  readonly digests: ReadonlyMap<number, string | number>;
}

export interface ModelWorld {
  readonly nodes: readonly { readonly name: string; readonly part: ModelPart; readonly ready: boolean }[];
  readonly oracle: { readonly violations: readonly { kind: string; text: string }[] };
  step(step: ModelStep): void;
  settle(): void;
}

export interface ModelSearch {
  readonly FAULTS: readonly string[];
  randomSteps(seed: number, faults: readonly string[]): ModelStep[];
  runSchedule(steps: readonly ModelStep[], options: ModelOptions): { violations: { kind: string; text: string }[] };
  readonly World: new (options: ModelOptions) => ModelWorld;
}

const MODEL = fileURLToPath(new URL("../model", import.meta.url));
const SLOT = "starling.rules-under-test";

/** The model's own world and oracle over our rules: its partition.mjs and reading.mjs are replaced by the adapter. */
export async function ourSearch(): Promise<ModelSearch> {
  const shim = (exports: object, slot: string): string => {
    Reflect.set(globalThis, slot, exports);
    return `export const { ${Object.keys(exports).join(", ")} } = globalThis[${JSON.stringify(slot)}];\n`;
  };
  const folder = mkdtempSync(join(tmpdir(), "starling-model-"));
  try {
    for (const file of ["vectors.mjs", "world.mjs", "oracle.mjs"]) copyFileSync(join(MODEL, file), join(folder, file));
    writeFileSync(join(folder, "partition.mjs"), `export * from "./vectors.mjs";\n${shim(partitionExports, SLOT)}`);
    writeFileSync(join(folder, "reading.mjs"), shim(readingExports, `${SLOT}.reading`));
    return await searchIn(folder);
  } finally {
    rmSync(folder, { recursive: true });
  }
}

/** The model with its own rules. */
export function theirSearch(): Promise<ModelSearch> {
  return searchIn(MODEL);
}

function searchIn(folder: string): Promise<ModelSearch> {
  return import(/* @vite-ignore */ pathToFileURL(join(folder, "world.mjs")).href);
}

/** The size of the i-th schedule: 3 to 5 nodes, 3 to 5 owners, and 1 to 3 keys. */
export function sizeOf(i: number): ModelOptions {
  const nodes = 3 + (i % 3);
  return { nodes, owners: Math.min(nodes, [3, 3, 4, 5][i % 4] ?? 3), keys: 1 + ((i >> 2) % 3) };
}

/** All that must be equal under both rules, node by node; digests by which nodes with an undamaged leaf agree. (The
 *  model's digests add up per dot, ours per row: beside a row that vanished, ours tell more.) */
export function pictureOf(world: ModelWorld): string {
  const sorted = <T>(items: Iterable<T>): string => [...items].map(String).sort().join(" ");
  const vector = (v: ModelVector): string =>
    sorted([...v].filter(([, seq]) => seq > 0).map(([a, seq]) => `${a}:${seq}`));
  const names = (entries: readonly ModelEntry[]): string =>
    entries.map((e) => `${e.actor}.${e.first}-${e.last}`).join(" ");
  const row = ([key, { live, stubs }]: [number, ModelRow]): string =>
    `k${key} {${sorted([...live].map(([dot, value]: [ModelDot, string]) => `${dot}=${value}`))}} stubs {${sorted(stubs)}}`;
  const nodes = world.nodes.map(
    ({ name, part, ready }) =>
      `${name}${ready ? " ready" : ""} at {${vector(part.vector)}} floor {${vector(part.floor)}} log ${names(part.log)}` +
      ` early ${[...new Set(names(part.early).split(" "))].sort().join(" ")} damaged ${sorted([...part.damaged].map(([leaf, at]) => `${leaf}@${vector(at)}`))}` +
      ` rows ${[...part.rows].map(row).sort().join(", ")}`,
  );
  const digest = (part: ModelPart, leaf: number): unknown =>
    part.damaged.has(leaf) ? part : (part.digests.get(leaf) ?? 0);
  const equal = world.nodes.flatMap((a) =>
    world.nodes.map((b) => [0, 1].map((leaf) => digest(a.part, leaf) === digest(b.part, leaf))),
  );
  return `${nodes.join("\n")}\nequal digests ${equal.join(" ")}`;
}
