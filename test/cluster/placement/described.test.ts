import { expect, it } from "vitest";
import { jsonOf } from "../../../src/api/http/openapi.ts";
import { DECLARED } from "../../api/http/declared-routes.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { founded, nodesIn, sendJson, setHome } from "../../sim/homes.ts";
import { put } from "../../sim/scenarios/kit.ts";
import { inCluster } from "../control-plane/clusters.ts";
import { CALLS_ABOUT_HOMES } from "./described-calls.ts";

async function askAll(c: SimCluster): Promise<void> {
  await founded(c);
  await setHome(c, "eu", { buckets: ["b"], regions: { eu: 1 }, shards: 2 });
  for (let round = 0; round < 20; round++) {
    await put(c, "us1", "k", round);
    await c.kernel.sleep(500);
  }
  for (const [route, path, body] of CALLS_ABOUT_HOMES) {
    const method = route.slice(0, route.indexOf(" ")).toUpperCase();
    const response = await (body ? sendJson(c, "eu1", method, path, body) : c.request("eu1", { method, path }));
    const answer = await response.json();
    // A member that the type doesn't name is left out by the type.
    const typed = jsonOf(DECLARED[route], response.status)?.safeParse(answer);
    expect([route, response.ok, typed?.error, typed?.data]).toEqual([route, true, undefined, answer]);
  }
}

it("answers about homes are as their types say, with nothing that the types don't name", () =>
  inCluster(1, askAll, { nodes: nodesIn({ eu: 2, us: 1 }) }));
