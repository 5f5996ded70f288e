import { expect } from "vitest";
import type { SimCluster } from "../../sim/cluster.ts";
import { nodesIn } from "../../sim/homes.ts";
import { askAt, type Reply, type Sent } from "../gateway/ports.ts";

// A client of Consul's port in simulated clusters.

export const CONSUL = { "consul.bind": "HOST:8500" };
export const ONE = { nodes: [{ name: "eu", region: "eu" }] };
export const THREE = { nodes: nodesIn({ eu: 3 }) };

export const ask = (c: SimCluster, node: string, request: string, sent?: Sent): Promise<Reply> =>
  askAt(c, node, 8500, request, sent);

export function register(c: SimCluster, node: string, id: string, more: object = {}, headers = {}): Promise<Reply> {
  const body = JSON.stringify({ Name: id.split("-")[0], ID: id, Address: "10.9.0.1", Port: 80, ...more });
  return ask(c, node, "PUT /v1/agent/service/register", { body, headers });
}

export const withTtl = (TTL: string, more: object = {}): object => ({ Check: { TTL, Status: "passing", ...more } });
export const idsIn = ({ text }: Reply): string[] =>
  (JSON.parse(text) as { Service: { ID: string } }[]).map(({ Service }) => Service.ID);

export async function passing(c: SimCluster, node: string, name = "web", more = ""): Promise<string[]> {
  const reply = await ask(c, node, `GET /v1/health/service/${name}?passing${more}`);
  expect(reply.status, reply.text).toBe(200);
  return idsIn(reply).sort();
}

export async function keysAt(c: SimCluster, node: string): Promise<string[]> {
  return (await c.replica(node).scan({ bucket: "services", prefix: "", limit: 100, maxBytes: 1e6 })).rows.map(
    ({ key }) => key,
  );
}
