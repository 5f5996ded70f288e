import { Command } from "commander";
import { READ_IF } from "../../runtime/config/aliases.ts";
import { namesInUse, VARIABLES_ELSEWHERE } from "../../runtime/config/aliases-in-use.ts";
import { configExportCommand } from "../apply/export-command.ts";
import { outputOf, withExamples } from "../framework/context.ts";
import { configGetCommand } from "./config-get.ts";
import { environmentNow, startSettings, withSettings } from "./config-sources.ts";
import { configTextCommand } from "./config-text.ts";
import { declaredBucketsCommand } from "./declared-buckets.ts";

// `starling config`: the settings of a node, and the configuration that the cluster shares.

export function configCommand(): Command {
  const check = withSettings(new Command("check"))
    .description("check a node's settings, and print each value and where it comes from")
    .action((_options, command: Command) => {
      const out = outputOf(command);
      const { settings } = startSettings(command);
      out.result(
        settings.map(({ name, shown, from }) => ({ name, value: shown, from })),
        () =>
          out.table(
            ["setting", "value", "from"],
            settings.map(({ name, shown, from }) => [name, shown, from === "default" ? out.color.dim(from) : from]),
          ),
      );
      const foreignVariables = namesInUse(environmentNow());
      if (out.json)
        for (const { name, here, isRead } of foreignVariables)
          out.note(`${name}${isRead ? "" : " (not read)"}: ${here}`);
      else if (foreignVariables.length > 0) {
        out.line();
        out.table(
          ["name in other systems", "read", "here"],
          foreignVariables.map(({ name, here, isRead }) => [name, isRead ? "yes" : out.color.yellow("no"), here]),
        );
      }
    });
  withExamples(
    check,
    ["a file, with one value changed", "config check --config starling.toml --gossip.bind 127.0.0.2:7946"],
    ["what the environment says", "config check --json"],
  );
  check.addHelpText("after", `\n${namesText()}`);
  return new Command("config")
    .description("check a node's settings, and show the configuration of its cluster")
    .addCommand(check)
    .addCommand(configGetCommand())
    .addCommand(configExportCommand())
    .addCommand(declaredBucketsCommand())
    .addCommand(configTextCommand());
}

function namesText(): string {
  const width = Math.max(...VARIABLES_ELSEWHERE.map(({ name }) => name.length));
  const lines = VARIABLES_ELSEWHERE.map(({ name, here }) => `  ${name.padEnd(width)}  ${here}`);
  return [`Variables of other systems, which are read if ${READ_IF} is true, and what they are here:`, ...lines].join(
    "\n",
  );
}
