import { expect, type TestAPI } from "vitest";
import { fromUtf8, utf8 } from "../../../src/kernel/bytes.ts";
import type { Target } from "../../../src/runtime/env/backup-target.ts";

const WRITTEN_AFTER_MS = Date.parse("2026-01-01");

async function listed(target: Target, folder: string): Promise<string[]> {
  const found: string[] = [];
  for await (const { name, sizeBytes, changedMs } of target.list(folder)) {
    expect(changedMs).toBeGreaterThan(WRITTEN_AFTER_MS);
    found.push(`${name} ${sizeBytes}`);
  }
  return found.sort();
}

/** What each place for backups does. */
export function targetClaims(it: TestAPI, open: () => Promise<Target>): void {
  it("has the files that were put there, and lists them by folder", async () => {
    const target = await open();
    expect(await listed(target, "")).toEqual([]);
    expect(await target.get("a/rows/1")).toBeNull();
    const odd = "a/rows/x y+(1)*'&<ü";
    for (const name of ["a/rows/1", odd, "a/log/1", "ab/rows/1"]) await target.put(name, utf8(`in ${name}`));
    expect(fromUtf8((await target.get(odd)) ?? utf8(""))).toBe(`in ${odd}`);
    expect(await listed(target, "a/rows")).toEqual(["a/rows/1 11", `${odd} 23`]);
    expect(await listed(target, "a")).toHaveLength(3);
    expect(await listed(target, "")).toHaveLength(4);
    await target.put("a/rows/1", utf8("again"));
    expect(await listed(target, "a/rows")).toContain("a/rows/1 5");
    await target.remove("a/rows/1");
    await target.remove("a/rows/1");
    expect([await target.get("a/rows/1"), await listed(target, "a/rows")]).toEqual([null, [`${odd} 23`]]);
  });
}
