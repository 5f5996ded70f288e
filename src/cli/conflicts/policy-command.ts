import { Command, Option } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { POLICY_NAMES } from "../../core/conflicts/policy-names.ts";
import { contextOf, withExamples } from "../framework/context.ts";
import { exactText } from "../framework/exact-json.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";
import type { Output } from "../output/output.ts";
import { writeHeaders } from "../records/write-options.ts";

type FullPolicy = Extract<ResponseOf<"GET /v1/policies/{bucket}">["policy"], { show: "region-order" }>;
/** Any policy, including one that a user has typed and no node has validated yet. */
type Policy = { readonly show: string } & Partial<Omit<FullPolicy, "show">>;

type PolicyView = ResponseOf<"GET /v1/policies">["policies"][number];

/** `starling policy`: chooses which of several concurrent values wins in a bucket. */
export function policyCommand(): Command {
  return new Command("policy")
    .description("conflict policies: which of several concurrent values wins in a bucket, on all nodes")
    .addCommand(listCommand())
    .addCommand(getCommand())
    .addCommand(setCommand())
    .addCommand(simulateCommand())
    .addCommand(historyCommand());
}

function listCommand(): Command {
  const command = new Command("ls")
    .description("list the buckets and the prefixes of keys that have their own policy")
    .action(async (_options, self: Command) => {
      const { out, client } = contextOf(self);
      const response = await client.get("/v1/policies");
      out.result(response, () => showPolicies(out, response.policies));
    });
  return withExamples(command, ["all of them", "policy ls"]);
}

function getCommand(): Command {
  const command = new Command("get")
    .description("show the policy that applies to a bucket")
    .argument("<bucket>")
    .addOption(prefixOption())
    .action(async (bucket: string, { prefix }: PrefixOptions, self: Command) => {
      const { out, client } = contextOf(self);
      const response = await client.get(pathOf(bucket, prefix));
      out.result(response, () => showPolicies(out, [response]));
    });
  return withExamples(command, ["version 0 is the default", "policy get carts"]);
}

interface PrefixOptions {
  readonly prefix?: string;
}

function prefixOption(): Option {
  return new Option("--prefix <text>", "for keys that begin with this text; the longest matching prefix applies");
}

interface PolicyOptions extends PrefixOptions {
  readonly regions?: string;
  readonly settle?: boolean;
}

const POLICIES = POLICY_NAMES.join(", ");

/** Adds the arguments and options that name a policy, and the keys to which it applies. */
function withPolicy(command: Command, policies: string): Command {
  return command
    .argument("<bucket>")
    .argument("<policy>", policies)
    .option(
      "--regions <list>",
      "for region-order: the regions whose values win, the most important first, such as eu,us,ap",
    )
    .option("--settle", "also resolve the conflicts that this policy can decide")
    .addOption(prefixOption());
}

function policyFrom(show: string, { regions, settle }: PolicyOptions): Policy {
  if (show === "region-order" && regions === undefined)
    throw new CliError(EXIT.usage, "region-order needs the order of the regions: add --regions eu,us,ap");
  return { show, ...(regions !== undefined && { regions: regions.split(",") }), ...(settle && { settle }) };
}

interface SetOptions extends PolicyOptions {
  readonly w?: string;
  readonly r?: string;
  readonly ifVersion?: string;
  readonly reason?: string;
}

function setCommand(): Command {
  const command = withPolicy(new Command("set"), `${POLICIES}, or default`)
    .description("set a bucket's policy; `default` removes it")
    .option(
      "--w <level>",
      "default level for writes: which nodes must have a write on disk before it is confirmed: node, 2, quorum, all …",
    )
    .option("--r <level>", "default level for reads: which nodes a read must consult: node, session, quorum, all …")
    .option("--if-version <version>", "only if the policy still has this version (0: never set)")
    .option("--reason <text>", "the reason for the change, which is stored with it")
    .action(async (bucket: string, show: string, options: SetOptions, self: Command) => {
      const { out, client } = contextOf(self);
      const condition = options.ifVersion === undefined ? {} : { "if-match": `"${options.ifVersion}"` };
      const headers = {
        ...writeHeaders({ ...(options.reason !== undefined && { reason: options.reason }) }),
        ...condition,
      };
      const path = pathOf(bucket, options.prefix);
      const keys = `${bucket}${options.prefix === undefined ? "" : `/${options.prefix}…`}`;
      if (show === "default") {
        await client.send("DELETE", path, headers);
        out.result({ bucket, policy: null }, () => out.line(`${keys} uses the default policy again`));
        return;
      }
      const policy: Policy = {
        ...policyFrom(show, options),
        ...(options.w !== undefined && { w: options.w }),
        ...(options.r !== undefined && { r: options.r }),
      };
      const before = await fetchCurrentPolicy(client, path);
      const response = await client.json("PUT", path, policy, { headers });
      for (const option of before ? lostOptions(before, policy) : [])
        out.note(
          `this replaced the whole policy, so ${keys} no longer has ${option}: to keep it, set the policy again with that option`,
        );
      out.result(response, () => out.line(`${keys} has policy ${textOf(policy)} (version ${response.version})`));
    });
  return withExamples(
    command,
    ["keep concurrent values visible", 'policy set carts siblings --reason "sums were lost"'],
    ["the first region's value wins", "policy set prices region-order --regions eu,us,ap"],
    ["only for keys with a prefix, and resolved automatically", "policy set carts union --prefix wish/ --settle"],
    ["only if nobody changed it meanwhile", "policy set carts union --if-version 17"],
    ["writes reach a majority of all nodes before they are acknowledged", "policy set orders lww --w quorum"],
    ["return to the default", "policy set carts default"],
  );
}

function lostOptions(before: Policy, after: Policy): string[] {
  const levels = (["w", "r"] as const).filter((level) => before[level] !== undefined && after[level] === undefined);
  return [
    ...(before.settle && !after.settle ? ["--settle"] : []),
    ...levels.map((level) => `--${level} ${before[level]}`),
  ];
}

/** The policy that these keys have of their own. Null if they have none, or if the caller may set the policy, but not read it. */
async function fetchCurrentPolicy(client: NodeClient, path: ReturnType<typeof pathOf>): Promise<Policy | null> {
  try {
    const { policy, isDefault } = await client.get(path);
    return isDefault ? null : policy;
  } catch (error) {
    if (error instanceof CliError && error.exitCode !== EXIT.unreachable) return null;
    throw error;
  }
}

type Simulated = ResponseOf<"POST /v1/policies/{bucket}/simulate">;

function simulateCommand(): Command {
  const command = withPolicy(new Command("simulate"), POLICIES)
    .description("show what a policy would change, without setting it")
    .option("--limit <n>", "how many changes to show", "20")
    .action(async (bucket: string, show: string, options: PolicyOptions & { limit: string }, self: Command) => {
      const { out, client } = contextOf(self);
      const query = new URLSearchParams({ limit: options.limit });
      if (options.prefix !== undefined) query.set("prefix", options.prefix);
      const path = `${pathOf(bucket)}/simulate?${query}` as const;
      const response = await client.json("POST", path, policyFrom(show, options));
      out.result(response, () => showSimulated(out, response));
    });
  return withExamples(command, ["before it is set", "policy simulate carts union"]);
}

function showSimulated(out: Output, { open, past, changes }: Simulated): void {
  out.line(`${open.changes} of ${open.conflicts} open conflicts would show something else`);
  const unknown = past.unknown ? `; for ${past.unknown} the journal no longer has all values` : "";
  out.line(`${past.changes} of ${past.conflicts} in the journal would have${unknown}`);
  if (changes.length === 0) return;
  out.table(
    ["key", "settled", "before", "after"],
    changes.map(({ key, at, before, after }) => [key, at ?? "open", shortText(before), shortText(after)]),
  );
}

function shortText(value: unknown): string {
  const text = exactText(value);
  return text.length > 60 ? `${text.slice(0, 59)}…` : text;
}

function historyCommand(): Command {
  const command = new Command("history")
    .description("list the last policies of a bucket: who set them, and why")
    .argument("<bucket>")
    .addOption(prefixOption())
    .action(async (bucket: string, { prefix }: PrefixOptions, self: Command) => {
      const { out, client } = contextOf(self);
      const path = `${pathOf(bucket)}/history${queryOf(prefix)}` as const;
      const response = await client.get(path);
      out.result(response, () =>
        showPolicies(
          out,
          response.history.map((entry) => ({ ...entry, bucket })),
        ),
      );
    });
  return withExamples(command, ["newest first", "policy history carts"]);
}

function pathOf(bucket: string, prefix?: string): `/v1/policies/${string}` {
  return `/v1/policies/${encodeURIComponent(bucket)}${queryOf(prefix)}`;
}

function queryOf(prefix: string | undefined): "" | `?${string}` {
  return prefix === undefined ? "" : `?prefix=${encodeURIComponent(prefix)}`;
}

function showPolicies(out: Output, policies: readonly PolicyView[]): void {
  out.table(
    ["bucket", "policy", "version", "by", "at", "reason"],
    policies.map(({ bucket, prefix, policy, version, by, at, reason }) => [
      prefix === undefined ? bucket : `${bucket}/${prefix}…`,
      policy ? textOf(policy) : "default",
      version,
      by,
      at,
      reason ?? "",
    ]),
  );
}

function textOf({ show, regions, settle, w, r }: Policy): string {
  const levels = [...(w === undefined ? [] : [`w=${w}`]), ...(r === undefined ? [] : [`r=${r}`])];
  return [show, ...(regions ?? []), ...(settle ? ["(settles)"] : []), ...levels].join(" ");
}
