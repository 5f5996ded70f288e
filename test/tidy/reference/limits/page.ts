import { table } from "../markdown.ts";
import { ACCESS } from "./access.ts";
import { APPLICATIONS } from "./applications.ts";
import { DATA } from "./data.ts";
import { OPERATION } from "./operation.ts";
import { PROTOCOLS } from "./protocols.ts";
import { REDIS } from "./redis.ts";
import type { Section } from "./section.ts";

const INTRODUCTION = `# Limits

This page lists Starling's fixed limits and its most important timeouts. The last column names the setting that changes a limit, or the [error](errors.md) that
you get when you exceed it. The sizes of keys, values and requests are settings: see \`limits.*\` in [All settings](settings.md).

\`npm run reference\` writes this page from the tables in \`test/tidy/reference/limits\`, which import the source's constants and defaults.
`;

const PARTS: Readonly<Record<string, readonly Section[]>> = {
  Data: DATA,
  Applications: [...APPLICATIONS, ...ACCESS],
  Protocols: [...REDIS, ...PROTOCOLS],
  Operation: OPERATION,
};

function blocksOf({ heading, before, rows, after }: Section): string[] {
  const cells = rows.map(([limit, value, settingOrError = ""]) => [limit, value, settingOrError]);
  return [
    `### ${heading}\n`,
    ...(before ? [`${before}\n`] : []),
    table(["limit", "value", "setting or error"], cells),
    ...(after ? [`${after}\n`] : []),
  ];
}

/** The text of docs/reference/limits.md. */
export function limitsPage(): string {
  const parts = Object.entries(PARTS).flatMap(([part, sections]) => [`## ${part}\n`, ...sections.flatMap(blocksOf)]);
  return [INTRODUCTION, ...parts].join("\n");
}
