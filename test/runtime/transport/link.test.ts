import { describe, expect, it } from "vitest";
import type { MemoryAccount } from "../../../src/runtime/env/memory-account.ts";
import { encodeFrame, FRAME, MAX_FRAME_BYTES } from "../../../src/runtime/transport/frames.ts";
import { type ClockExchange, Link, MAX_UNREAD_BYTES } from "../../../src/runtime/transport/link.ts";
import { Caller } from "../../replica/caller.ts";
import { SimKernel } from "../../sim/env.ts";

const WELCOME = encodeFrame(FRAME.welcome, {});

interface Scene {
  readonly kernel: SimKernel;
  readonly peer: Caller;
  readonly link: Link;
  readonly exchanges: readonly ClockExchange[];
  readonly account: MemoryAccount;
  nowMs(): number;
}

/** A link whose welcome has come. */
async function withLink(run: (scene: Scene) => Promise<void>, asksTime = true, answer: unknown = null): Promise<void> {
  const kernel = new SimKernel({ seed: 1 });
  await kernel.run(async () => {
    const { env } = kernel.makeEnv({ name: "eu", region: "eu", host: "10.1.0.1" });
    const peer = new Caller();
    const exchanges: ClockExchange[] = [];
    const handlers = {
      onFirst: () => true,
      onRequest: () => Promise.resolve(answer),
      onClose: () => {},
      ...(asksTime && { onClock: (exchange: ClockExchange) => void exchanges.push(exchange) }),
    };
    const link = new Link(env, peer, handlers, 1_000);
    peer.sends(WELCOME);
    await kernel.sleep(1);
    await run({ kernel, peer, link, exchanges, account: env.account, nowMs: () => env.clock.monotonicMs() });
    link.close("the test is over");
  });
}

const pingsTo = ({ heard }: Caller): number => heard.filter(({ type }) => type === FRAME.ping).length;
const pong = (wallMs: number): Uint8Array => encodeFrame(FRAME.pong, { wallMs });

describe("the time of a peer, over its link", () => {
  it("is asked for at once, and told by whoever is asked", async () => {
    await withLink(async ({ peer, kernel }) => {
      expect(pingsTo(peer)).toBe(1);
      peer.sends(encodeFrame(FRAME.ping, null));
      await kernel.sleep(1);
      const told = peer.heard.find(({ type }) => type === FRAME.pong)?.body as { wallMs: number };
      expect(Number.isInteger(told.wallMs)).toBe(true);
    });
  });

  it("comes with when it was asked for and answered", async () => {
    await withLink(async ({ peer, kernel, exchanges, link, nowMs }) => {
      await kernel.sleep(79);
      peer.sends(pong(123));
      const [exchange] = exchanges;
      expect(exchange?.peerWallMs).toBe(123);
      expect(exchange?.answered.monotonicMs).toBe(nowMs());
      expect((exchange?.answered.monotonicMs ?? 0) - (exchange?.asked.monotonicMs ?? 0)).toBe(80);
      expect(link.rttMs).toBe(80);
    });
  });

  it("in an answer that took longer than a heartbeat counts with its own ping, not with a newer one", async () => {
    await withLink(async ({ peer, kernel, exchanges, link }) => {
      await kernel.sleep(2_100);
      expect(pingsTo(peer)).toBe(3);
      peer.sends(pong(1));
      expect(link.rttMs).toBeCloseTo(2_101, 0);
      peer.sends(pong(2));
      await kernel.sleep(1_000);
      peer.sends(pong(3));
      expect(exchanges.map(({ peerWallMs }) => peerWallMs)).toEqual([1]);
      peer.sends(pong(4));
      expect(exchanges.map(({ peerWallMs }) => peerWallMs)).toEqual([1, 4]);
      expect(link.rttMs).toBeLessThan(200);
    });
  });

  it("may be missing in the pongs of a release before 0.2.0, whose round trips still count", async () => {
    await withLink(async ({ peer, kernel, exchanges, link }) => {
      await kernel.sleep(49);
      peer.sends(encodeFrame(FRAME.pong, null));
      expect([exchanges.length, link.rttMs, peer.isClosed]).toEqual([0, 50, false]);
    });
  });

  it("in an answer that is no time ends the link with a reason", async () => {
    for (const body of [{}, { wallMs: 1.5 }, { wallMs: Number.NaN }, { wallMs: "noon" }, 7])
      await withLink(async ({ peer, exchanges }) => {
        peer.sends(encodeFrame(FRAME.pong, body));
        expect([exchanges.length, peer.isClosed]).toEqual([0, true]);
        expect(peer.heard.at(-1)?.type).toBe(FRAME.refuse);
      });
  });

  it("in answers that nobody asked for is nobody's time", async () => {
    await withLink(async ({ peer, exchanges, kernel }) => {
      peer.sends(pong(1));
      peer.sends(pong(2));
      peer.sends(pong(3));
      expect(exchanges.map(({ peerWallMs }) => peerWallMs)).toEqual([1]);
      await kernel.sleep(1_000);
      peer.sends(pong(4));
      expect(exchanges.map(({ peerWallMs }) => peerWallMs)).toEqual([1, 4]);
    });
  });

  it("is not asked for by who has no use for it until the heartbeat asks for a sign of life", async () => {
    await withLink(async ({ peer, kernel }) => {
      expect(pingsTo(peer)).toBe(0);
      await kernel.sleep(1_000);
      expect(pingsTo(peer)).toBe(1);
    }, false);
  });
});

describe("what is larger than a frame", () => {
  it("is told as an error, or refused here, and the link stays", async () => {
    const large = new Uint8Array(MAX_FRAME_BYTES);
    await withLink(
      async ({ peer, kernel, link }) => {
        peer.sends(encodeFrame(FRAME.request, { id: 1, op: "rows", body: null }));
        await kernel.sleep(1);
        expect(peer.heard.at(-1)).toMatchObject({
          type: FRAME.response,
          body: { id: 1, error: expect.stringContaining("more than a frame") },
        });
        await expect(link.request("entries", large, 1_000)).rejects.toThrow("more than a frame");
        expect(link.isClosed).toBe(false);
      },
      true,
      large,
    );
  });
});

describe("who asks and doesn't read", () => {
  it("keeps the link until more waits for it than the bound", async () => {
    await withLink(async ({ peer, kernel, link }) => {
      const request = encodeFrame(FRAME.request, { id: 1, op: "state", body: null });
      peer.queuedBytes = MAX_UNREAD_BYTES - 1_000;
      peer.sends(request);
      await kernel.sleep(1);
      expect([peer.heard.at(-1)?.type, link.isClosed]).toEqual([FRAME.response, false]);
      peer.queuedBytes = MAX_UNREAD_BYTES;
      peer.sends(request);
      await kernel.sleep(1);
      expect([peer.heard.filter(({ type }) => type === FRAME.response).length, link.isClosed]).toEqual([1, true]);
    });
  });
});

it("a long queue counts in the account until the network has taken it, or the link is closed", async () => {
  await withLink(async ({ peer, kernel, link, account }) => {
    const counted = (): number => Math.round(account.bytesOf("replication") / 2 ** 20);
    const send = (): void => link.send(FRAME.note, new Uint8Array(2 ** 20));
    send();
    send();
    expect(counted()).toBe(4);
    peer.queuedBytes = 2 ** 20;
    await kernel.sleep(100);
    expect(counted()).toBe(2);
    peer.queuedBytes = 0;
    await kernel.sleep(100);
    expect(counted()).toBe(0);
    send();
    expect(counted()).toBe(2);
    link.close("the peer is gone");
    expect(counted()).toBe(0);
  });
});
