import { describe, expect, it } from "vitest";
import { Chunker } from "../../../src/db/objects/chunker.ts";
import { BodyLease } from "../../../src/db/objects/object-bodies.ts";
import type { RoutedChunks } from "../../../src/db/objects/routed-chunks.ts";
import { Transfer, Transfers } from "../../../src/db/objects/transfers.ts";
import { problemOf } from "../../../src/db/problems.ts";
import { present } from "../../../src/kernel/assert.ts";
import { ChunkTraffic } from "../../../src/replica/chunks/traffic.ts";
import { MemoryAccount } from "../../../src/runtime/env/memory-account.ts";
import { type Body, CHUNK_BYTES } from "../../../src/storage/blobs/manifest.ts";
import { Client, content, S3 } from "../../api/s3/client.ts";
import { SimKernel } from "../../sim/env.ts";
import { withFiles } from "./kit.ts";

const RECORD = { bucket: "b", key: "k" };
const CHUNK = new Uint8Array(CHUNK_BYTES);
const NAME = "0".repeat(64);
const times = <T>(length: number, item: () => T): T[] => Array.from({ length }, item);
const outcomeOf = (work: Promise<unknown>): Promise<string> =>
  work.then(
    () => "done",
    (error) => (problemOf(error)?.problem.status === 503 ? error.slug : `no 503: ${error}`),
  );

/** A node with an account of 12 MiB, whose disk takes a second for each chunk. */
class SmallNode {
  readonly kernel = new SimKernel({ seed: 1 });
  readonly account = new MemoryAccount({ accountBytes: 12 * CHUNK_BYTES, reserveBytes: 0 });
  readonly #env = {
    ...this.kernel.makeEnv({ name: "eu", region: "eu" }).env,
    account: this.account,
    isBusy: () => false,
  };
  readonly #transfers = new Transfers(this.#env);
  #chunksAtDisk = 0;
  mostChunksAtDisk = 0;

  async disk<T>(result: T): Promise<T> {
    this.mostChunksAtDisk = Math.max(this.mostChunksAtDisk, ++this.#chunksAtDisk);
    await this.kernel.sleep(1_000);
    this.#chunksAtDisk -= 1;
    return result;
  }

  get #chunks(): RoutedChunks {
    const chunks = { put: () => this.disk(NAME), get: () => this.disk(CHUNK), pin: async () => {}, release() {} };
    return chunks as unknown as RoutedChunks;
  }

  lease(): BodyLease {
    return new BodyLease(this.#env, RECORD, () => this.#chunks, new Transfer(this.#transfers));
  }

  body(chunks: number): Promise<Body> {
    const pieces = times(chunks, () => ({ name: NAME, size: CHUNK_BYTES }));
    return new Chunker(this.#env, this.#chunks).of(pieces, undefined);
  }

  async upload(
    sourceFor: (lease: BodyLease) => AsyncIterable<Uint8Array> | Promise<AsyncIterable<Uint8Array>>,
  ): Promise<Body> {
    const lease = this.lease();
    try {
      return await lease.write(await sourceFor(lease), { mayInline: false });
    } finally {
      lease.release();
    }
  }

  run(story: () => Promise<void>): Promise<void> {
    return this.kernel.run(async () => {
      await story();
      await this.kernel.sleep(2_000);
      expect(this.account.freeBytes("uploads")).toBe(this.account.bytesMax);
    });
  }
}

async function* chunks(count: number): AsyncGenerator<Uint8Array> {
  yield* times(count, () => CHUNK);
}

describe("at a node with little memory", () => {
  it("uploads take turns, even if together they last longer than one may wait", () => {
    const node = new SmallNode();
    return node.run(async () => {
      const bodies = await Promise.all(times(16, () => node.upload(() => chunks(12))));
      expect(new Set(bodies.map(({ size }) => size))).toEqual(new Set([12 * CHUNK_BYTES]));
      expect([node.mostChunksAtDisk, node.kernel.nowMs > 30_000]).toEqual([5, true]);
    });
  });

  it("copies don't wait for each other's memory", () => {
    const node = new SmallNode();
    return node.run(async () => {
      const source = { record: RECORD, body: await node.body(2) };
      const copies = times(8, () => outcomeOf(node.upload((lease) => lease.readToCopy(source, 5))));
      expect(new Set(await Promise.all(copies))).toEqual(new Set(["done"]));
      expect(node.mostChunksAtDisk).toBeLessThanOrEqual(6);
    });
  });

  it("stalled uploads are ended when others need their memory, and a slow one is not", () => {
    const node = new SmallNode();
    async function* sending(pauseMs: number): AsyncGenerator<Uint8Array> {
      for (let count = 0; count < 20; count++) {
        yield CHUNK.subarray(0, 100_000);
        await node.kernel.sleep(pauseMs);
      }
    }
    return node.run(async () => {
      const slow = outcomeOf(node.upload(() => sending(1_000)));
      const stalled = times(8, () => outcomeOf(node.upload(() => sending(25_000))));
      await node.kernel.sleep(100);
      expect([await outcomeOf(node.upload(() => chunks(3))), await slow]).toEqual(["done", "done"]);
      expect(await Promise.all(stalled)).toContain("overloaded");
    });
  });

  it("stalled downloads are aborted when others need their memory", () => {
    const node = new SmallNode();
    return node.run(async () => {
      const body = await node.body(6);
      const download = (): Promise<ReadableStream<Uint8Array>> => node.lease().stream(body, 0, body.size);
      const stalled = await Promise.all(times(12, download));
      let size = 0;
      for await (const { length } of await download()) size += length;
      expect(size).toBe(body.size);
      expect(await Promise.all(stalled.map((stream) => outcomeOf(stream.cancel())))).toContain("overloaded");
    });
  });

  it("chunks from and for other nodes move one at a time while the account is full", () => {
    const node = new SmallNode();
    return node.run(async () => {
      const [traffic, other] = [new ChunkTraffic(node.account), node.account.claim("requests")];
      other.resize(node.account.bytesMax);
      await Promise.all(times(10, () => traffic.fetch(() => node.disk(null))));
      const arrivals = times(2, () => outcomeOf(traffic.receive(CHUNK, () => node.disk(null))));
      expect([await Promise.all(arrivals), node.mostChunksAtDisk]).toEqual([["done", "overloaded"], 1]);
      other.release();
    });
  });
});

it("each way to move a file or an object waits for memory, gets 503 without it, and leaves no claim", () =>
  withFiles(
    async ([files], c) => {
      const [node = ""] = c.names;
      const { account } = present(c.member(node).node, "the node runs").env;
      const [s3, bytes] = [new Client(c, node), content("a", 300_000)];
      await s3.ask("PUT /box");
      const all = async (): Promise<string[]> => [
        await files.tries("PUT /v1/files/b/k", bytes),
        await s3.tries("PUT /box/k", bytes),
        ...(await Promise.all([
          files.part("b/k", "whole", 0, bytes),
          files.tries("GET /v1/files/b/k"),
          s3.tries("GET /box/k"),
        ])),
      ];
      const other = account.claim("background");
      const fill = (): void => other.resize(account.bytesMax - 2 * CHUNK_BYTES);
      fill();
      const waiting = all();
      await c.kernel.sleep(10_000);
      other.release();
      expect(await waiting).toEqual(["204", "200", "204", "200", "200"]);
      fill();
      expect(await all()).toEqual([
        "503 overloaded",
        "503 SlowDown",
        "503 overloaded",
        "503 overloaded",
        "503 SlowDown",
      ]);
      other.release();
      expect(account.usage().find(({ part }) => part === "uploads")?.bytes).toBe(0);
    },
    {},
    S3,
  ));
