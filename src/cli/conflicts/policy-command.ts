import { Command, Option } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { POLICY_NAMES } from "../../core/conflicts/policy-names.ts";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { exactText } from "../framework/exact-json.ts";
import type { NodeClient } from "../framework/http-client.ts";
import { collect, conditionFor, ifReadable, retryOnMismatch, unreadable } from "../framework/stored-options.ts";
import { type Consent, requireConsent, YES } from "../output/consent.ts";
import type { Output } from "../output/output.ts";
import { writeHeaders } from "../records/write-options.ts";
import { queryOf as conflictQueryOf } from "./conflict-views.ts";
import {
  beginsToSettle,
  fieldsText,
  fieldsToSettle,
  namesEverything,
  type Policy,
  type PolicyOptions,
  policyAfter,
} from "./policy-change.ts";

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
    .option(
      "--field <name=policy>",
      "give a top-level field of maps its own policy, which also resolves its conflicts (repeatable). NAME=none removes one, and none all others",
      collect,
    )
    .addOption(prefixOption());
}

interface SetOptions extends PolicyOptions, Consent {
  readonly ifVersion?: string;
  readonly reason?: string;
}

function setCommand(): Command {
  const command = withPolicy(new Command("set"), `${POLICIES}, or default`)
    .description("set a bucket's policy; `default` removes it. Omitted options keep their values, and none removes one")
    .option("--no-settle", "leave conflicts open")
    .option(
      "--w <level>",
      "default level for writes: which nodes must have a write on disk before it is confirmed: node, 2, quorum, all …",
    )
    .option("--r <level>", "default level for reads: which nodes a read must consult: node, session, quorum, all …")
    .option("--if-version <version>", "only if the policy still has this version (0: never set)")
    .option("--reason <text>", "the reason for the change, which is stored with it")
    .option(...YES)
    .action((bucket: string, show: string, options: SetOptions, self: Command) =>
      setPolicy(contextOf(self), bucket, show, options),
    );
  return withExamples(
    command,
    ["keep concurrent values visible", 'policy set carts siblings --reason "sums were lost"'],
    ["the first region's value wins", "policy set prices region-order --regions eu,us,ap"],
    ["only for keys with a prefix, and resolved automatically", "policy set carts union --prefix wish/ --settle"],
    ["resolve one field automatically", "policy set support lww --prefix ticket/ --field lastActivity=max"],
    ["only if nobody changed it meanwhile", "policy set carts union --if-version 17"],
    ["writes reach a majority of all nodes before they are acknowledged", "policy set orders lww --w quorum"],
    ["remove that level, and keep the other options", "policy set orders lww --w none"],
    ["return to the default", "policy set carts default"],
  );
}

async function setPolicy({ out, client }: Context, bucket: string, show: string, options: SetOptions): Promise<void> {
  const { prefix, ifVersion, reason } = options;
  const path = pathOf(bucket, prefix);
  const keys = `${bucket}${prefix === undefined ? "" : `/${prefix}…`}`;
  let isUnreadable = false;
  await retryOnMismatch(async () => {
    const current = await ifReadable(client.get(path));
    const policy = policyAfter(show, options, current?.isDefault === false ? current.policy : null);
    const isComplete = namesEverything(show, options);
    isUnreadable = !current && !isComplete;
    const headers = {
      ...writeHeaders({ ...(reason !== undefined && { reason }) }),
      ...conditionFor(current?.version ?? null, ifVersion, isComplete),
    };
    const applied = policy ?? (await inheritedPolicy(client, bucket, prefix));
    const before = current?.policy ?? null;
    if (applied && beginsToSettle(before, applied)) await confirmSettling(client, bucket, applied, options);
    else if (applied) await confirmSettlingFields(client, bucket, fieldsToSettle(before, applied), options);
    if (!policy) {
      await client.send("DELETE", path, headers);
      return out.result({ bucket, policy: null }, () => out.line(`${keys} uses the default policy again`));
    }
    const response = await client.json("PUT", path, policy, { headers });
    out.result(response, () => out.line(`${keys} has policy ${textOf(policy)} (version ${response.version})`));
  }).catch((error: unknown) => {
    throw isUnreadable
      ? unreadable(error, `the policy of ${keys}`, "--w, --r, --field none, and --settle or --no-settle")
      : error;
  });
}

/** The policy that applies to a prefix without one of its own. Null for a whole bucket, or if the caller may not read it. */
async function inheritedPolicy(client: NodeClient, bucket: string, prefix: string | undefined): Promise<Policy | null> {
  if (prefix === undefined) return null;
  const shorter = [...prefix].slice(0, -1).join("") || undefined;
  return (await ifReadable(client.get(pathOf(bucket, shorter))))?.policy ?? null;
}

/** A policy that settles also discards the losing values of the conflicts that are open already. */
async function confirmSettling(client: NodeClient, bucket: string, policy: Policy, options: SetOptions): Promise<void> {
  if (options.yes) return;
  const { show, regions } = policy;
  const simulation = await ifReadable(
    simulate(client, bucket, { show, ...(regions && { regions }) }, "1", options.prefix),
  );
  const count = simulation?.open.complete ? simulation.open.conflicts : null;
  if (count === 0) return;
  const conflicts = count === null ? "the open conflicts" : `${count} open ${count === 1 ? "conflict" : "conflicts"}`;
  await requireConsent(
    options,
    `the policy ${show} will resolve ${conflicts} of bucket ${bucket}, and discard the losing values`,
  );
}

/** The count is an upper bound, because it includes the keys of longer prefixes that have their own policies. */
async function confirmSettlingFields(
  client: NodeClient,
  bucket: string,
  fields: readonly string[],
  options: SetOptions,
): Promise<void> {
  if (options.yes || fields.length === 0) return;
  const query = conflictQueryOf({ bucket, ...(options.prefix !== undefined && { prefix: options.prefix }) });
  // A caller with rules on keys gets a summary of those keys only, but isn't allowed to read the policy.
  const summary =
    (await ifReadable(client.get(pathOf(bucket)))) &&
    (await ifReadable(client.get(`/v1/conflicts/summary/fields?${query}`)));
  const groups = summary?.complete
    ? summary.groups.filter(({ field }) => field !== null && fields.includes(field))
    : null;
  const count = groups?.reduce((sum, { open }) => sum + open, 0);
  if (count === 0) return;
  const conflicts =
    count === undefined ? "the open conflicts" : `up to ${count} open ${count === 1 ? "conflict" : "conflicts"}`;
  await requireConsent(
    options,
    `the policy will resolve ${conflicts} of ${fields.join(", ")} in bucket ${bucket}, and discard the losing values`,
  );
}

type Simulated = ResponseOf<"POST /v1/policies/{bucket}/simulate">;

function simulate(
  client: NodeClient,
  bucket: string,
  policy: Policy,
  limit: string,
  prefix?: string,
): Promise<Simulated> {
  const query = new URLSearchParams({ limit, ...(prefix !== undefined && { prefix }) });
  return client.json("POST", `${pathOf(bucket)}/simulate?${query}` as const, policy);
}

function simulateCommand(): Command {
  const command = withPolicy(new Command("simulate"), POLICIES)
    .description("show what a policy would change, without setting it")
    .option("--limit <n>", "how many changes to show", "20")
    .action(async (bucket: string, show: string, options: PolicyOptions & { limit: string }, self: Command) => {
      const { out, client } = contextOf(self);
      // Like `policy set`, this keeps the stored policies of fields.
      const { isDefault, policy: current } = await client.get(pathOf(bucket, options.prefix));
      const stored = isDefault || !current.fields ? null : { show, fields: current.fields };
      const policy = policyAfter(show, options, stored) ?? { show };
      const response = await simulate(client, bucket, policy, options.limit, options.prefix);
      const print = (): void => showSimulated(out, response);
      if (response.open.complete && response.past.complete) return out.result(response, print);
      out.partial(response, ["not all conflicts were examined: narrow the keys with --prefix"], print);
    });
  return withExamples(
    command,
    ["before it is set", "policy simulate carts union"],
    ["for one field", "policy simulate support lww --prefix ticket/ --field lastActivity=max"],
  );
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

function textOf({ show, regions, settle, fields, w, r }: Policy): string {
  const levels = [...(w === undefined ? [] : [`w=${w}`]), ...(r === undefined ? [] : [`r=${r}`])];
  const ofRecord = [show, ...(regions ?? []), ...(settle ? ["(settles)"] : [])].join(" ");
  return [ofRecord + fieldsText(fields), ...levels].join(" ");
}
