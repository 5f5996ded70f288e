import { describe, expect, it } from "vitest";
import { encodeFrame, FRAME } from "../../../src/runtime/transport/frames.ts";
import { PeerListener } from "../../../src/runtime/transport/listener.ts";
import { Caller, HELLO } from "../../replica/caller.ts";
import { SimKernel } from "../../sim/env.ts";

async function atTheDoor(run: (come: () => Caller, peerListener: PeerListener) => Promise<void>): Promise<void> {
  const kernel = new SimKernel({ seed: 1 });
  await kernel.run(async () => {
    const { env } = kernel.makeEnv({ name: "eu", region: "eu", host: "10.1.0.1" });
    const peerListener = new PeerListener({
      env,
      mine: { ...HELLO, node: "eu" },
      heartbeatMs: 1_000,
      attribute: () => {},
    });
    peerListener.serve(["delta"], { answer: () => Promise.resolve(null) });
    await run(() => {
      const caller = new Caller();
      peerListener.accept(caller);
      return caller;
    }, peerListener);
    peerListener.stop();
  });
}

describe("the peer port, once a caller has been taken", () => {
  it("ends its link when it is a former member, and says so; others' stay", () =>
    atTheDoor(async (come, peerListener) => {
      const [known, former] = [come(), come()];
      known.sends(encodeFrame(FRAME.hello, HELLO));
      former.sends(encodeFrame(FRAME.hello, { ...HELLO, node: "ap" }));
      peerListener.whyRefused = ({ node }) => (node === "ap" ? "ap is no member any more" : null);
      peerListener.review();
      expect([known.isClosed, former.isClosed]).toEqual([false, true]);
      expect(former.heard.at(-1)).toMatchObject({ body: { reason: "ap is no member any more" } });
    }));
});

describe("the peer port, before a caller has shown that it belongs here", () => {
  it("takes a hello, and nothing that is larger", () =>
    atTheDoor(async (come) => {
      const known = come();
      known.sends(encodeFrame(FRAME.hello, HELLO));
      const stranger = come();
      stranger.sends(encodeFrame(FRAME.hello, { ...HELLO, features: ["x".repeat(20_000)] }).subarray(0, 100));
      expect([known.isClosed, stranger.isClosed]).toEqual([false, true]);
      expect(stranger.heard).toMatchObject([
        { body: { reason: expect.stringMatching(/a frame of \d+ bytes: the limit is 16384/) } },
      ]);
      known.sends(encodeFrame(FRAME.request, { id: 1, op: "any", body: "x".repeat(20_000) }));
      expect(known.isClosed).toBe(false);
    }));

  it("makes no objects of MessagePack's extensions: four bytes would become an Error with its stack trace", () =>
    atTheDoor(async (come) => {
      const stranger = come();
      const body = [0x91, 0xd4, 0x65, 0x00, 0x90];
      stranger.sends(Uint8Array.from([0, 0, 0, body.length + 1, FRAME.hello, ...body]));
      expect(stranger.heard).toMatchObject([{ body: { reason: "a frame's body is not MessagePack" } }]);
    }));

  it("lets the oldest of those go who say nothing, and keeps nobody out", () =>
    atTheDoor(async (come) => {
      const known = come();
      known.sends(encodeFrame(FRAME.hello, HELLO));
      const silent = Array.from({ length: 300 }, come);
      const late = come();
      late.sends(encodeFrame(FRAME.hello, { ...HELLO, node: "ap" }));
      expect(silent.filter(({ isClosed }) => !isClosed)).toHaveLength(127);
      expect([known, late].map(({ isClosed }) => isClosed)).toEqual([false, false]);
    }));
});
