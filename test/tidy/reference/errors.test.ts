import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { errorsOf, INTERNAL_TYPES, SUBJECTS } from "../../../src/api/http/error-catalog/catalog.ts";
import { REFUSALS } from "../../../src/core/metadata/refusals.ts";
import { problemOf } from "../../../src/db/problems.ts";
import { InputError } from "../../../src/kernel/assert.ts";
import { Unavailable } from "../../../src/replica/api.ts";
import { ROOT, readTree } from "../tree.ts";

// Compares the catalog of errors with the types that the rest of the source throws.

const SLUG = "[a-z][a-z\\d-]*";
const UNAVAILABLE = new RegExp(`\\bnew Unavailable\\(\\s*"(${SLUG})",`, "g");

/** The ways in which the source names an error type. */
const PATTERNS = [
  UNAVAILABLE,
  `\\b(?:(?:Input|Problem|Starling)Error|(?:Raft)?Refusal|TableMissing|refuse|refusal|problem|super)\\(\\s*"(${SLUG})",`,
  `\\bslug(?::| =) "(${SLUG})"`,
  // The client passes the type after the message.
  `\\brefused\\([^;]*?,\\s*"(${SLUG})",?\\s*\\)`,
  // The HTTP server writes these problems itself.
  `\\bstatus: \\d+,\\s*type: "(${SLUG})"`,
  // Validators take the type as an argument, so these types are recognized by their names.
  `"((?:bad|no-such)-${SLUG}|${SLUG}-too-large)"`,
].map((pattern) => new RegExp(pattern, "g"));

/** Types that reach their error through a variable. */
const INDIRECT = ["http", "needs-barrier", "shard-not-open", "stranger"];

const source = ["src", "crdt"]
  .flatMap((folder) => readTree(join(ROOT, folder)))
  .filter(({ path }) => path.endsWith(".ts") && !/(?:\.test(?:-kit)?|error-types)\.ts$|error-catalog\//.test(path))
  .map(({ text }) => text)
  .join("\n");

const captured = (text: string, pattern: RegExp): string[] => [...text.matchAll(pattern)].map(([, slug = ""]) => slug);

const inSource = new Set([
  ...PATTERNS.flatMap((pattern) => captured(source, pattern)),
  ...Object.keys(REFUSALS),
  // The type for an invalid token is made from the token's purpose.
  ...captured(/^export type Purpose = "context".*/m.exec(source)?.[0] ?? "", /"(\w+)"/g).map(
    (purpose) => `bad-${purpose}`,
  ),
  ...INDIRECT.filter((slug) => source.includes(`"${slug}"`)),
]);

const rows = errorsOf(SUBJECTS);
const inCatalog = [...rows.map(({ type }) => type), ...Object.values(INTERNAL_TYPES).flat()];

describe("the catalog of errors", () => {
  it("has each error type of the source", () => {
    expect([...inSource].filter((slug) => !inCatalog.includes(slug))).toEqual([]);
  });

  it("has no other type, and no type twice", () => {
    expect(inCatalog.filter((slug, i) => !inSource.has(slug) || inCatalog.indexOf(slug) !== i)).toEqual([]);
  });

  it("gives each type the statuses that the source's tables have", () => {
    const unavailable = new Set(captured(source, UNAVAILABLE));
    const statusOf = (error: Error): number | undefined => problemOf(error)?.problem.status;
    const missing = [...inSource].flatMap((slug) => {
      const row = rows.find((other) => other.type === slug);
      const listed = row && row.status !== "varies" ? row.status : [];
      const ofTable = statusOf(new InputError(slug, ""));
      const expected = [
        // 400 is only the default, and the code that throws may give another status.
        ofTable === 400 ? undefined : ofTable,
        (REFUSALS as Readonly<Record<string, number>>)[slug],
        row && unavailable.has(slug) ? statusOf(new Unavailable(slug, "")) : undefined,
      ];
      return expected
        .filter((status) => status !== undefined && !listed.includes(status))
        .map((status) => `${slug} ${status}`);
    });
    expect(missing).toEqual([]);
  });
});
