import { describe, expect, it } from "vitest";
import { type Entry, encodeEntry } from "../../../crdt/index.ts";
import { partitionOfKey } from "../../../src/db/local-shard.ts";
import { MAX_TOKEN_CHARS } from "../../../src/db/tokens/signer.ts";
import { makeActorId, parseNodeId } from "../../../src/kernel/ids.ts";
import { sha256 } from "../../../src/runtime/env/real/env.ts";
import { SimCluster } from "../cluster.ts";
import { founded } from "../homes.ts";
import { withRealLayout } from "../real-layout.ts";
import { del, Follower, get, json, put, shownAt } from "./kit.ts";

withRealLayout();

// Three nodes with the vectors of 45 writers. The other writers' entries are handed to each node as a peer would push them.

const WRITERS = Array.from({ length: 45 }, (_, i) =>
  makeActorId(parseNodeId(`johannesburg-${i}`), 1_800_000_000_000, 0x9e3779b1 * (i + 1)),
);

class Others {
  readonly #c: SimCluster;
  readonly #seqs = new Map<string, number>();
  #keys = 0;

  constructor(c: SimCluster) {
    this.#c = c;
  }

  #partitionOf(bucket: string, key: string): number {
    const local = { env: { sha256 }, config: this.#c.config("eu"), replica: this.#c.replica("eu") };
    return partitionOfKey(local as never, { bucket, key });
  }

  entry(writer: number, bucket: string, key: string): Uint8Array {
    const actor = WRITERS[writer] as Entry["actor"];
    const id = `${actor} ${this.#partitionOf(bucket, key)}`;
    const first = (this.#seqs.get(id) ?? 0) + 1;
    this.#seqs.set(id, first);
    const content = { kind: "register", contentType: "application/json", bytes: Buffer.from(`${writer}`) } as const;
    const stamp = {
      hlc: { ms: this.#c.member("eu").node?.clock.wallMs() ?? 0, counter: 0 },
      author: "a",
      suspect: false,
    };
    stamp.hlc.ms = Math.floor(stamp.hlc.ms);
    return encodeEntry({ actor, first, bucket, key, adds: [{ path: [], content }], removes: [], stamp } as Entry);
  }

  /** Each writer writes once in each partition. */
  everywhere(): Uint8Array[][] {
    return WRITERS.map((_, writer) => {
      const keys = new Map<number, string>();
      while (keys.size < 64) keys.set(this.#partitionOf("fill", `f${++this.#keys}`), `f${this.#keys}`);
      return [...keys.values()].map((key) => this.entry(writer, "fill", key));
    });
  }

  /** @param streams each writer's entries, in its order */
  async push(node: string, streams: readonly Uint8Array[][]): Promise<void> {
    for (const entries of streams) await this.#c.replica(node).receive(entries);
  }
}

function withWriters(run: (c: SimCluster, others: Others) => Promise<void>): Promise<void> {
  // Rounds would fetch the entries partition by partition, and not in their writers' order.
  const c = new SimCluster({
    seed: 1,
    config: (base) => ({ ...base, replication: { ...base.replication, syncIntervalMs: 3_600_000 } }),
  });
  return c.kernel.run(async () => {
    await founded(c);
    await c.kernel.sleep(2_000);
    await run(c, new Others(c));
  });
}

async function fill(others: Others, nodes = ["eu", "us"]): Promise<void> {
  const streams = others.everywhere();
  for (const [i, node] of nodes.entries()) await others.push(node, i % 2 === 0 ? streams : streams.toReversed());
}

describe("a reader of changes, with 45 writers", () => {
  it("gets a short token, and goes on without a snapshot at a node that got the entries in another order", () =>
    withWriters(async (c, others) => {
      await fill(others);
      for (const key of ["kept", "gone"]) await put(c, "eu", key, 1, "?w=all");
      const reader = new Follower();
      await reader.follow(c, "eu", 500);
      expect(reader.token?.length).toBeLessThanOrEqual(2_500);
      const later = [3, 7].map((writer) => [others.entry(writer, "b", `of-${writer}`)]);
      await others.push("us", later);
      await others.push("us", others.everywhere().slice(0, 5));
      await del(c, "us", "gone");
      await reader.follow(c, "us", 5_000);
      expect(reader.told.toSorted()).toEqual(["deleted gone undefined", "record of-3 3", "record of-7 7"]);
      expect(reader.records).toEqual(await shownAt(c, "us"));
    }));

  it("waits a moment for entries that its token covers, and gets a snapshot if they don't come, or if as many others come", () =>
    withWriters(async (c, others) => {
      await fill(others, c.names);
      const early = [[others.entry(0, "b", "early")]];
      await others.push("eu", early);
      const [waiting, other] = [new Follower(), new Follower()];
      for (const reader of [waiting, other]) await reader.follow(c, "eu", 500);
      void c.kernel.sleep(400).then(() => others.push("us", early));
      await waiting.follow(c, "us", 500);
      await other.follow(c, "ap", 500);
      expect([waiting.told, other.told]).toEqual([[], ["snapshot  undefined"]]);

      await others.push("eu", [[others.entry(0, "b", "one")]]);
      await others.push("us", [[others.entry(0, "b", "two")]]);
      const reader = new Follower();
      await reader.follow(c, "eu", 500);
      await reader.follow(c, "us", 500);
      expect(reader.told).toEqual(["snapshot  undefined", "record early 0", "record two 0"]);
    }));

  it("replaces at another node what its token covers, and nothing later", () =>
    withWriters(async (c, others) => {
      await fill(others);
      for (const key of ["seen", "changed"]) await put(c, "eu", key, "old", "?w=all");
      const reader = new Follower();
      await reader.follow(c, "eu", 500);
      await put(c, "us", "changed", "new");
      const items = ["seen", "changed"].map((key) => ({ action: "delete", bucket: "b", key }));
      const body = JSON.stringify({ items, seen: reader.token });
      expect((await c.request("us", { method: "POST", path: "/v1/batch?atomic", headers: json, body })).status).toBe(
        200,
      );
      expect([await get(c, "us", "seen"), await get(c, "us", "changed")]).toEqual([404, "new"]);
    }));
});

describe("a session, with 45 writers and a member that is down", () => {
  const sessionOf = async (answer: ReturnType<typeof put>): Promise<Record<string, string>> => {
    const token = (await answer).headers.get("starling-session") ?? "";
    expect([token.length > 0, token.length <= MAX_TOKEN_CHARS]).toEqual([true, true]);
    return { "starling-session": token };
  };
  const read = (c: SimCluster, node: string, headers: Record<string, string>) =>
    c.request(node, { method: "GET", path: "/v1/kv/b/k?r=session", headers });

  it("gets a token, which holds at a node that has not yet heard of its runs", () =>
    withWriters(async (c, others) => {
      c.crash("ap");
      const streams = others.everywhere();
      await others.push("eu", streams);
      const session = await sessionOf(put(c, "eu", "k", "mine"));
      // The node passes on what it can't resolve.
      const passed = await sessionOf(put(c, "us", "k", "again", "", session));
      expect((await read(c, "us", passed)).status).toBe(504);
      await others.push("us", streams.slice(1));
      expect((await read(c, "us", passed)).status).toBe(504);
      const reading = read(c, "us", passed);
      await c.kernel.sleep(300);
      await others.push("us", streams.slice(0, 1));
      expect(await (await reading).text()).toBe('"again"');
      await sessionOf(reading);
    }));
});
