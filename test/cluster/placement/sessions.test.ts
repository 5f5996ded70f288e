import { describe, expect, it, vi } from "vitest";
import { VersionVector } from "../../../crdt/index.ts";
import { RESPONSE_SESSIONS_MAX, sessionList } from "../../../src/db/consistency/session.ts";
import { SHORT_CHARS } from "../../../src/db/router/long-sessions.ts";
import { MAX_TOKEN_CHARS } from "../../../src/db/tokens/signer.ts";
import type { PartitionSeen } from "../../../src/replica/api.ts";
import { put, ReplicaCluster } from "../../replica/cluster.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { runningAt } from "../../sim/homes.ts";
import { withRealLayout } from "../../sim/real-layout.ts";
import { clientAt, holdersOfKey, numbered, OUTSIDE, puts, type Reply, shardOf, withHome } from "./records-kit.ts";

withRealLayout();

const SHARDS = 64;

/** A client that sends each answer's session with its next request, and fails if an answer has none. */
class Session {
  token: string | null = null;
  longest = 0;
  readonly #c: SimCluster;

  constructor(c: SimCluster) {
    this.#c = c;
  }

  async ask(node: string, request: string, body?: unknown): Promise<Reply> {
    const reply = await clientAt(this.#c, node)(request, body, this.token ? { "starling-session": this.token } : {});
    if (reply.status >= 500) return reply;
    expect([request, reply.headers.get("starling-session-omitted")]).toEqual([request, null]);
    this.token = reply.headers.get("starling-session");
    this.longest = Math.max(this.longest, this.token?.length ?? 0);
    return reply;
  }
}

describe("a session that wanders over 64 shards", () => {
  it("stays short while all holders are well, and keeps its own writes while they are cut off from each other", () =>
    withHome(1, { shards: SHARDS }, async (c) => {
      const keys = [...new Map(numbered(1_200).map((key) => [shardOf(c, key).number, key])).values()];
      expect(keys.length).toBe(SHARDS);
      const asked = vi.spyOn(runningAt(c, OUTSIDE).placement.shardRpc, "call");
      const questions = (): number => asked.mock.calls.filter(([, { kind }]) => kind === "settled").length;

      const session = new Session(c);
      for (const key of keys) {
        if (session.longest <= SHORT_CHARS) expect(questions()).toBe(0);
        await session.ask(OUTSIDE, `PUT /v1/kv/homed/${key}`, 1);
      }
      expect(questions()).toBeLessThan(1.5 * SHARDS);
      for (const [i, key] of keys.entries())
        await session.ask(c.names[i % 3] ?? "", `GET /v1/kv/homed/${key}?r=session`);
      expect(session.longest).toBeLessThanOrEqual(MAX_TOKEN_CHARS);

      // More partitions than a list of tokens can name: the answer waits until the writes have spread.
      await session.ask("eu1", "POST /v1/batch?timeoutMs=0", { items: puts("homed", numbered(500, "many")) });

      c.kernel.cut("eu1", "eu2");
      for (const key of keys) await session.ask("eu1", `PUT /v1/kv/homed/${key}?w=node`, 2);
      await session.ask(OUTSIDE, "PUT /v1/kv/loose/k", 1);
      expect(session.token?.split(", ").length).toBeGreaterThan(1);
      expect(session.longest).toBeLessThanOrEqual(RESPONSE_SESSIONS_MAX * (MAX_TOKEN_CHARS + 2));
      const readAll = async (timeoutMs: number): Promise<Set<unknown>> => {
        const seen = new Set<unknown>();
        for (const key of keys) {
          const { json } = await session.ask("eu2", `GET /v1/kv/homed/${key}?r=session&timeoutMs=${timeoutMs}`);
          seen.add(json.type ?? json);
        }
        return seen;
      };
      expect(await readAll(0)).toEqual(new Set(["session-not-met"]));
      c.heal();
      expect(await readAll(20_000)).toEqual(new Set([2]));
    }));
});

it("a session that goes round the holders of 16 shards makes nobody ask what is settled", () =>
  withHome(1, { shards: 16 }, async (c) => {
    const holders = holdersOfKey(c, "k");
    const asked = holders.map((node) => vi.spyOn(runningAt(c, node).placement.shardRpc, "call"));
    const session = new Session(c);
    for (const [i, key] of numbered(200).entries())
      await session.ask(holders[i % holders.length] ?? "", `PUT /v1/kv/homed/${key}`, 1);
    expect(asked.flatMap(({ mock }) => mock.calls.filter(([, { kind }]) => kind === "settled"))).toEqual([]);
    expect(session.longest).toBeLessThanOrEqual(SHORT_CHARS);
  }));

it("a write stays in a session while the asked owner lacks it, whatever the other owners have", async () => {
  const cluster = new ReplicaCluster(1, ["eu"]);
  await cluster.kernel.run(async () => {
    await cluster.startAll();
    const { partition, vector } = await cluster.at("eu").write(put("k", "here"));
    const ahead = [{ partition, vector: new VersionVector(vector.entries().map(([actor, seq]) => [actor, seq + 1])) }];
    expect(cluster.at("eu").notEverywhere(ahead)).toEqual(ahead);
  });
});

it("a list of tokens covers each partition once, and is left out if it needs more than four", () => {
  const sessions = {
    issue: (seen: readonly PartitionSeen[]) =>
      seen.length > 3 ? null : seen.map(({ partition }) => partition).join("-"),
  };
  const seen = Array.from({ length: 13 }, (_, partition) => ({ partition, vector: new VersionVector() }));
  expect(sessionList(sessions, seen.slice(0, 11))).toBe("0-1-2, 3-4-5, 6-7-8, 9-10");
  expect(sessionList(sessions, seen)).toBeNull();
});
