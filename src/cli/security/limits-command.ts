import { Command } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { formatSize, parseSizeBytes } from "../../runtime/config/units.ts";
import { contextOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";

type Limits = Omit<ResponseOf<"GET /v1/limits">["limits"][number], "who">;

/** `starling limits`: limits the requests and connections of each client. */
export function limitsCommand(): Command {
  return new Command("limits")
    .description("how many requests and connections each client may have at each node")
    .addCommand(listCommand())
    .addCommand(setCommand())
    .addCommand(removeCommand());
}

function listCommand(): Command {
  const command = new Command("ls")
    .description("list the limits that apply")
    .action(async (_options, self: Command) => {
      const { out, client } = contextOf(self);
      const response = await client.get("/v1/limits");
      out.result(response, () =>
        out.table(
          ["who", "reads", "writes", "bytes", "streams", "connections"],
          response.limits.map(({ who, reads, writes, bytes, streams, connections }) => [
            who,
            reads && `${reads}/s`,
            writes && `${writes}/s`,
            bytes && `${formatSize(bytes)}/s`,
            streams,
            connections,
          ]),
        ),
      );
    });
  return withExamples(command, ["all of them", "limits ls"]);
}

function setCommand(): Command {
  const command = new Command("set")
    .description("limit each client that has this role or label, at each node; omitted options are unlimited")
    .argument(
      "<who>",
      "a role, the label of a token, a user (shop:ada), each user of an issuer ('shop:*'), or `anonymous`: each address whose clients send no token",
    )
    .option("--reads <rate>", "read requests: 100/s")
    .option("--writes <rate>", "writes; each item of a batch counts: 100/s")
    .option("--bytes <rate>", "data that the client sends: 10MiB/s")
    .option("--streams <n>", "concurrent streams of events or lines, and editor sessions")
    .option("--connections <n>", "concurrent connections; each counts toward the client that used it last")
    .action(async (who: string, options: Partial<Record<keyof Limits, string>>, self: Command) => {
      const { out, client } = contextOf(self);
      const limits: Limits = {
        ...(options.reads !== undefined && { reads: rateOf(options.reads, "--reads") }),
        ...(options.writes !== undefined && { writes: rateOf(options.writes, "--writes") }),
        ...(options.bytes !== undefined && { bytes: parseSizeBytes(options.bytes.replace(/\/s$/, "")) }),
        ...(options.streams !== undefined && { streams: wholeNumber(options.streams, "--streams") }),
        ...(options.connections !== undefined && { connections: wholeNumber(options.connections, "--connections") }),
      };
      if (Object.keys(limits).length === 0)
        throw new CliError(EXIT.usage, "name a limit, such as --writes 100/s; `limits rm` removes all limits");
      const summary = Object.entries(options)
        .map(([name, value]) => `${name} ${value}`)
        .join(", ");
      const response = await client.json("PUT", `/v1/limits/${encodeURIComponent(who)}`, limits);
      out.result(response, () => out.line(`${who} is now limited at each node: ${summary}`));
    });
  return withExamples(
    command,
    ["of one application", "limits set till --writes 100/s --streams 20"],
    ["for everybody with a role", "limits set reader --reads 1000/s"],
  );
}

export function rateOf(text: string, name: string): number {
  return wholeNumber(text.replace(/\/s$/, ""), name, " a second, such as 100/s");
}

function wholeNumber(text: string, name: string, hint = ""): number {
  if (/^\d{1,12}$/.test(text)) return Number(text);
  throw new CliError(EXIT.usage, `${name} must be a whole number${hint}`);
}

function removeCommand(): Command {
  const command = new Command("rm")
    .description("remove the limits of a role or label")
    .argument("<who>", "the role or label, as in `limits set`")
    .action(async (who: string, _options, self: Command) => {
      const { out, client } = contextOf(self);
      await client.send("DELETE", `/v1/limits/${encodeURIComponent(who)}`);
      out.result({ who, removed: true }, () => out.line(`${who} has no limits of its own any more`));
    });
  return withExamples(command, ["by its name", "limits rm till"]);
}
