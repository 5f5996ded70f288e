import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { campaignOf } from "./test-files.ts";

const FILES = {
  "passes.test.ts": 'it("a", () => expect(process.env.TEST_SEED).toBe("8"));',
  "fails.test.ts": 'it("b", () => expect("lost").toBe("kept"));',
  "rejects.test.ts": 'it("c", async () => { Promise.reject(new Error("stray")); await new Promise(setImmediate); });',
};

function campaignWith(...slices: string[][]) {
  const root = realpathSync(mkdtempSync(join(tmpdir(), "starling-slices-")));
  onTestFinished(() => rmSync(root, { recursive: true }));
  mkdirSync(join(root, "dist"));
  symlinkSync(resolve("node_modules"), join(root, "node_modules"), "junction");
  for (const [name, text] of Object.entries(FILES))
    writeFileSync(join(root, name), `import { expect, it } from "vitest";\n${text}`);
  return campaignOf(root, { name: "files", weight: 1, slices });
}

it("a file of a slice that fails or doesn't run gets a command of its own", async () => {
  const { failures } = await campaignWith(["passes.test.ts", "fails.test.ts", "gone.test.ts"], []).run(8);
  expect(failures).toMatchObject([
    { command: "TEST_SEED=8 npx vitest run fails.test.ts", message: expect.stringMatching(/^b: .*'lost'/) },
    { command: "TEST_SEED=8 npx vitest run gone.test.ts", message: expect.stringContaining("did not run") },
  ]);
});

it("an error outside of all tests fails the slice", async () => {
  const { failures } = await campaignWith(["rejects.test.ts"]).run(8);
  expect(failures).toEqual([{ message: expect.stringContaining("stray") }]);
});
