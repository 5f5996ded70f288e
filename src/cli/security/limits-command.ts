import { Command } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { formatSize, parseSizeBytes } from "../../runtime/config/units.ts";
import { sha256 } from "../../runtime/env/real/env.ts";
import { meteredName } from "../../security/oidc/person.ts";
import { contextOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";
import { ifMatch, merged, retryOnMismatch } from "../framework/stored-options.ts";

type Limits = Omit<ResponseOf<"GET /v1/limits">["limits"][number], "who">;
type SetOptions = Partial<Record<keyof Limits, string>>;

const NAMES = ["reads", "writes", "bytes", "streams", "connections"] as const;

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
          ["who", ...NAMES],
          response.limits.map((limits) => [limits.who, ...NAMES.map((name) => textOf(limits, name))]),
        ),
      );
    });
  return withExamples(command, ["all of them", "limits ls"]);
}

function textOf(limits: Limits, name: keyof Limits): string | undefined {
  const value = limits[name];
  if (value === undefined) return undefined;
  if (name === "streams" || name === "connections") return String(value);
  return `${name === "bytes" ? formatSize(value) : value}/s`;
}

function setCommand(): Command {
  const command = new Command("set")
    .description(
      "limit each client that has this role or label, at each node; omitted options keep their values, and none removes one",
    )
    .argument(
      "<who>",
      "a role, the label of a token, a user (shop:ada), each user of an issuer ('shop:*'), or `anonymous`: each address whose clients send no token",
    )
    .option("--reads <rate>", "read requests: 100/s")
    .option("--writes <rate>", "writes; each item of a batch counts: 100/s")
    .option("--bytes <rate>", "data that the client sends: 10MiB/s")
    .option("--streams <n>", "concurrent streams of events or lines, and editor sessions")
    .option("--connections <n>", "concurrent connections; each counts toward the client that used it last")
    .action(async (who: string, options: SetOptions, self: Command) => {
      const { out, client } = contextOf(self);
      if (NAMES.every((name) => options[name] === undefined))
        throw new CliError(EXIT.usage, "name a limit, such as --writes 100/s; `limits rm` removes all limits");
      const limits = await retryOnMismatch(() => setLimits(client, who, options));
      if (!limits)
        return out.result({ who, removed: true }, () => out.line(`${who} has no limits of its own any more`));
      const summary = NAMES.filter((name) => name in limits).map((name) => `${name} ${textOf(limits, name)}`);
      out.result(limits, () => out.line(`${who} is now limited at each node: ${summary.join(", ")}`));
    });
  return withExamples(
    command,
    ["of one application", "limits set till --writes 100/s --streams 20"],
    ["for everybody with a role", "limits set reader --reads 1000/s"],
    ["remove one limit, and keep the others", "limits set till --streams none"],
  );
}

/** Resolves with null if no limit remains. Limits have no version of their own, so the condition is the whole configuration's version. */
async function setLimits(client: NodeClient, who: string, options: SetOptions): Promise<Limits | null> {
  const { version, limits: all } = await client.get("/v1/limits");
  // A user's limits are stored under the name that the user has as an author.
  const asUser = meteredName({ issuers: { has: () => true }, apiTokens: new Map() }, who, sha256);
  const stored = all.find((entry) => entry.who === asUser) ?? all.find((entry) => entry.who === who);
  if (!stored && who === "anonymous" && (options.reads === undefined || options.writes === undefined))
    throw new CliError(
      EXIT.usage,
      "these limits replace the default rate limit of callers without a token: name both --reads and --writes, as a rate or as none",
    );
  const limits = {
    reads: merged(options.reads, stored?.reads, (text) => rateOf(text, "--reads")),
    writes: merged(options.writes, stored?.writes, (text) => rateOf(text, "--writes")),
    bytes: merged(options.bytes, stored?.bytes, (text) => parseSizeBytes(text.replace(/\/s$/, ""))),
    streams: merged(options.streams, stored?.streams, (text) => wholeNumber(text, "--streams")),
    connections: merged(options.connections, stored?.connections, (text) => wholeNumber(text, "--connections")),
  };
  const [path, headers] = [`/v1/limits/${encodeURIComponent(who)}` as const, ifMatch(version)];
  if (NAMES.some((name) => limits[name] !== undefined)) return client.json("PUT", path, limits, { headers });
  await client.send("DELETE", path, headers);
  return null;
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
