import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { MAIN } from "./cluster.ts";

test("an edit that keeps a library busy is refused; the second time nobody else's document notices", async () => {
  const child = join(MAIN, "../../test/e2e/engine-threads.child.js");
  const { stdout } = await promisify(execFile)(process.execPath, [child]);
  expect(JSON.parse(stdout)).toEqual({
    first: "too-heavy",
    // It shared a thread with it: its editors come again, and it opens anew.
    lost: "document-closed",
    closed: 1,
    second: "too-heavy",
    kept: { text: "small" },
  });
});
