import { expect, it } from "vitest";
import { loadCities } from "../../../src/cli/demo/cities.ts";
import { type Rng, seededRng } from "../../../src/kernel/rng.ts";
import { SimCluster } from "../cluster.ts";

// Three regions write to the same places while none knows of the others. What is in conflict afterwards follows from what each
// wrote last.

/** SIM_CONFLICT_EDITS=5000 SIM_CONFLICT_CUT_MS=60000 is the long run. */
const EDITS = Number(process.env.SIM_CONFLICT_EDITS ?? 600);
const CUT_MS = Number(process.env.SIM_CONFLICT_CUT_MS ?? 0);
const REGIONS = ["eu", "us", "ap"] as const;
const BUCKET = "cities";

const cities = loadCities();

/** A place has one type: registers and registers in maps can conflict, all else merges. */
const KINDS = ["register", "map", "counter", "set", "flag"] as const;
const keyOf = (i: number): string => `${KINDS[i % KINDS.length]}/${i}/${cities[i]?.name}`;
const PLACES = Math.max(60, EDITS / 10);

const cluster = new SimCluster({ seed: 27 });

async function post(node: string, path: string, body: string, type = "application/json"): Promise<unknown> {
  const response = await cluster.request(node, { method: "POST", path, headers: { "content-type": type }, body });
  const answer = await response.json();
  expect([response.status, answer]).toEqual([200, answer]);
  return answer;
}

/** What a region wrote last, by place and field. */
type Last = Map<string, string>;

/** An edit as a batch's item. Values are few, so that regions now and then say the same. */
function edit(rng: Rng, last: Last): object {
  const i = rng.below(PLACES);
  const key = keyOf(i);
  const value = rng.below(4);
  const of = { bucket: BUCKET, key };
  const ops = (op: object): object => ({ ...of, action: "ops", ops: [op] });
  switch (KINDS[i % KINDS.length]) {
    case "register":
      last.set(key, `${value}`);
      return { ...of, action: "put", value };
    case "map": {
      const field = ["mayor", "motto"][rng.below(2)] ?? "";
      last.set(`${key} ${field}`, `${value}`);
      return ops({ op: "update", field, ops: [{ op: "assign", value }] });
    }
    case "counter":
      return ops({ op: "increment", by: 1 + value });
    case "set":
      return ops({ op: value === 0 ? "remove" : "add", elements: [`tag ${rng.below(9)}`] });
    default:
      return ops({ op: value === 0 ? "disable" : "enable" });
  }
}

interface Conflict {
  readonly id: string;
  readonly key: string;
}

async function listAt(node: string): Promise<Conflict[]> {
  const found: Conflict[] = [];
  let cursor: string | undefined = "";
  while (cursor !== undefined) {
    const query: string = cursor === "" ? "" : `&cursor=${encodeURIComponent(cursor)}`;
    const path = `/v1/conflicts?bucket=${BUCKET}&limit=500${query}`;
    const page = (await cluster.getJson(node, path)) as { conflicts: Conflict[]; cursor?: string };
    found.push(...page.conflicts.map(({ id, key }) => ({ id, key })));
    cursor = page.cursor;
  }
  return found;
}

it("every node lists just the conflicts that follow from what was written, and settling them leaves none", () =>
  cluster.kernel.run(async () => {
    await cluster.startAll();
    const lines = Array.from({ length: PLACES }, (_, i) => {
      const { name = "", country = "" } = cities[i] ?? {};
      const kind = KINDS[i % KINDS.length];
      const value = { register: { name, country }, map: { name, country }, counter: 1, set: [country], flag: true }[
        kind ?? "flag"
      ];
      return JSON.stringify({ bucket: BUCKET, key: keyOf(i), type: kind, value });
    });
    await post("eu", "/v1/import", lines.join("\n"), "application/x-ndjson");
    await cluster.converged();

    for (const region of REGIONS) cluster.cutRegion(region);
    const wrote = await Promise.all(
      REGIONS.map(async (region, r) => {
        const [rng, last]: [Rng, Last] = [seededRng(27 + r), new Map()];
        for (let done = 0; done < EDITS / REGIONS.length; done += 50) {
          const items = Array.from({ length: 50 }, () => edit(rng, last));
          await post(region, "/v1/batch", JSON.stringify({ items }));
        }
        return last;
      }),
    );
    await cluster.kernel.sleep(CUT_MS);
    cluster.heal();
    await cluster.converged();

    const places = new Set(wrote.flatMap((last) => [...last.keys()]));
    const differ = [...places].filter((place) => new Set(wrote.flatMap((last) => last.get(place) ?? [])).size > 1);
    const expected = new Set(differ.map((place) => place.replace(/ (?:mayor|motto)$/, "")));
    expect(expected.size).toBeGreaterThan(PLACES / 10);
    const [first = [], ...others] = await Promise.all(REGIONS.map(listAt));
    expect(first.map(({ key }) => key).sort()).toEqual([...expected].sort());
    for (const other of others) expect(other).toEqual(first);

    let cursor: string | undefined = "";
    while (cursor !== undefined) {
      const query: string = cursor === "" ? "" : `&cursor=${encodeURIComponent(cursor)}`;
      const path = `/v1/conflicts/resolve?bucket=${BUCKET}&limit=500${query}`;
      const page = (await post("ap", path, '{"take":"shown","reason":"the latest"}')) as { left: []; cursor?: string };
      expect(page.left).toEqual([]);
      cursor = page.cursor;
    }
    await cluster.converged();
    for (const region of REGIONS) expect(await listAt(region)).toEqual([]);
  }));
