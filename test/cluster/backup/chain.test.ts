import { describe, expect, it } from "vitest";
import { chainFor, chainTo, firstComplete, gapsIn } from "../../../src/cluster/backup/archive/chain.ts";
import type { BackupFile } from "../../../src/cluster/backup/archive/manifest.ts";
import { toBase64 } from "../../../src/kernel/bytes.ts";
import { encoded, manifestOf, type Part, T0, vectorOf } from "./archives.ts";

const names = (files: readonly BackupFile[]): string[] => files.map(({ name }) => name);
const IDLE: Part = { from: {}, to: {} };
const EMPTY: Part = { rowsAt: {}, from: {}, to: {} };
const at = (seconds: number): number => T0 + seconds * 1000;

describe("the chain of files for a moment", () => {
  const line = [
    manifestOf(at(0), [{ rowsAt: { eu: 5 }, from: { eu: 5 }, to: { eu: 5 } }, EMPTY]),
    manifestOf(at(10), [{ from: { eu: 5 }, to: { eu: 7 } }, IDLE]),
    manifestOf(at(20), [{ rowsAt: { eu: 9 }, from: { eu: 7 }, to: { eu: 9 } }, IDLE]),
    manifestOf(at(30), [{ from: { eu: 9 }, to: { eu: 12 } }, IDLE]),
  ];

  it("has the newest rows of each partition from before it, and the logs that follow, of later backups too", () => {
    const chain = chainFor(line, at(15));
    expect(names(chain.rows)).toEqual(["rows of 0"]);
    expect(names(chain.log)).toEqual(["log of 10", "log of 20", "log of 30"]);
    expect(names([chain.control, chain.newestControl])).toEqual(["control of 10", "control of 30"]);
    const later = chainFor(line, at(25));
    expect(names(later.rows)).toEqual(["rows of 0", "rows of 20"]);
    expect(later.rowsTags.map(toBase64)).toEqual([encoded({ eu: 9 }), encoded({})]);
    expect(names(later.log)).toEqual(["log of 30"]);
  });

  it("ends at one backup where it is asked for that one", () => {
    const chain = chainTo(line, 1);
    expect([names(chain.log), chain.upTo?.map((vector) => toBase64(vector.encode()))]).toEqual([
      ["log of 10"],
      [encoded({ eu: 7 }), encoded({})],
    ]);
  });

  it("is refused for a time before the first backup", () => {
    expect(() => chainFor(line, at(-1))).toThrow("the first one is of 2026-03-02T10:00:00.000Z");
    expect(() => chainFor([], at(0))).toThrow("no backup in this archive has all data");
    expect(firstComplete(line.slice(1))).toBe(-1);
  });

  it("names the backups between which changes are missing, and only for times that need them", () => {
    const torn = line
      .filter((_, i) => i !== 1)
      .map((one, i) => (i === 1 ? manifestOf(at(20), [{ from: { eu: 7 }, to: { eu: 9 } }, IDLE]) : one));
    const words = "changes between the backups of 2026-03-02T10:00:00.000Z and 2026-03-02T10:00:20.000Z are missing";
    expect(() => chainFor(torn, at(25))).toThrow(words);
    expect(() => chainFor(torn, at(5))).toThrow(words);
    expect(names(chainFor(torn, at(0)).rows)).toEqual(["rows of 0"]);
    expect(gapsIn(torn).map(({ message }) => message)).toEqual([expect.stringContaining(words)]);
    expect(gapsIn(line)).toEqual([]);
  });

  it("is whole where the log was cut between two backups: rows went anew, so only times between them are lost", () => {
    const cut = [line[0], manifestOf(at(20), [{ rowsAt: { eu: 9 }, from: { eu: 9 }, to: { eu: 9 } }, IDLE])].filter(
      (one) => one !== undefined,
    );
    expect(gapsIn(cut)).toEqual([]);
    expect(names(chainFor(cut, at(0)).log)).toEqual([]);
    expect(names(chainFor(cut, at(20)).rows)).toEqual(["rows of 0", "rows of 20"]);
    expect(() => chainFor(cut, at(10))).toThrow("missing");
  });

  it("joins backups that two nodes made at the same time, whichever the next one goes on from", () => {
    const first = manifestOf(at(0), [
      { rowsAt: { eu: 5, us: 5 }, from: { eu: 5, us: 5 }, to: { eu: 5, us: 5 } },
      EMPTY,
    ]);
    const byEu = manifestOf(at(10), [{ from: { eu: 5, us: 5 }, to: { eu: 8, us: 5 } }, IDLE]);
    const byUs = manifestOf(at(11), [{ from: { eu: 5, us: 5 }, to: { eu: 6, us: 9 } }, IDLE]);
    const next = manifestOf(at(20), [{ from: { eu: 8, us: 5 }, to: { eu: 9, us: 7 } }, IDLE]);
    const all = [first, byEu, byUs, next];
    expect(gapsIn(all)).toEqual([]);
    expect(names(chainFor(all, at(20)).log)).toEqual(["log of 10", "log of 11", "log of 20"]);
  });

  it("has the last writes of a lost node, although the node that made the newest rows never got them", () => {
    const all = [
      manifestOf(at(0), [{ rowsAt: { eu: 5 }, from: { eu: 5 }, to: { eu: 5 } }, EMPTY]),
      manifestOf(at(10), [{ from: { eu: 5 }, to: { eu: 5, lost: 3 } }, IDLE]),
      manifestOf(at(20), [{ rowsAt: { eu: 7 }, from: { eu: 5, lost: 3 }, to: { eu: 7 } }, IDLE]),
    ];
    expect(gapsIn(all)).toEqual([]);
    expect(names(chainFor(all, at(20)).log)).toEqual(["log of 10"]);
  });

  it("has all data where no time is named, although a clock that was ahead made a backup with old data the last one", () => {
    const all = [
      manifestOf(at(0), [{ rowsAt: { eu: 5 }, from: { eu: 5 }, to: { eu: 5 } }, EMPTY]),
      manifestOf(at(20), [{ rowsAt: { eu: 9 }, from: { eu: 9 }, to: { eu: 9 } }, IDLE]),
      manifestOf(at(30), [{ from: { eu: 9 }, to: { eu: 12 } }, IDLE]),
      manifestOf(at(9_999), [{ rowsAt: { eu: 7 }, from: { eu: 5 }, to: { eu: 7 } }, IDLE]),
    ];
    const chain = chainFor(all, Number.POSITIVE_INFINITY);
    expect(chain.rowsTags.map(toBase64)[0]).toBe(encoded({ eu: 9 }));
    expect(names(chain.log)).toEqual(["log of 30"]);
  });
});

describe("a moment before a gap", () => {
  /** The writes of us came with the rows of the last backup. @param us how eu saw it at the two backups before that one */
  const archive = (...us: readonly [heardSecond: number, behindEntries: number, seq: number][]) => [
    manifestOf(at(0), [{ rowsAt: { us: 1 }, from: { us: 1 }, to: { us: 1 } }, EMPTY]),
    ...us.map(([heard, behindEntries, seq], i) =>
      manifestOf(at(10 + 10 * i), [{ from: { us: us[i - 1]?.[2] ?? 1 }, to: { us: seq } }, IDLE], {
        owners: [{ node: "us", region: "us", isLinked: true, behindEntries, heardMs: at(heard) }],
      }),
    ),
    manifestOf(at(30), [{ rowsAt: { us: 99 }, from: { us: 99 }, to: { us: 99 } }, IDLE]),
  ];

  it("is refused if a node was away then, because its writes of that time may be in the gap", () => {
    const away = archive([4, 0, 2], [4, 0, 2]);
    expect(names(chainFor(away, at(3)).log)).toEqual(["log of 10"]);
    for (const second of [5, 15])
      expect(() => chainFor(away, at(second))).toThrow(/missing in the archive, and writes of us from before/);
    expect(() => chainFor(away, at(15))).toThrow("The time of a backup, such as 2026-03-02T10:00:10.000Z");
    for (const second of [10, 30]) expect(() => chainFor(away, at(second))).not.toThrow();
  });

  it("is restored only if the writes that were on their way then have come before the gap", () => {
    expect(() => chainFor(archive([10, 3, 2], [20, 3, 5]), at(5))).not.toThrow();
    expect(() => chainFor(archive([10, 30, 2], [20, 27, 5]), at(5))).toThrow("writes of us");
  });
});

describe("the newest configuration", () => {
  const backup = (second: number, before: number | null, version: number, founding = "first") => ({
    ...manifestOf(at(second), [EMPTY, EMPTY], { before: before === null ? null : `${before}` }),
    name: `${second}`,
    configuration: { founding, version },
  });

  it("is not that of a backup whose clock was ahead", () => {
    const all = [backup(0, null, 3), backup(20, 0, 8), backup(9_999, 0, 5)];
    const chain = chainFor(all, Number.POSITIVE_INFINITY);
    expect(names([chain.control, chain.newestControl])).toEqual(["control of 20", "control of 20"]);
    // Its keys of buckets count for each moment.
    const earlier = chainFor(all, at(10));
    expect(names([earlier.control, earlier.newestControl])).toEqual(["control of 0", "control of 20"]);
  });

  it.each([
    ["a recovered cluster went back to an earlier version", [backup(0, null, 8), backup(20, 0, 5)]],
    ["the cluster was founded again", [backup(0, null, 8), backup(20, null, 2, "second")]],
    ["backups name no version", [0, 20].map((second) => manifestOf(at(second), [EMPTY, EMPTY]))],
  ])("is that of the last backup if %s", (_, all) => {
    expect(chainFor(all, Number.POSITIVE_INFINITY).control.name).toBe("control of 20");
  });
});

it("equal differences from two tables of runs don't hide a gap", () => {
  const overTable = (atMs: number, eu: number, part: Part) => {
    const manifest = manifestOf(atMs, [part, part]);
    return { ...manifest, table: { ...manifest.table, vectors: [vectorOf({ eu }), vectorOf({ eu })] } };
  };
  const all = [overTable(at(0), 5, EMPTY), overTable(at(10), 5, IDLE), overTable(at(20), 9, IDLE)];
  expect(gapsIn(all).map(({ message }) => message)).toEqual([expect.stringMatching(/10:00:10.*10:00:20/)]);
});
