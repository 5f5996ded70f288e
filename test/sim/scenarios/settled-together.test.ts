import { expect, it } from "vitest";
import { SimCluster } from "../cluster.ts";

const json = { "content-type": "application/json" };
const BUCKET = "shop";
const EACH = 12;

interface Conflict {
  readonly id: string;
  readonly key: string;
  readonly openedAt: string;
  readonly places: readonly { readonly siblings: readonly { readonly type: string; readonly value: unknown }[] }[];
}

interface Bulk {
  readonly settled: readonly { readonly id: string; readonly key: string }[];
  readonly left: readonly { readonly why: string }[];
  readonly cursor?: string;
}

type Item = Record<string, unknown>;
const ops = (...list: unknown[]): Item => ({ action: "ops", ops: list });
const text = (value: unknown): Item => ({ action: "put", value });

/** What `us` writes to the keys of each type; `eu` writes a text to all of them. */
const OTHER: Readonly<Record<string, (i: number) => Item>> = {
  register: (i) => text(`us ${i}`),
  counter: (i) => ops({ op: "increment", by: i + 1 }),
  flag: () => ops({ op: "enable" }),
  set: (i) => ops({ op: "add", elements: ["x", `y${i}`] }),
  map: (i) => ops({ op: "update", field: "f", ops: [{ op: "assign", value: i }] }),
};
const KEYS = Object.keys(OTHER).flatMap((type) =>
  Array.from({ length: EACH }, (_, i) => ({ type, i, key: `${type}-${i}` })),
);

async function post(cluster: SimCluster, node: string, path: string, data: unknown): Promise<unknown> {
  const response = await cluster.request(node, { method: "POST", path, headers: json, body: JSON.stringify(data) });
  const answer: unknown = JSON.parse(await response.text());
  if (response.status !== 200) throw new Error(`POST ${path} at ${node}: ${JSON.stringify(answer)}`);
  return answer;
}

async function write(cluster: SimCluster, node: string, itemOf: (key: (typeof KEYS)[number]) => Item): Promise<void> {
  const items = KEYS.map((key) => ({ bucket: BUCKET, key: key.key, ...itemOf(key) }));
  await post(cluster, node, "/v1/batch", { items });
}

async function conflictsAt(cluster: SimCluster, node: string): Promise<readonly Conflict[]> {
  const listed = await cluster.getJson(node, `/v1/conflicts?bucket=${BUCKET}&limit=1000`);
  return (listed as { conflicts: Conflict[] }).conflicts;
}

const valuesOf = ({ places }: Conflict): string[] =>
  places.flatMap(({ siblings }) => siblings.map(({ type, value }) => JSON.stringify([type, value]))).sort();

/** Settles all, page by page. */
async function settleAll(cluster: SimCluster, node: string): Promise<Bulk["settled"]> {
  const settled: Bulk["settled"][number][] = [];
  for (let cursor: string | undefined = ""; cursor !== undefined;) {
    const path = `/v1/conflicts/resolve?bucket=${BUCKET}&limit=25${cursor === "" ? "" : `&cursor=${cursor}`}`;
    const page = (await post(cluster, node, path, { take: { region: "eu" }, reason: "eu leads" })) as Bulk;
    expect(page.left).toEqual([]);
    settled.push(...page.settled);
    cursor = page.cursor;
  }
  return settled;
}

it("conflicts of all types are settled together on every node, no late value is lost, and undo brings all of them back", async () => {
  const cluster = new SimCluster({ seed: 91 });
  await cluster.kernel.run(async () => {
    await cluster.startAll();
    cluster.cutRegion("eu");
    await write(cluster, "eu", () => text("eu"));
    await write(cluster, "us", ({ type, i }) => OTHER[type]?.(i) ?? {});
    cluster.heal();
    await cluster.converged();
    const open = await conflictsAt(cluster, "ap");
    expect(open).toHaveLength(KEYS.length);

    // ap writes beside them while eu settles what it sees.
    cluster.cutRegion("ap");
    await write(cluster, "ap", ({ i }) => text(`late ${i}`));
    const settled = await settleAll(cluster, "eu");
    expect(settled.map(({ key }) => key).sort()).toEqual(KEYS.map(({ key }) => key).sort());
    expect(await conflictsAt(cluster, "eu")).toEqual([]);
    cluster.heal();
    await cluster.converged();
    const again = await conflictsAt(cluster, "us");
    expect(again.map(valuesOf)).toEqual(
      again.map(({ key }) => [`["register","eu"]`, `["register","late ${key.split("-")[1]}"]`].sort()),
    );
    expect(again).toHaveLength(KEYS.length);
    await settleAll(cluster, "ap");
    await cluster.converged();

    for (const name of cluster.names) {
      expect(await conflictsAt(cluster, name)).toEqual([]);
      // What went is in each node's journal.
      for (const { id } of open)
        expect(await cluster.getJson(name, `/v1/conflicts/${id}/settled`)).toMatchObject({ kept: true });
    }

    for (const [i, { id }] of open.entries())
      await post(cluster, cluster.names[i % 3] ?? "eu", `/v1/conflicts/${id}/undo`, { reason: "not so fast" });
    await cluster.converged();
    const back = new Map((await conflictsAt(cluster, "eu")).map((one) => [one.key, one]));
    for (const before of open) {
      const now = back.get(before.key);
      expect(now && valuesOf(now)).toEqual(expect.arrayContaining(valuesOf(before)));
    }
    for (const name of cluster.names) expect(await conflictsAt(cluster, name)).toEqual([...back.values()]);
  });
});

interface Status {
  readonly converged: boolean;
  readonly sameData: { readonly answer: boolean | null; readonly since?: string; readonly asOf?: string };
}

it("a node never says that a region has the same data which it can't hear: within 5 s of a cut, or of the end of a process", async () => {
  const cluster = new SimCluster({ seed: 92 });
  await cluster.kernel.run(async () => {
    await cluster.startAll();
    await cluster.converged();
    const status = async (): Promise<Status> => (await cluster.getJson("eu", "/cluster/status")) as Status;
    await cluster.kernel.sleep(10_000);
    expect(await status()).toMatchObject({ converged: true, sameData: { answer: true } });
    for (const [trouble, end] of [
      [() => cluster.cutRegion("ap"), () => cluster.heal()],
      [() => cluster.crash("ap"), () => cluster.start("ap")],
    ] as const) {
      trouble();
      await cluster.kernel.sleep(5_000);
      const { converged, sameData } = await status();
      expect([converged, sameData.answer, typeof sameData.since]).toEqual([false, null, "string"]);
      end();
      await cluster.kernel.sleep(20_000);
      expect((await status()).converged).toBe(true);
    }
  });
});
