import { expect, test } from "vitest";
import { LEVEL_KNOWN } from "../../src/kernel/features.ts";
import { replicateAtLevel } from "../sim/level-three.ts";
import { withRealLayout } from "../sim/real-layout.ts";
import { recordPeerFrames, samplesOf } from "./peer-recording.ts";

withRealLayout();

// peer-frames.txt has the frames that nodes without homes send at feature level 3. CONTRIBUTING.md says when to record frames again.

/** Earlier releases get vectors in the forms that they know. */
const AS_RELEASED = { readsShortVectors: false };

/** Nodes announce the level that they know, and bootstrap their cluster at that level. A recording has the level of its version. */
function atLevel(recordedLevel: number, frames: string): string {
  const hex = (name: string, level: number): string => Buffer.from(`"${name}":${level},`).toString("hex");
  return ["max", "featureLevel"].reduce(
    (text, name) => text.replaceAll(hex(name, LEVEL_KNOWN), hex(name, recordedLevel)),
    frames,
  );
}

test("below feature level 4, nodes without homes send each other the recorded frames", async () => {
  replicateAtLevel(3);
  await expect(atLevel(3, samplesOf(await recordPeerFrames(AS_RELEASED)))).toMatchFileSnapshot("peer-frames.txt");
});

test("from feature level 4 on, they also send watermarks, subscriptions and differences of vectors", async () => {
  replicateAtLevel(4);
  await expect(atLevel(4, samplesOf(await recordPeerFrames(AS_RELEASED)))).toMatchFileSnapshot(
    "peer-frames-level-4.txt",
  );
});

test("from feature level 5 on, stamps name incarnations, contexts name counts, and vectors have the short form", async () => {
  await expect(atLevel(5, samplesOf(await recordPeerFrames()))).toMatchFileSnapshot("peer-frames-level-5.txt");
});
