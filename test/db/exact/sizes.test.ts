import { expect, it } from "vitest";
import { numbered } from "../../cluster/placement/records-kit.ts";
import { assign, field, increment, inScene, rowsAt, type Scene, stayAtLevelFour } from "./kit.ts";

// What ids and incarnations cost on the disk, against the same writes at feature level 4.

const FIELDS = numbered(20, "f");
const KINDS = [assign("value"), { op: "add", elements: ["a"] }, { op: "enable" }, increment(1)];
const OPS = FIELDS.map((name, at) => field(name, KINDS[at % KINDS.length] as object));
/** The number of values in each map. */
const MAPS = { "one-value": 1, "one-write": OPS.length, "many-writes": OPS.length, "by-device": OPS.length };

type Sizes = Record<string, number>;

async function written(scene: Scene, hasIds: boolean): Promise<void> {
  await scene.must("eu1", "PUT /v1/kv/b/put", { a: 1 });
  for (const a of [1, 2]) await scene.must("eu1", "PUT /v1/kv/b/replaced", { a });
  await scene.must("eu1", "PUT /v1/kv/b/expiring?ttl=1h", { a: 1 });
  await scene.write("eu1", "one-value", OPS.slice(0, 1));
  await scene.write("eu1", "one-write", OPS);
  for (const [at, op] of OPS.entries()) {
    await scene.write("eu1", "many-writes", [op]);
    // The largest ids take the most bytes.
    const edit = { id: Number.MAX_SAFE_INTEGER - at, n: at + 1, names: [[]] };
    const items = [{ action: "ops", bucket: "b", key: "by-device", ops: [op], ...(hasIds && { edit }) }];
    const terms = hasIds && { seen: "", edits: { device: "phone", marks: {} } };
    await scene.must("eu1", "POST /v1/batch?atomic", { ...terms, items });
  }
}

async function measured(hasIds: boolean): Promise<{ puts: Uint8Array[]; sizes: Sizes[] }> {
  const [puts, sizes]: [Uint8Array[], Sizes[]] = [[], []];
  await inScene(async (scene, c) => {
    const measure = (): number =>
      sizes.push(Object.fromEntries(rowsAt(c, "eu1").map(({ key, body }) => [key, body.length])));
    await written(scene, hasIds);
    puts.push(...rowsAt(c, "eu1").flatMap(({ key, body }) => (key in MAPS || key === "expiring" ? [] : [body])));
    measure();
    await scene.move();
    await c.kernel.sleep(5_000);
    measure();
  });
  return { puts, sizes };
}

it("a PUT stores the same bytes, and a map grows by at most 10 bytes and 10 for each value, also after a move", async () => {
  const end = stayAtLevelFour();
  const before = await measured(false);
  end();
  const after = await measured(true);
  expect(before.puts).toHaveLength(2);
  expect(after.puts).toEqual(before.puts);
  for (const [at, when] of ["as written", "after a move"].entries()) {
    const growthOf = (key: string): number => Number(after.sizes[at]?.[key]) - Number(before.sizes[at]?.[key]);
    for (const key of ["put", "replaced"]) expect.soft(growthOf(key), `${key} ${when}`).toBe(0);
    expect.soft(growthOf("expiring"), `expiring ${when}`).toBeLessThanOrEqual(0);
    for (const [key, values] of Object.entries(MAPS)) {
      expect.soft(growthOf(key), `${key} ${when}`).toBeGreaterThan(0);
      expect.soft(growthOf(key), `${key} ${when}`).toBeLessThanOrEqual(10 + 10 * values);
    }
  }
});
