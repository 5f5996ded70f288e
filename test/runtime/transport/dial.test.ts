import { describe, expect, it } from "vitest";
import { dial } from "../../../src/runtime/transport/dial.ts";
import { encodeFrame, FRAME } from "../../../src/runtime/transport/frames.ts";
import { Caller, HELLO } from "../../replica/caller.ts";
import { SimKernel } from "../../sim/env.ts";

const WELCOME = encodeFrame(FRAME.welcome, {
  node: "eu",
  region: "eu",
  protocol: 1,
  vectors: [new Uint8Array(72_000)],
});

/** Dials a peer that sends so many bytes of its welcome in each second, and at most `bytesMax`. */
function dialled(bytesPerSecond: number, bytesMax = WELCOME.length) {
  const kernel = new SimKernel({ seed: 1 });
  return kernel.run(async () => {
    const { env } = kernel.makeEnv({ name: "us", region: "us", host: "10.1.0.1" });
    const peer = new Caller();
    let [isOver, silentMs, heard, heardMs] = [false, 0, 0, kernel.nowMs];
    const beganMs = kernel.nowMs;
    const trickle = async () => {
      for (let at = 0; at < bytesMax && !isOver; at += bytesPerSecond) {
        await kernel.sleep(1_000);
        if (peer.heard.length > heard) [heard, heardMs] = [peer.heard.length, kernel.nowMs];
        silentMs = Math.max(silentMs, kernel.nowMs - heardMs);
        peer.sends(WELCOME.subarray(at, Math.min(bytesMax, at + bytesPerSecond)));
      }
    };
    void trickle();
    const outcome = await dial({
      env: { ...env, network: { ...env.network, connect: async () => peer } },
      address: peer.remote,
      node: "eu",
      hello: HELLO,
      heartbeatMs: 1_000,
      handlers: { onClose: () => {} },
    }).then(
      ({ link }) => link.close("the test is over") ?? "up",
      (error: Error) => error.message,
    );
    isOver = true;
    return { outcome, seconds: Math.round((kernel.nowMs - beganMs) / 1_000), silentMs };
  });
}

describe("a welcome on a thin line", () => {
  it("may take as long as its bytes flow, and the peer hears of the caller meanwhile", async () => {
    const { outcome, seconds, silentMs } = await dialled(4_000);
    expect([outcome, seconds]).toEqual(["up", 19]);
    expect(silentMs).toBeLessThan(5_000);
  });

  it("is given up when its bytes stop", async () => {
    expect(await dialled(4_000, 20_000)).toMatchObject({ outcome: "no welcome in time", seconds: 8 });
  });

  it("is given up after two minutes", async () => {
    expect(await dialled(10)).toMatchObject({ outcome: "no welcome in time", seconds: 120 });
  });
});
