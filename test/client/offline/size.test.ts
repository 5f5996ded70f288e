import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";
import { build } from "rolldown";
import { expect, test } from "vitest";

test("the bundle of `connect` and `openOffline` has no dependency, and has not grown by accident", async () => {
  const folder = fileURLToPath(new URL("../../../src/client/", import.meta.url));
  const { output } = await build({
    input: `${folder}offline/index.ts`,
    platform: "browser",
    write: false,
    output: { format: "esm", minify: true, comments: false },
  });
  const [{ code, exports, imports, moduleIds }] = output;
  expect(exports).toEqual(expect.arrayContaining(["connect", "openOffline"]));
  expect([output.length, ...imports, ...moduleIds.filter((id) => !id.startsWith(folder))]).toEqual([1]);
  // This guards against accidents, such as a large import. When the entry outgrows it, set it to the
  // new size plus a tenth. Never shorten code to save bytes.
  expect(gzipSync(code, { level: 9 }).length).toBeLessThanOrEqual(28_500);
});
