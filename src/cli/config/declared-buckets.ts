import { Argument, Command } from "commander";
import { contextOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { writeHeaders } from "../records/write-options.ts";

interface Options {
  readonly create?: boolean;
  readonly reason?: string;
}

const stateText = (on: boolean): string =>
  on ? "on: clients can write only to buckets that are declared or created" : "off: the first write creates a bucket";

/** `starling config declared-buckets-only`: shows or sets whether a write may create a bucket. */
export function declaredBucketsCommand(): Command {
  const command = new Command("declared-buckets-only")
    .description("refuse writes to buckets that nobody has declared or created")
    .addArgument(new Argument("[state]", "without it, the command prints the current state").choices(["on", "off"]))
    .option("--create", "with on: create the undeclared buckets that have records, so that they keep working")
    .option("--reason <text>", "the reason for the change, which is stored with it")
    .action(async (state: string | undefined, options: Options, self: Command) => {
      const { out, client } = contextOf(self);
      if (options.create && state !== "on") throw new CliError(EXIT.usage, "--create has an effect only with on");
      if (state === undefined) {
        const { version, config } = await client.get("/v1/config");
        const on = config.declaredBucketsOnly ?? false;
        return out.result({ version, on }, () => out.line(stateText(on)));
      }
      const request = { on: state === "on", create: options.create ?? false };
      const set = await client.json("PUT", "/cluster/declared-buckets-only", request, {
        headers: writeHeaders(options),
      });
      out.result(set, () => {
        if (set.created.length > 0) out.line(`created ${set.created.join(", ")}`);
        out.line(stateText(set.on));
      });
      for (const warning of set.warnings) out.note(`warning: ${warning}`);
    });
  return withExamples(
    command,
    ["keep the existing buckets, and refuse new ones", "config declared-buckets-only on --create"],
    ["let writes create buckets again", "config declared-buckets-only off"],
  );
}
