import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";
import { build } from "rolldown";
import { expect, test } from "vitest";

test("`connect` and `openOffline` have at most 22,500 bytes, minified and gzipped, and no dependency", async () => {
  const folder = fileURLToPath(new URL("../../../src/client/", import.meta.url));
  const { output } = await build({
    input: `${folder}offline/index.ts`,
    platform: "browser",
    // The package has this in a file of its own, which is loaded on demand (bin/bundle.mjs).
    external: [/legacy\/wire\.ts$/],
    write: false,
    output: { format: "esm", minify: true, comments: false },
  });
  const [{ code, exports, imports, moduleIds }] = output;
  expect(exports).toEqual(expect.arrayContaining(["connect", "openOffline"]));
  expect([output.length, ...imports, ...moduleIds.filter((id) => !id.startsWith(folder))]).toEqual([1]);
  expect(gzipSync(code, { level: 9 }).length).toBeLessThanOrEqual(22_500);
});
