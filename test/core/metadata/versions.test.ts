import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { LEVEL_KNOWN } from "../../../src/kernel/features.ts";
import { SCHEMA_VERSION } from "../../../src/storage/sqlite/schema.ts";

test("the manual says which feature levels and store schemas this version knows", () => {
  const manual = readFileSync(new URL("../../../docs/operate/upgrade.md", import.meta.url), "utf8");
  const { version } = JSON.parse(readFileSync(new URL("../../../package.json", import.meta.url), "utf8"));
  const upTo = (last: number): string => Array.from({ length: last }, (_, i) => i + 1).join(", ");
  expect(manual).toContain(`| \`${version}+…\` | ${upTo(LEVEL_KNOWN)} | ${upTo(SCHEMA_VERSION)} |\n`);
});
