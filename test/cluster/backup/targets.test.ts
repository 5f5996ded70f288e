import { mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { fromUtf8, utf8 } from "../../../src/kernel/bytes.ts";
import { realArchives } from "../../../src/runtime/env/real/backup-targets/targets.ts";
import { memoryArchives } from "../../sim/archives.ts";
import { T0 } from "./archives.ts";
import { targetClaims } from "./target-claims.ts";

const home = mkdtempSync(join(tmpdir(), "starling-targets-"));
afterAll(() => rmSync(home, { recursive: true }));

describe("a place in memory", () => targetClaims(it, async () => memoryArchives(new Map(), () => T0).open("p")));
describe("a directory", () => targetClaims(it, async () => realArchives.open(mkdtempSync(join(home, "place-")))));

it("a directory and what is in it are private, and a crash leaves no half of a file under its name", async () => {
  const place = join(home, "new");
  const target = realArchives.open(`file://${place}`);
  await target.put("a/rows/x", utf8("1"));
  await target.put("a/rows/x", utf8("2"));
  expect([place, join(place, "a/rows"), join(place, "a/rows/x")].map((path) => statSync(path).mode & 0o777)).toEqual([
    0o700, 0o700, 0o600,
  ]);
  expect(readdirSync(join(place, "a/rows"))).toEqual(["x"]);
  expect(fromUtf8((await target.get("a/rows/x")) ?? utf8(""))).toBe("2");
});

it("a place that can't be used says why", async () => {
  expect(() => realArchives.open("~/backups")).toThrow("only a shell takes ~");
  writeFileSync(join(home, "file"), "");
  const target = realArchives.open(join(home, "file"));
  await expect(target.put("a/b", utf8("1"))).rejects.toThrow(/cannot write .*file\/a\/b: (?:ENOTDIR|EEXIST)/);
  for (const wrong of ["", "gs://bucket/prefix", "https://example.com/backups", "file://elsewhere/backups"])
    expect(() => realArchives.open(wrong)).toThrow("is no place for backups");
});

describe("a place that a request names", () => {
  const open = (place: string): unknown => realArchives.open(place, "/data/node");

  it.each(["/backups", "file:///backups", "/data/node-backups"])("%s is taken", (place) => {
    expect(() => open(place)).not.toThrow();
  });

  it.each([
    "backups",
    "../backups",
    "/data/node",
    "/data/node/store",
    "/data/x/../node",
    "file:///data/node",
    "/data",
    "/",
  ])("%s is refused: it is relative, or overlaps the node's data", (place) =>
    expect(() => open(place)).toThrow(expect.objectContaining({ slug: "bad-backup-place" })),
  );
});
