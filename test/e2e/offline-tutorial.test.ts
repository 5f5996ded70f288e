import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, expect, test } from "vitest";

// Follows docs/start/offline-application.md: changes the template's declaration as the page says, and runs the page's test.

const ROOT = fileURLToPath(new URL("../..", import.meta.url));
const read = (path: string): string => readFileSync(join(ROOT, path), "utf8");
const blocksOf = (language: string): string[] =>
  [...read("docs/start/offline-application.md").matchAll(/^```(\w+)\n(.*?)^```$/gms)].flatMap(([, name, code = ""]) =>
    name === language ? [code] : [],
  );
const [fields = "", opening = "", releaseTest = ""] = blocksOf("ts");

/** Empty lines separate the hunks of the page's diff. */
function patched(text: string, diff: string): string {
  return diff.split("\n\n").reduce((result, hunk) => {
    const side = (sign: string): string =>
      hunk
        .split("\n")
        .flatMap((line) => (line.startsWith(sign) ? [line.slice(1)] : []))
        .join("\n");
    if (!result.includes(side("-"))) throw new Error(`the template doesn't have these lines: ${side("-")}`);
    return result.replace(side("-"), () => side("+"));
  }, text);
}

test("the page's excerpts are in the template", () => {
  const unindented = (code: string): string => code.replace(/^ +/gm, "");
  expect(unindented(read("template/starling.config.ts"))).toContain(unindented(fields));
  expect(read("template/src/store.ts")).toContain(opening);
});

// Inside the checkout, where its packages are found.
const project = mkdtempSync(join(ROOT, "dist/tutorial-"));
afterAll(() => rmSync(project, { recursive: true, force: true }));
mkdirSync(join(project, "test"));
cpSync(join(ROOT, "template/starling.config.ts"), join(project, "test/version-1.ts"));
writeFileSync(
  join(project, "starling.config.ts"),
  patched(read("template/starling.config.ts"), blocksOf("diff").join("\n")),
);
writeFileSync(
  join(project, "test/release.ts"),
  releaseTest.replace("starlingdb/testing", "../../../src/testing/index.ts"),
);
// This adds the page's test to this file.
await import(join(project, "test/release.ts"));
