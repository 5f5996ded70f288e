import { createReadStream, createWriteStream, rmSync } from "node:fs";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import type { Past, Restoring, Scope } from "../backup/restoring/restoring.ts";
import type { ShardPlan } from "../backup/restoring/survey.ts";
import { compareBytes, utf8 } from "../kernel/bytes.ts";

/** The records of a bucket as they were. Shards are made one after another, and each leaves only a file with its records.
 *  @param dir an empty directory. The caller removes it */
export async function pastOf(
  restoring: Restoring,
  plans: readonly ShardPlan[],
  scope: Scope,
  dir: string,
): Promise<Past> {
  const dataDir = join(dir, "data");
  const [only, ...others] = plans;
  if (only && others.length === 0) return restoring.past(only, scope, dataDir);
  const suspects = new Set<string>();
  const fileOf = ({ shard }: ShardPlan): string => join(dir, shard.name);
  for (const plan of plans) {
    const past = await restoring.past(plan, scope, dataDir);
    try {
      await pipeline(ended(past.lines()), createWriteStream(fileOf(plan)));
    } finally {
      await past.stop();
    }
    rmSync(dataDir, { recursive: true });
    for (const node of past.suspects) suspects.add(node);
  }
  const lines = (): AsyncGenerator<string> => merged(plans.map((plan) => linesIn(fileOf(plan))));
  return { suspects: [...suspects].sort(), objects: [], lines, stop: async () => {} };
}

async function* ended(lines: AsyncIterable<string>): AsyncGenerator<string> {
  for await (const line of lines) yield `${line}\n`;
}

async function* linesIn(file: string): AsyncGenerator<string> {
  let rest = "";
  for await (const part of createReadStream(file, "utf8")) {
    const lines = (rest + part).split("\n");
    rest = lines.pop() ?? "";
    yield* lines;
  }
}

/** Joins exports whose lines are in the order of their keys. Halves keep the comparisons few for hundreds of shards. */
async function* merged(all: readonly AsyncGenerator<string>[]): AsyncGenerator<string> {
  for await (const { text } of keyed(all)) yield text;
}

interface Keyed {
  readonly text: string;
  readonly key: Uint8Array;
}

async function* keyed(all: readonly AsyncGenerator<string>[]): AsyncGenerator<Keyed, undefined> {
  if (all.length <= 1) {
    for await (const text of all[0] ?? []) yield { text, key: utf8((JSON.parse(text) as { key: string }).key) };
    return;
  }
  const half = all.length >> 1;
  const [left, right] = [keyed(all.slice(0, half)), keyed(all.slice(half))];
  let [a, b] = [(await left.next()).value, (await right.next()).value];
  while (a || b)
    if (a && (!b || compareBytes(a.key, b.key) < 0)) {
      yield a;
      a = (await left.next()).value;
    } else if (b) {
      yield b;
      b = (await right.next()).value;
    }
}
