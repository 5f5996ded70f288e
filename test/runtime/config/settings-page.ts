import type { Setting } from "../../../src/runtime/config/settings.ts";
import { environmentName, SETTING_NAMES, SETTINGS, type SettingName } from "../../../src/runtime/config/settings.ts";

const INTRODUCTION = `# All settings

A setting is a key in the configuration file (\`[log]\` with \`level = "debug"\`), a flag of \`starling node\` (\`--log.level debug\`) and an environment
variable (\`STARLING_LOG_LEVEL=debug\`). Flags override variables, and variables override the file. \`starling config check\` prints the value of each
setting and where it comes from.

The column "changes" says when a changed file takes effect: **live** settings at the next \`starling reload\`, all others at the next start of the node.
[Configuration](../operate/configuration.md#node-settings) explains both.
`;

/** The text of docs/reference/settings.md: a table for each section. */
export function settingsPage(): string {
  const sections = new Map<string, SettingName[]>();
  for (const name of SETTING_NAMES) {
    const [section = ""] = name.split(".");
    sections.set(section, [...(sections.get(section) ?? []), name]);
  }
  return [INTRODUCTION, ...[...sections].map(([section, names]) => tableOf(section, names))].join("\n");
}

function tableOf(section: string, names: readonly SettingName[]): string {
  const rows = names.map((name) => {
    const { fallback, derived = "", about, isLive }: Setting<unknown> = SETTINGS[name] as Setting<unknown>;
    const other = SETTING_NAMES.some((one) => one === derived) ? `as \`${derived}\`` : derived;
    const otherwise = fallback === null ? other : fallback === "" ? "none" : `\`${fallback}\``;
    const cells = [`\`${name}\``, otherwise, isLive ? "**live**" : "restart", `\`${environmentName(name)}\``, about];
    return `| ${cells.map((cell) => cell.replaceAll("|", "\\|")).join(" | ")} |`;
  });
  return [`## ${section}`, "", "| name | default | changes | environment variable | meaning |", "|---|---|---|---|---|"]
    .concat(rows, "")
    .join("\n");
}
