import { expect, it } from "vitest";
import { ScrubRound } from "../../../src/cluster/backup/create/scrub.ts";

async function checked(round: ScrubRound, sizeBytes: number, damaged = -1): Promise<number[]> {
  const positions: number[] = [];
  const check = async (position: number): Promise<number> => {
    positions.push(position);
    if (position === damaged) throw new Error("damaged");
    return sizeBytes;
  };
  await round.advance(round.upcoming(40, 35), check).catch(() => {});
  return positions;
}

it("each backup checks a bounded part, and the parts cover all files", async () => {
  const round = new ScrubRound();
  const parts = [await checked(round, 1), await checked(round, 1), await checked(round, 1)];
  expect([parts.map(({ length }) => length), new Set(parts.flat()).size]).toEqual([[16, 16, 16], 40]);
  expect(await checked(round, 8 * 2 ** 20)).toEqual([3, 4]);
});

it("a damaged file is checked again until it is repaired", async () => {
  const round = new ScrubRound();
  expect([await checked(round, 1, 36), await checked(round, 1, 36)]).toEqual([[35, 36], [36]]);
});
