import { afterAll, beforeAll, expect, test } from "vitest";
import { connect, type StarlingError } from "../../src/client/index.ts";
import { json, RealCluster } from "./cluster.ts";
import { must } from "./homes-kit.ts";

const NODES = ["eu", "us", "ap"];
const RACES = 200;
const AT_ONCE = 10;

let cluster: RealCluster;

beforeAll(async () => {
  cluster = await RealCluster.make(NODES);
  await cluster.startAll();
});
afterAll(() => cluster.stopAll());

test("each race of three clients at three nodes has exactly one winner, whose value all nodes show", async () => {
  const declare = async () =>
    (await fetch(`${cluster.node("eu").url}/v1/buckets/app`, json("PUT", { unique: ["name/"] }))).status;
  await expect.poll(declare).toBe(200);
  for (const name of NODES)
    await expect.poll(() => must(fetch(`${cluster.node(name).url}/v1/buckets/app`))).toContain("name/");
  const clients = NODES.map((name) => ({ name, app: connect({ nodes: [cluster.node(name).url] }).bucket("app") }));
  const race = async (key: string): Promise<void> => {
    const outcomes = await Promise.all(
      clients.map(({ name, app }) =>
        app
          .at(key)
          .set(name, { onlyIf: "absent" })
          .then(
            () => "won",
            (error: StarlingError) => error.slug,
          ),
      ),
    );
    expect(outcomes.toSorted()).toEqual(["key-taken", "key-taken", "won"]);
    for (const { app } of clients) expect(await app.at(key).get()).toBe(NODES[outcomes.indexOf("won")]);
  };
  for (let first = 0; first < RACES; first += AT_ONCE)
    await Promise.all(Array.from({ length: AT_ONCE }, (_, at) => race(`name/${first + at}`)));
});
