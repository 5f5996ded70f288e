import { describe, expect, test } from "vitest";
import { CALLS, METRICS } from "../../../src/runtime/config/aliases.ts";
import { type Json, makeNode, type Node } from "./harness.ts";

async function ask(node: Node, method: string, path: string): Promise<{ status: number; body: Json }> {
  const response = await node.call(method.toUpperCase(), path);
  return { status: response.status, body: await response.json() };
}

describe("calls under the names of other systems", () => {
  test.each(Object.entries(CALLS))("%s does what ours does, or says what to use", async (name, it) => {
    const node = makeNode();
    const [method = "", path = ""] = name.split(" ");
    const needsNode = "as" in it && it.as.includes("{id}") && !path.includes("{id}");
    const asked = `${path.replace("{id}", "us-1")}${needsNode ? "?node=us-1" : ""}`;
    const { status, body } = await ask(node, method, asked);
    if ("instead" in it) expect([status, body.detail]).toEqual([404, it.instead]);
    else {
      const [ownMethod = "", ownPath = ""] = it.as.split(" ");
      const own = await ask(makeNode(), ownMethod, ownPath.replace("{id}", "us-1"));
      expect([status, body.type, Object.keys(body)]).toEqual([own.status, own.body.type, Object.keys(own.body)]);
    }
  });

  test("maintenance needs the node's name, for a balancer could choose any", async () => {
    const node = makeNode();
    expect(await node.json("POST", "/cluster/maintenance/enable")).toMatchObject({ type: "bad-node-id", status: 400 });
    expect(await node.json("POST", "/cluster/maintenance/enable?node=us-1")).toMatchObject({ state: "maintenance" });
    const { nodes } = await node.json("GET", "/cluster/maintenance/status");
    expect(nodes.map(({ memberState }: { memberState: string }) => memberState)).toEqual(["active", "maintenance"]);
    expect(await node.json("POST", "/cluster/maintenance/disable?node=us-1")).toMatchObject({ state: "active" });
  });

  test.each([
    ["POST", "/cluster/join", { node_id: "n2", address: "10.0.0.2:7000" }, /starling join/],
    ["POST", "/cluster/leave", { node_id: "n2" }, /"cluster": "birds"/],
    ["DELETE", "/cluster/leave/us-1", undefined, /\?cluster=birds/],
    ["DELETE", "/cluster/nodes/us-1", undefined, /\?cluster=birds/],
  ])("%s %s with a body of other systems says what it takes here", async (method, path, body, hint) => {
    const problem = await makeNode().json(method, path, body);
    expect(problem.status).toBe(400);
    expect(problem.detail).toMatch(hint);
  });

  test("/openapi.json lists them apart, and /metrics says what metrics of other systems are here", async () => {
    const { paths } = await makeNode().json("GET", "/openapi.json");
    for (const name of Object.keys(CALLS)) {
      const [method = "", path = ""] = name.split(" ");
      expect([name, paths[path][method].tags]).toEqual([name, ["names of other systems"]]);
    }
    const text = await (await makeNode().call("GET", "/metrics")).text();
    for (const [name, here] of Object.entries(METRICS)) expect(text).toContain(`\n# ${name}: ${here}\n`);
  });
});
