import { createHash } from "node:crypto";
import { readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join, sep } from "node:path";
import react from "@vitejs/plugin-react";
import { defineConfig, type Plugin } from "vitest/config";

export default defineConfig({
  plugins: [react(), serviceWorker()],
  // The tests start a real cluster.
  test: { testTimeout: 120_000, hookTimeout: 120_000 },
});

/** Adds src/service-worker.js to the build, with a list of all built files and a hash of their contents. */
function serviceWorker(): Plugin {
  return {
    name: "service-worker",
    writeBundle({ dir = "dist" }) {
      const files = readdirSync(dir, { recursive: true, encoding: "utf8" }).filter(
        // Many web servers don't serve hidden files.
        (file) => statSync(join(dir, file)).isFile() && !file.split(sep).some((name) => name.startsWith(".")),
      );
      const hash = createHash("sha256");
      for (const file of files) hash.update(readFileSync(join(dir, file)));
      const urls = files.map((file) => file.split(sep).map(encodeURIComponent).join("/"));
      const build = JSON.stringify({ hash: hash.digest("hex"), urls });
      const code = readFileSync("src/service-worker.js", "utf8");
      writeFileSync(join(dir, "service-worker.js"), `self.BUILD = ${build};\n${code}`);
    },
  };
}
