import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { writeProject } from "../../src/cli/new/project.ts";

// test/e2e/new-project.test.ts writes a project, and runs it.

function emptyFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), "starling-new-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return folder;
}

test.each([
  ["README.md", "mine"],
  [".gitignore", "mine"],
  ["src", "a file in the place of a folder"],
  ["vendor/starlingdb.tgz", "mine"],
  ["package.json", '{"dependencies": {"starlingdb": "1", "react": "19"}}'],
  ["package.json", '{"name": "mine", "dependencies": {"starlingdb": "1"}}'],
])("`starling new` writes nothing if %s exists: %s", async (path, text) => {
  const folder = emptyFolder();
  mkdirSync(dirname(join(folder, path)), { recursive: true });
  writeFileSync(join(folder, path), text);
  await expect(writeProject(folder, () => {})).rejects.toMatchObject({
    lines: [expect.stringContaining("nothing was written"), `  ${join(folder, path)}`],
  });
  expect(readdirSync(folder)).toEqual([path.split("/")[0]]);
  expect(readFileSync(join(folder, path), "utf8")).toBe(text);
});

test("`starling new` doesn't write through a link whose target is missing", async () => {
  const folder = emptyFolder();
  symlinkSync(join(folder, "target"), join(folder, "index.html"));
  await expect(writeProject(folder, () => {})).rejects.toThrow("index.html");
  expect(readdirSync(folder)).toEqual(["index.html"]);
});
