import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";
import { build } from "rolldown";
import { expect, test } from "vitest";

test("`connect` and `openOffline` have at most 22,750 bytes, minified and gzipped, and no dependency", async () => {
  const folder = fileURLToPath(new URL("../../../src/client/", import.meta.url));
  const { output } = await build({
    input: `${folder}offline/index.ts`,
    platform: "browser",
    write: false,
    output: { format: "esm", minify: true, comments: false },
  });
  const [{ code, exports, imports, moduleIds }] = output;
  expect(exports).toEqual(expect.arrayContaining(["connect", "openOffline"]));
  expect([...imports, ...moduleIds.filter((id) => !id.startsWith(folder))]).toEqual([]);
  expect(gzipSync(code, { level: 9 }).length).toBeLessThanOrEqual(22_750);
});
