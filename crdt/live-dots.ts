import type { Writer } from "../src/kernel/bytes.ts";
import type { Summarizer } from "./blocks.ts";
import type { Dot, DotRanges } from "./dot.ts";
import { rangesOf, writeDots, writeJoined } from "./dot.ts";
import { compareHlc, HLC_ZERO, type Hlc } from "./hlc.ts";
import type { Cell, Row } from "./row.ts";
import { largeCells } from "./row.ts";

// Queries over a row's live dots, which use the memoized summaries of a large row in place of a scan.

const rangesIn: Summarizer<Cell, DotRanges[]> = (cells) => rangesOf(cells.map(({ dot }) => dot));

/** Writes the dots of a row's cells as `writeDots` does. */
export function writeLiveDots(out: Writer, row: Row): void {
  const large = largeCells(row);
  if (large) writeJoined(out, large.each(rangesIn).flat());
  else writeDots(out, dotsOf(row));
}

function dotsOf({ cells }: Row): Dot[] {
  return [...cells.values()].map(({ dot }) => dot);
}

const latestIn: Summarizer<Cell, Hlc> = (cells) =>
  cells.reduce((last, { stamp }) => (compareHlc(stamp.hlc, last) > 0 ? stamp.hlc : last), HLC_ZERO);

/** All cells that were written after this time, and perhaps others. */
export function cellsAfter(row: Row, time: Hlc): Iterable<Cell> {
  return largeCells(row)?.inBlocks(latestIn, (last) => compareHlc(last, time) > 0) ?? row.cells.values();
}

/** The last live dot of each actor, and perhaps some earlier ones. */
export function lastDots(row: Row): Dot[] {
  const large = largeCells(row);
  if (!large) return dotsOf(row);
  return large
    .each(rangesIn)
    .flatMap((parts) =>
      parts.map(({ actor, ranges }) => ({ actor, seq: (ranges.at(-2) as number) + (ranges.at(-1) as number) - 1 })),
    );
}
