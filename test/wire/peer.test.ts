import { expect, test } from "vitest";
import { LEVEL_KNOWN } from "../../src/core/metadata/state.ts";
import { recordPeerFrames, samplesOf } from "./peer-recording.ts";

// The file has the frames of commit 91f4ad6b, which knows no homes, and the watermarks that pongs carry from feature level 4 on.
// CONTRIBUTING.md says when to record it again.

/** The feature level of the version whose frames were recorded. */
const RECORDED_LEVEL = 3;

/** Nodes announce the level that they know, and found their cluster at it. */
function atRecordedLevel(frames: string): string {
  const hex = (name: string, level: number): string => Buffer.from(`"${name}":${level},`).toString("hex");
  return ["max", "featureLevel"].reduce(
    (text, name) => text.replaceAll(hex(name, LEVEL_KNOWN), hex(name, RECORDED_LEVEL)),
    frames,
  );
}

test("nodes without homes send each other the same bytes as a version that knows no homes, and watermarks", async () => {
  await expect(atRecordedLevel(samplesOf(await recordPeerFrames()))).toMatchFileSnapshot("peer-frames.txt");
});
