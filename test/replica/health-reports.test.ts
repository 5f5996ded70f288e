import { expect, it } from "vitest";
import type { Replica } from "../../src/replica/replica.ts";
import { FRESH_PEERS_MAX, HealthReports } from "../../src/replica/status/health-reports.ts";
import type { HealthReport } from "../../src/replica/types/status.ts";
import type { Env } from "../../src/runtime/env/env.ts";
import { RpcHandlers } from "../../src/runtime/transport/rpc.ts";
import { makeTestEnv } from "../api/http/test-env.ts";

const HEARTBEAT_MS = 1_000;
const WELL: HealthReport = { ready: true, checks: [], disk: "ample", behindEntries: 0 };

/** A node that counts the reports which it makes. */
function nodeWith(peers: number) {
  const { env, advance } = makeTestEnv();
  const rpc = new RpcHandlers<object>();
  const node = { made: 0, isReady: true, advance, ask: () => rpc.dispatch("condition", WELL, { node: "other" }) };
  const replica = {
    peerListener: { heartbeatMs: HEARTBEAT_MS, rpc },
    owners: { others: Array(peers) },
    readiness: { check: () => ({ ready: node.isReady }) },
    subscribe: () => {},
  };
  new HealthReports(env as Env, replica as unknown as Replica, () => {
    node.made += 1;
    return { ...WELL, ready: node.isReady };
  });
  return node;
}

it("a node with few peers makes a report for each question", async () => {
  const node = nodeWith(FRESH_PEERS_MAX);
  for (let i = 0; i < 3; i++) await node.ask();
  expect(node.made).toBe(3);
});

it("a node with many peers makes one report in a heartbeat, and another one when its readiness changes", async () => {
  const node = nodeWith(FRESH_PEERS_MAX + 1);
  for (let i = 0; i < 3; i++) await node.ask();
  expect(node.made).toBe(1);
  node.advance(HEARTBEAT_MS);
  await node.ask();
  expect(node.made).toBe(2);
  node.isReady = false;
  expect(await node.ask()).toMatchObject({ ready: false });
});
