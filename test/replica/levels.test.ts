import { describe, expect, it, test } from "vitest";
import { parseNodeId, parseRegion } from "../../src/kernel/ids.ts";
import { isMet, type Level, levelName, levelOf } from "../../src/replica/types/write-levels.ts";

/** Three in eu, where the asked node is; two in us; one in ap. */
const OWNERS = ["eu-1", "eu-2", "eu-3", "us-1", "us-2", "ap-1"].map((id) => ({
  id: parseNodeId(id),
  region: parseRegion(id.slice(0, 2)),
}));

/** By level, owners that meet it, and owners that don't. */
const TABLE: readonly (readonly [level: string, enough: string, tooFew: string])[] = [
  ["2", "us-1 ap-1", "eu-1"],
  ["THREE", "eu-1 eu-2 us-1", "eu-1 eu-2"],
  ["quorum", "eu-1 eu-2 eu-3 us-1", "eu-1 eu-2 eu-3"],
  ["majority", "eu-1 us-1 us-2 ap-1", "us-1 us-2 ap-1"],
  ["ALL", "eu-1 eu-2 eu-3 us-1 us-2 ap-1", "eu-1 eu-2 eu-3 us-1 us-2"],
  ["region:2", "eu-1 eu-2", "eu-1 us-1 us-2 ap-1"],
  ["LOCAL_QUORUM", "eu-1 eu-3", "eu-1 us-1 us-2 ap-1"],
  ["regions:2", "eu-1 ap-1", "eu-1 eu-2 eu-3"],
  ["regions:us,ap", "us-2 ap-1", "eu-1 ap-1"],
  ["EACH_QUORUM", "eu-1 eu-2 us-1 us-2 ap-1", "eu-1 eu-2 eu-3 us-1 ap-1"],
  ["merge:2", "eu-1 us-1", "eu-1"],
];

describe("a level of six owners in three regions", () => {
  const region = parseRegion("eu");
  test.each(TABLE)("%s: %s will do, %s will not", (name, enough, tooFew) => {
    const level = levelOf(levelName(name)) as Level;
    const isMetBy = (ids: string): boolean =>
      isMet(level, { owners: OWNERS, region }, (id) => ids.split(" ").includes(id));
    expect([isMetBy(enough), isMetBy(tooFew)]).toEqual([true, false]);
  });
});

it("names that count nobody, or are none, are told apart", () => {
  expect(["ONE", "LOCAL_ONE", "1", "local", "any"].map(levelName)).toEqual(Array(5).fill("node"));
  expect(["0", "-1", "region:", "region:0", "quorum:2", "constructor", "strong", ""].map(levelOf)).toEqual(
    Array(8).fill(null),
  );
});
