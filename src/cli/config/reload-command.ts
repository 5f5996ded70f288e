import { Command } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { contextOf, withExamples } from "../framework/context.ts";

type Changed = ResponseOf<"POST /v1/reload">["changed"][number];

/** `starling reload`: makes a running node read its settings again. */
export function reloadCommand(): Command {
  const command = new Command("reload")
    .description(
      "make a running node read its configuration file again; prints which new values apply now, and which ones need a restart (exit code 1)",
    )
    .action(async (_options, self: Command) => {
      const { out, client } = contextOf(self);
      const response = await client.json("POST", "/v1/reload");
      const { node, changed, waiting } = response;
      const rows = (list: readonly Changed[], appliesWhen: string): string[][] =>
        list.map(({ name, before, after }) => [name, before || "none", after || "none", appliesWhen]);
      const show = (): void => {
        if (changed.length + waiting.length === 0) out.line(`${node} has these settings already`);
        else
          out.table(
            ["setting", "before", "after", "holds"],
            [...rows(changed, "now"), ...rows(waiting, "after a restart")],
          );
      };
      const missing = waiting.map(({ name }) => `${name} keeps its old value: restart ${node} to apply the new one`);
      out.outcome(response, missing, show);
    });
  return withExamples(
    command,
    ["after a change of its file", "reload"],
    ["another node", "reload --node http://127.0.0.1:7011"],
  );
}
