import { expect, it } from "vitest";
import { numbered } from "../../cluster/placement/records-kit.ts";
import { assign, field, increment, inScene, rowsAt, type Scene } from "./kit.ts";

// What ids and incarnations cost on the disk.

const FIELDS = numbered(20, "f");
const KINDS = [assign("value"), { op: "add", elements: ["a"] }, { op: "enable" }, increment(1)];
const OPS = FIELDS.map((name, at) => field(name, KINDS[at % KINDS.length] as object));
/** The number of values in each map. */
const MAPS = { "one-value": 1, "one-write": OPS.length, "many-writes": OPS.length, "by-device": OPS.length };

/** The bytes of each row without ids and incarnations, as written and after a move. Recorded at feature level 4. */
const WITHOUT_IDS = {
  put: [75, 106],
  replaced: [75, 106],
  expiring: [88, 169],
  "one-value": [81, 112],
  "one-write": [430, 700],
  "many-writes": [772, 1_042],
  "by-device": [772, 1_042],
} as const;

type Key = keyof typeof WITHOUT_IDS;

async function writeRecords(scene: Scene): Promise<void> {
  await scene.must("eu1", "PUT /v1/kv/b/put", { a: 1 });
  for (const a of [1, 2]) await scene.must("eu1", "PUT /v1/kv/b/replaced", { a });
  await scene.must("eu1", "PUT /v1/kv/b/expiring?ttl=1h", { a: 1 });
  await scene.write("eu1", "one-value", OPS.slice(0, 1));
  await scene.write("eu1", "one-write", OPS);
  for (const [at, op] of OPS.entries()) {
    await scene.write("eu1", "many-writes", [op]);
    // The largest ids take the most bytes.
    const edit = { id: Number.MAX_SAFE_INTEGER - at, n: at + 1, names: [[]] };
    const items = [{ action: "ops", bucket: "b", key: "by-device", ops: [op], edit }];
    await scene.must("eu1", "POST /v1/batch?atomic", { seen: "", edits: { device: "phone", marks: {} }, items });
  }
}

it("a PUT stores no more bytes, and a map grows by at most 10 bytes and 10 for each value, also after a move", () =>
  inScene(async (scene, c) => {
    const expectSizes = (column: 0 | 1, when: string): void => {
      const sizes = new Map(rowsAt(c, "eu1").map(({ key, body }) => [key, body.length]));
      const growthOf = (key: Key): number => Number(sizes.get(key)) - WITHOUT_IDS[key][column];
      for (const key of ["put", "replaced"] as const) expect.soft(growthOf(key), `${key} ${when}`).toBe(0);
      expect.soft(growthOf("expiring"), `expiring ${when}`).toBeLessThanOrEqual(0);
      for (const [key, values] of Object.entries(MAPS) as [Key, number][]) {
        expect.soft(growthOf(key), `${key} ${when}`).toBeGreaterThan(0);
        expect.soft(growthOf(key), `${key} ${when}`).toBeLessThanOrEqual(10 + 10 * values);
      }
    };
    await writeRecords(scene);
    expectSizes(0, "as written");
    await scene.move();
    await c.kernel.sleep(5_000);
    expectSizes(1, "after a move");
  }));
