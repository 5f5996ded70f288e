import { expect, test } from "vitest";
import type { EntriesOptions } from "../../src/client/index.ts";
import { served } from "./served.ts";

test("entries reads in both directions from a start key, and no more pages than its limit needs", async () => {
  const { starling, asked } = await served();
  const keys = Array.from({ length: 1_100 }, (_, i) => `comment/${String(i).padStart(4, "0")} &`);
  await starling.import([...keys, "ticket/1"].map((key) => ({ bucket: "desk", key, value: 1 })));
  const read = async (options: EntriesOptions): Promise<[string[], number]> => {
    asked.length = 0;
    const entries = await Array.fromAsync(starling.bucket("desk").entries("comment/", options));
    return [entries.map(([key]) => key), asked.length];
  };
  const newest = keys.toReversed();
  expect(await read({ reverse: true, limit: 20 })).toEqual([newest.slice(0, 20), 1]);
  expect(await read({ reverse: true, after: newest[19], limit: 1_050 })).toEqual([newest.slice(20, 1_070), 2]);
  expect(await read({ after: keys[1_089] })).toEqual([keys.slice(1_090), 1]);
  expect(await read({ limit: 0 })).toEqual([[], 0]);
});
