import { makeProgram } from "../../../src/cli/program.ts";
import { SETTING_NAMES } from "../../../src/runtime/config/settings.ts";
import { table } from "./markdown.ts";

type Command = ReturnType<typeof makeProgram>;
type Option = Command["options"][number];

const INTRODUCTION = `# Commands

\`starling COMMAND --help\` explains each argument and option, and shows examples. \`starling --help\` lists the exit codes.

\`npm run reference\` writes this page from the commands themselves.
`;

function never(): never {
  throw new Error("no command runs here");
}

/** The text of docs/reference/cli.md: a table of the single commands, and one for each group. */
export function cliPage(): string {
  const program = makeProgram({
    version: "0",
    main: "",
    runNode: never,
    waitFor: never,
    recover: never,
    openRestoring: never,
  });
  const global = program.options.map(({ flags, envVar, description }) => [
    `\`${flags}\``,
    envVar ? `\`${envVar}\`` : "",
    description,
  ]);
  const commands = visible(program).sort((a, b) => (a.name() < b.name() ? -1 : 1));
  const isGroup = (command: Command): boolean => command.commands.length > 0;
  return [
    INTRODUCTION,
    `## Options of all commands\n\n${table(["option", "variable", "meaning"], global)}`,
    `## Single commands\n\n${tableOf(commands.filter((command) => !isGroup(command)))}`,
    ...commands.filter(isGroup).map((group) => `## ${group.name()}\n\n${tableOf(withAllBelow(group))}`),
  ].join("\n");
}

/** Without hidden commands, and without `help`. */
function visible(parent: Command): Command[] {
  return parent
    .createHelp()
    .visibleCommands(parent)
    .filter((command) => parent.commands.includes(command));
}

function withAllBelow(command: Command): Command[] {
  return [command, ...visible(command).flatMap(withAllBelow)];
}

function tableOf(commands: readonly Command[]): string {
  const rows = commands.map((command) => {
    const words = command.registeredArguments.map((argument) => {
      const name = `${argument.name()}${argument.variadic ? "..." : ""}`;
      return argument.required ? `<${name}>` : `[${name}]`;
    });
    return [`\`${[lineOf(command), ...words].join(" ")}\``, command.description(), optionsOf(command)];
  });
  return table(["command", "what it does", "options"], rows);
}

function lineOf(command: Command): string {
  const parent = command.parent as Command | null;
  return parent ? `${lineOf(parent)} ${command.name()}`.trim() : "";
}

function optionsOf({ options }: Command): string {
  const isSetting = ({ long }: Option): boolean => SETTING_NAMES.some((name) => long === `--${name}`);
  const own = options.filter((option) => !option.hidden && !isSetting(option));
  const texts = own.map(({ flags, mandatory }) => `\`${flags}\`${mandatory ? " (required)" : ""}`);
  return [...texts, ...(options.some(isSetting) ? ["[settings](settings.md) as flags"] : [])].join(", ");
}
