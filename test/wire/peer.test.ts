import { expect, test } from "vitest";
import { LEVEL_KNOWN } from "../../src/kernel/features.ts";
import { withRealLayout } from "../sim/real-layout.ts";
import { recordPeerFrames, samplesOf } from "./peer-recording.ts";

withRealLayout();

// peer-frames.txt has the frames that nodes without homes send. CONTRIBUTING.md says when to record frames again.

const RECORDED_LEVEL = 5;

/** Nodes announce the level that they know, and bootstrap their cluster at that level. A new level must not change the
 *  recording. */
function atRecordedLevel(frames: string): string {
  const hex = (name: string, level: number): string => Buffer.from(`"${name}":${level},`).toString("hex");
  return ["max", "featureLevel"].reduce(
    (text, name) => text.replaceAll(hex(name, LEVEL_KNOWN), hex(name, RECORDED_LEVEL)),
    frames,
  );
}

test("nodes without homes send each other the recorded frames", async () => {
  await expect(atRecordedLevel(samplesOf(await recordPeerFrames()))).toMatchFileSnapshot("peer-frames.txt");
});
