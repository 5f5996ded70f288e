import { rmSync } from "node:fs";
import { join } from "node:path";
import type { ShardPlan } from "../../cluster/backup/restore/bucket-locations.ts";
import type { BackupRestorer, Past, Scope } from "../../cluster/backup/restore/restorer.ts";
import { present } from "../../kernel/assert.ts";
import { compareBytes, utf8 } from "../../kernel/bytes.ts";
import { EncryptedLines } from "../framework/temporary.ts";

/** Rebuilds the records of a bucket at a point in time. Shards are rebuilt one by one, and each leaves only a file with its records.
 *  @param dir an empty directory. The caller removes it */
export async function pastOf(
  restoring: BackupRestorer,
  plans: readonly ShardPlan[],
  scope: Scope,
  dir: string,
): Promise<Past> {
  const dataDir = join(dir, "data");
  const [only, ...others] = plans;
  if (only && others.length === 0) return restoring.past(only, scope, dataDir);
  const pasts: Past[] = [];
  for (const plan of plans) {
    const past = await restoring.past(plan, scope, dataDir);
    const file = new EncryptedLines(join(dir, plan.shard.name));
    try {
      for await (const line of past.lines()) file.add(line);
    } finally {
      await past.stop();
    }
    rmSync(dataDir, { recursive: true });
    // Replace its functions, whose closures would keep the stopped node in memory.
    pasts.push({ ...past, lines: () => file.lines(), stop: async () => {} });
  }
  return {
    ...present(pasts[0], "each bucket lives in some replica"),
    suspects: [...new Set(pasts.flatMap(({ suspects }) => suspects))].sort(),
    bucketLine: pasts.find(({ bucketLine }) => bucketLine !== null)?.bucketLine ?? null,
    objects: pasts.flatMap(({ objects }) => objects),
    isKnown: pasts.some(({ isKnown }) => isKnown),
    lines: () => merged(pasts.map((past) => past.lines())),
  };
}

/** Merges exports whose lines are sorted by key. Merging in halves keeps the number of comparisons low for hundreds of shards. */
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
