import { expect } from "vitest";
import { decodeRow, isTombstone, type Row, type TombstoneCell } from "../../../crdt/index.ts";
import { present } from "../../../src/kernel/assert.ts";
import { isMarkKey } from "../../../src/kernel/device-mark-keys.ts";
import type { MemoryRow } from "../../../src/storage/memory/image.ts";
import type { Json } from "../../api/http/harness.ts";
import { inCluster, startOne } from "../../cluster/control-plane/clusters.ts";
import { clientAt, type Reply } from "../../cluster/placement/records-kit.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { founded, nodesIn, setHome } from "../../sim/homes.ts";
import { moved } from "../../sim/moves.ts";
import { get } from "../../sim/scenarios/kit.ts";

// Three whole nodes in virtual time, each in its own region, and the records of their bucket `b`.

export const REGIONS = { eu: 1, us: 1, ap: 1 };
const HOME = { buckets: [], regions: REGIONS, shards: 1 };

export const field = (name: string, ...ops: object[]): object => ({ op: "update", field: name, ops });
export const increment = (by: number): object => ({ op: "increment", by });
export const assign = (value: unknown): object => ({ op: "assign", value });
export const removeField = (name: string): object => ({ op: "removeField", field: name });

type Headers = Readonly<Record<string, string>>;

export class Scene {
  readonly c: SimCluster;

  constructor(c: SimCluster) {
    this.c = c;
  }

  /** A request that must succeed. */
  async must(node: string, request: string, body?: unknown, headers?: Headers): Promise<Reply> {
    const reply = await clientAt(this.c, node)(request, body, headers);
    expect(reply.status, `${request}: ${reply.text}`).toBeLessThan(300);
    return reply;
  }

  write(node: string, key: string, ops: readonly object[], headers?: Headers): Promise<Reply> {
    return this.must(node, `POST /v1/ops/b/${key}`, { ops }, headers);
  }

  delete(node: string, key: string, headers?: Headers): Promise<Reply> {
    return this.must(node, `DELETE /v1/kv/b/${key}`, undefined, headers);
  }

  /** The header with which a write says that it has seen the record as this node shows it now. */
  async context(node: string, key: string): Promise<Headers> {
    const { headers } = await this.must(node, `GET /v1/kv/b/${key}`);
    return { "starling-context": present(headers.get("starling-context"), "the context fits") };
  }

  /** Lets writes reach the nodes that are reachable. */
  replicate(): Promise<void> {
    return this.c.kernel.sleep(1_000);
  }

  /** Ends the partition, and waits until the tombstones that may go are gone. */
  async heal(): Promise<void> {
    this.c.heal();
    await this.c.kernel.sleep(20_000);
  }

  async restart(node: string): Promise<void> {
    await this.c.stop(node);
    await startOne(this.c, node);
    await this.c.kernel.sleep(5_000);
  }

  /** Moves the bucket to a home with the same three owners. */
  async move(): Promise<void> {
    await setHome(this.c, "all", HOME);
    await moved(this.c, "eu1", "all");
  }

  /** Expects this value, or 404, at all nodes. */
  async shows(key: string, value: unknown): Promise<void> {
    for (const node of this.c.names) expect([node, await get(this.c, node, key)]).toEqual([node, value]);
  }

  row(node: string, key: string): Row {
    const stored = rowsAt(this.c, node).find((row) => row.key === key);
    return decodeRow(present(stored, `${node} has a row for ${key}`).body);
  }

  tombstones(node: string, key: string): TombstoneCell[] {
    const rows = rowsAt(this.c, node).filter((row) => row.key === key);
    return rows.flatMap(({ body }) => [...decodeRow(body).cells.values()].filter(isTombstone));
  }
}

/** The rows of a bucket on a node's disk, in all its shards, without the marks of devices. */
export function rowsAt(c: SimCluster, node: string, bucket = "b"): MemoryRow[] {
  const { data, shards = new Map<string, typeof data>() } = c.wholeImage(node);
  return [data, ...shards.values()]
    .flatMap(({ rows }) => [...rows.values()])
    .filter((row) => row.bucket === bucket && !isMarkKey(row.key));
}

export function inScene(run: (scene: Scene, c: SimCluster) => Promise<void>): Promise<void> {
  const whole = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await run(new Scene(c), c);
    expect(c.names.flatMap((node) => c.member(node).failure ?? [])).toEqual([]);
  };
  return inCluster(1, whole, { nodes: nodesIn(REGIONS) });
}

/** The events that a change feed sends in its first second. */
export async function feedOf(c: SimCluster, node: string, query: string): Promise<Json[]> {
  const headers = { accept: "application/x-ndjson" };
  const response = await c.request(node, { method: "GET", path: `/v1/changes?${query}`, headers });
  expect(response.status).toBe(200);
  const reader = present(response.body, "it is a stream").getReader();
  const over = c.kernel.sleep(1_000).then(() => null);
  const chunks: Uint8Array[] = [];
  for (;;) {
    const next = await Promise.race([reader.read(), over]);
    if (!next || next.done) break;
    chunks.push(next.value);
  }
  await reader.cancel();
  const lines = Buffer.concat(chunks).toString().split("\n").slice(0, -1);
  return lines.filter((line) => line !== "").map((line) => JSON.parse(line));
}
