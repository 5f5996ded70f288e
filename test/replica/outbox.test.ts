import { expect, it } from "vitest";
import { VersionVector } from "../../crdt/index.ts";
import { nodeOfActor, parseNodeId } from "../../src/kernel/ids.ts";
import { LogTail } from "../../src/replica/rows/log-tail.ts";
import { DeltaPush } from "../../src/replica/sync/delta-push.ts";
import type { PeerHost } from "../../src/replica/sync/host.ts";
import type { Link } from "../../src/runtime/transport/link.ts";
import { recordOf } from "../../src/storage/store-subject.test-kit.ts";
import { SimKernel } from "../sim/env.ts";

/** Pushes records that are written at these moments to a peer that answers at once; when the frames went, and with how many. */
async function framesOf(
  writes: readonly { atMs: number; records: number; isAwaited?: boolean }[],
  body: Uint8Array = new Uint8Array(10),
): Promise<{ atMs: number; records: number }[]> {
  const kernel = new SimKernel({ seed: 1 });
  const { env } = kernel.makeEnv({ name: "eu", region: "eu", host: "10.1.0.1" });
  const tail = new LogTail(2 ** 24, 0);
  const frames: { atMs: number; records: number }[] = [];
  await kernel.run(async () => {
    const beganMs = kernel.nowMs;
    const wanCompression = { concerns: () => false };
    const host = { env, tail, node: "eu", partitions: [], isOwner: () => true, acknowledge: () => {}, wanCompression };
    const peer = { node: parseNodeId("us"), region: "eu", features: [] };
    const outbox = new DeltaPush(host as unknown as PeerHost, peer);
    const request = async (_: string, { entries }: { entries: readonly Uint8Array[] }): Promise<unknown> => {
      frames.push({ atMs: kernel.nowMs - beganMs, records: entries.length });
      return { gaps: [] };
    };
    outbox.open({ request } as unknown as Link, [new VersionVector()], [nodeOfActor(recordOf(1).actor)]);
    let pos = 0;
    for (const { atMs, records, isAwaited } of writes) {
      await kernel.sleep(beganMs + atMs - kernel.nowMs);
      tail.append(Array.from({ length: records }, () => recordOf(++pos, { body })));
      outbox.pump();
      if (isAwaited) outbox.expedite();
    }
    await kernel.sleep(1_000);
  });
  return frames;
}

it("pushes what is written alone at once", async () => {
  const writes = [1, 20, 31].map((atMs) => ({ atMs, records: 1 }));
  expect(await framesOf(writes)).toEqual(writes);
});

it("gathers under load what is written within 10 ms", async () => {
  const writes = Array.from({ length: 40 }, (_, i) => ({ atMs: 1 + i, records: 3 }));
  const frames = await framesOf(writes);
  expect(frames.map(({ atMs }) => Math.floor(atMs))).toEqual([1, 11, 21, 31, 41]);
  expect(frames.reduce((sum, { records }) => sum + records, 0)).toBe(120);
});

it("passes on what somebody waits for, with what had gathered, as soon as the peer has answered", async () => {
  const writes = [1, 2, 3, 4, 5].map((atMs) => ({ atMs, records: 1, isAwaited: atMs === 4 }));
  expect(await framesOf(writes)).toEqual([
    { atMs: 1, records: 1 },
    { atMs: 4, records: 3 },
    { atMs: 14, records: 1 },
  ]);
});

it("lets no full frame wait", async () => {
  const frames = await framesOf([
    { atMs: 1, records: 1 },
    { atMs: 2, records: 1_100 },
  ]);
  expect(frames.map(({ records }) => records)).toEqual([1, 512, 512, 76]);
  expect(frames.map(({ atMs }) => Math.floor(atMs))).toEqual([1, 2, 2, 12]);
});

it("passes on at once what large records fill", async () => {
  const frames = await framesOf([{ atMs: 1, records: 8 }], new Uint8Array(300 * 2 ** 10));
  expect(frames).toEqual([1, 1, 1, 1].map((atMs) => ({ atMs, records: 2 })));
});
