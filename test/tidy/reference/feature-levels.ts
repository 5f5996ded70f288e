import { readFileSync } from "node:fs";
import { BASE_LEVEL, FEATURES, LEVEL_KNOWN } from "../../../src/kernel/features.ts";

const TABLE = "src/kernel/features.ts";

const INTRO = `# Feature levels

Every cluster that serves data has at least feature level ${BASE_LEVEL}. This page lists what each higher level adds. A request that needs a higher level
than the cluster's is refused with \`level-not-final\`. [Upgrades](../operate/upgrade.md#feature-levels) explains how to raise the level.

\`npm run reference\` generates this page from \`${TABLE}\`.
`;

/** The comment above a feature's row, as one line. Its links start at the repository's root. */
function descriptionOf(feature: string, source: string): string {
  const comment = new RegExp(String.raw`/\*\*((?:(?!\*/)[^])*)\*/\n  ${feature}: \d+,`).exec(source)?.[1];
  if (comment === undefined) throw new Error(`${TABLE}: the feature ${feature} has no comment`);
  return comment
    .replaceAll(/\n +\* +/g, " ")
    .replaceAll("](docs/", "](../")
    .trim();
}

export function featureLevelsPage(): string {
  const source = readFileSync(TABLE, "utf8");
  let page = INTRO;
  for (let level = BASE_LEVEL + 1; level <= LEVEL_KNOWN; level++) {
    page += `\n## Level ${level}\n\n`;
    for (const [feature, itsLevel] of Object.entries(FEATURES))
      if (itsLevel === level) page += `- ${descriptionOf(feature, source)}\n`;
  }
  return page;
}
