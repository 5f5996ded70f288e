import { expect, it } from "vitest";
import { type Cell, type Cells, EVENT_NAMES, EVENTS } from "../../core/metadata/kinds-and-events/cells.ts";
import { FIELDS } from "../../core/metadata/kinds-and-events/fields.ts";
import { DATA } from "./kinds.ts";

interface Row {
  readonly name: string;
  readonly cells: Cells;
}

const HEAD = `# What is kept

This page shows what happens to each kind of data and configuration in a restart, a move, a restore, an export and an upgrade. If something is *left out* or
*refused*, the command tells you. The page is generated from the table that the tests check (\`test/core/metadata/kinds-and-events\`, \`test/e2e/kinds-and-events\`).

- The column \`restore --into\` assumes \`--tokens\`. A restore doesn't bring back a [right that was revoked later](../operate/restore.md#restore-a-whole-cluster).
- \`restore --bucket\` brings back deleted records. Like an import, it makes new writes, so each record starts a new history with a new author.
- The export is imported into another cluster, whose buckets have the same default TTLs.
- The upgrade starts from the last release.`;

function page(): string {
  const reasons: string[] = [];
  const textOf = (cell: Cell): string => {
    if (cell.is === "kept") return cell.is;
    if (!reasons.includes(cell.why)) reasons.push(cell.why);
    return `**${cell.is}** (${reasons.indexOf(cell.why) + 1})`;
  };
  const tableOf = (rows: readonly Row[]): string => {
    // Kinds that fare alike share a line.
    const alike = Map.groupBy(rows, ({ cells }) => EVENT_NAMES.map((event) => textOf(cells[event])).join(" | "));
    const lines = [...alike].map(
      ([cells, some]) => `| ${[...new Set(some.map(({ name }) => name))].join("; ")} | ${cells} |`,
    );
    return [`| | ${Object.values(EVENTS).join(" | ")} |`, `|---${"|---".repeat(EVENT_NAMES.length)}|`, ...lines].join(
      "\n",
    );
  };
  const data = tableOf(DATA.map((kind) => ({ ...kind, name: kind.group ?? kind.name })));
  const configuration = tableOf(Object.values(FIELDS));
  const why = reasons.map((reason, i) => `${i + 1}. ${reason}`).join("\n");
  const types =
    "Each type, and siblings, are tried with and without a TTL, in a bucket with and without a default TTL.";
  return `${HEAD}\n\n## Data\n${types}\n\n${data}\n\n## Configuration\n\n${configuration}\n\n## Why\n\n${why}\n`;
}

it("docs/reference/what-is-kept.md shows the table (`npx vitest run test/e2e/kinds-and-events/page.test.ts -u` writes the page)", async () => {
  await expect(page()).toMatchFileSnapshot("../../../docs/reference/what-is-kept.md");
});
