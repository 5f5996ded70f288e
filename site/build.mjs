// Builds the site into dist/html, from a copy of the pages in dist/pages. It fails on a dead link.
import { cpSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { build } from "vitepress";
import { deadLinks } from "./links.mjs";
import { collectFiles } from "./pages.mjs";

const SITE = import.meta.dirname;
const PAGES = join(SITE, "dist/pages");

rmSync(join(SITE, "dist"), { recursive: true, force: true });
for (const [name, content] of collectFiles()) {
  mkdirSync(dirname(join(PAGES, name)), { recursive: true });
  writeFileSync(join(PAGES, name), content);
}
// Mermaid comes ready for browsers, and bundling it again would only slow the build.
for (const name of ["mermaid.esm.min.mjs", "chunks"])
  cpSync(join(SITE, "node_modules/mermaid/dist", name), join(PAGES, "public/mermaid", name), {
    recursive: true,
    filter: (path) => !path.endsWith(".map"),
  });

await build(SITE);

const dead = deadLinks(join(SITE, "dist/html"));
for (const link of dead) console.error(`dead link in ${link}`);
process.exitCode = dead.length > 0 ? 1 : 0;
