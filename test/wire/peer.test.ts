import { expect, test } from "vitest";
import { recordPeerFrames, samplesOf } from "./peer-recording.ts";

// The file was recorded with commit 91f4ad6b, which knows no homes. CONTRIBUTING.md says when to record it again.

test("nodes without homes send each other the same bytes as a version that knows no homes", async () => {
  await expect(samplesOf(await recordPeerFrames())).toMatchFileSnapshot("peer-frames.txt");
});
