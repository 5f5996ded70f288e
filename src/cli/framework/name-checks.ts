import type { Command } from "commander";
import type { ResponseAt } from "../../api/http/response-types.ts";
import { contextOf, outputOf } from "./context.ts";
import { CliError, EXIT, type ExitCode } from "./exit.ts";
import type { NodeClient } from "./http-client.ts";
import { prefixWarnings } from "./pattern-warnings.ts";
import { splitPlace } from "./place.ts";
import { merged } from "./stored-options.ts";

// Warns on standard error about buckets and regions that don't exist. Many commands accept a bucket without records or a region without
// nodes, so a typo would go unnoticed. The warning changes neither the result nor the exit code.

/** When a command's names are looked up. `before`: the command may create or empty the bucket, or run forever. `after`: it does none of
 *  these. `on-failure`: success proves that the bucket exists. `never`: it is meant to create a bucket, or rejects unknown names itself. */
type When = "before" | "after" | "on-failure" | "never";

const COMMANDS_BY_TIME: Readonly<Record<When, readonly string[]>> = {
  before: [
    "bucket set",
    "bucket encrypt",
    "kv ttl",
    "doc watch",
    "hold give-back",
    "kv del",
    "kv reset",
    "kv disable",
    "kv remove",
    "kv clear",
    "kv remove-field",
  ],
  after: [
    "kv ls",
    "export",
    "explain",
    "history",
    "doc history",
    "bucket ls",
    "table set",
    "token create",
    "limits set",
    "policy get",
    "policy set",
    "policy simulate",
    "policy history",
    "schema set",
    "schema try",
    "schema invalid",
    "conflicts ls",
    "conflicts summary",
    "conflicts resolve",
  ],
  "on-failure": [
    "kv get",
    "kv expire",
    "kv take",
    "kv give-back",
    "hold take",
    "hold keep",
    "doc get",
    "doc undo",
    "move status",
    "move pause",
    "move resume",
    "move cancel",
    "schema get",
    "schema rm",
    "schema history",
    "bucket rewrap",
    "bucket destroy-key",
  ],
  never: [
    "kv put",
    "kv incr",
    "kv decr",
    "kv bound",
    "kv enable",
    "kv add",
    "kv set-field",
    "kv ops",
    "kv attach",
    "doc put",
    "bucket create",
    "import",
    "bucket list",
    "bucket drop",
    "move start",
    "home ls",
    "home set",
    "home rm",
    "dev",
    "dev cut",
    "restore",
  ],
};

/** Failures that a wrong name may cause. */
const NAME_FAILURES: readonly ExitCode[] = [EXIT.failed, EXIT.notFound, EXIT.refused];
/** A note isn't worth a long wait for a node or a shard. */
const LOOKUP_TIMEOUT_MS = 3_000;

/** Returns the full name of a command, such as `policy set`. */
export function lineOf(command: Command): string {
  const { parent } = command;
  return parent ? `${lineOf(parent)} ${command.name()}`.trim() : "";
}

/** Undefined for a command that names no bucket, region or home. */
export function whenChecked(command: Command): When | undefined {
  const line = lineOf(command);
  return (Object.keys(COMMANDS_BY_TIME) as When[]).find((when) => COMMANDS_BY_TIME[when].includes(line));
}

/** Runs a command line, with notes on the buckets and regions in it that don't exist, and on wildcards in its prefix. */
export async function runWithNotes(program: Command, argv: readonly string[]): Promise<void> {
  const noteAt = async (command: Command, ...times: When[]): Promise<void> => {
    if (times.some((when) => when === whenChecked(command))) await noteUnknown(command);
  };
  let running = program;
  program.hook("preAction", (_, command) => {
    running = command;
    for (const warning of prefixWarnings(command.opts<{ prefix?: string }>().prefix)) outputOf(command).note(warning);
    return noteAt(command, "before");
  });
  try {
    await program.parseAsync([...argv]);
  } catch (error) {
    if (error instanceof CliError && NAME_FAILURES.includes(error.exitCode))
      await noteAt(running, "after", "on-failure");
    throw error;
  }
  await noteAt(running, "after");
}

async function noteUnknown(command: Command): Promise<void> {
  const { out, client } = contextOf(command);
  const [bucket, regions] = [bucketOf(command), regionsOf(command)];
  const list = bucket ? await tryGet(client, `/v1/buckets?bucket=${encodeURIComponent(bucket)}`) : null;
  if (list?.absent) out.note(`there is no bucket ${bucket} so far: it has neither records nor settings`);
  else if (list && lineOf(command) === "schema set") await noteUnusedPrefix(command);
  if (lineOf(command) === "limits set") await noteUnknownClient(command);
  const view = regions.length > 0 ? await tryGet(client, "/cluster/nodes") : null;
  for (const warning of regionWarnings(regions, view?.nodes?.flatMap(({ region }) => region ?? []) ?? []))
    out.note(warning);
}

/** With a mistyped prefix, the schema would not validate the intended records. */
async function noteUnusedPrefix(command: Command): Promise<void> {
  const { out, client } = contextOf(command);
  const { bucket, prefix } = splitPlace(command.processedArgs[0]);
  if (prefix === undefined) return;
  const page = await tryGet(
    client,
    `/v1/kv/${encodeURIComponent(bucket)}?limit=1&prefix=${encodeURIComponent(prefix)}`,
  );
  if (page?.complete && page.items.length === 0)
    out.note(`no key of bucket ${bucket} begins with ${JSON.stringify(prefix)} so far`);
}

/** Limits apply to nobody if the role, label or issuer is mistyped, or if a user is named without the issuer. */
async function noteUnknownClient(command: Command): Promise<void> {
  const { out, client } = contextOf(command);
  const who: string = command.processedArgs[0];
  const [roles, tokens, issuers] = await Promise.all([
    tryGet(client, "/v1/roles"),
    tryGet(client, "/v1/tokens"),
    tryGet(client, "/v1/issuers"),
  ]);
  if (!roles || !tokens) return;
  const names = [...roles.roles.map(({ role }) => role), ...tokens.tokens.map(({ label }) => label)];
  for (const warning of clientWarnings(
    who,
    names,
    issuers?.issuers.map(({ issuer }) => issuer),
  ))
    out.note(warning);
}

/** @param names the roles, and the labels of tokens
 *  @param issuers undefined if they are unknown */
export function clientWarnings(
  who: string,
  names: readonly string[],
  issuers: readonly string[] | undefined,
): string[] {
  if (who === "anonymous" || names.includes(who)) return [];
  const issuer = /^[^:#]*(?=[:#])/.exec(who)?.[0];
  if (issuer === undefined)
    return [`there is no role and no token ${who} so far. For a signed-in user, write ISSUER:${who}`];
  return issuers && !issuers.includes(issuer) ? [`there is no issuer ${issuer} so far`] : [];
}

export function regionWarnings(regions: readonly string[], ofNodes: readonly string[]): string[] {
  const known = [...new Set(ofNodes)].sort();
  const unknown = known.length > 0 ? regions.filter((region) => !known.includes(region)) : [];
  return unknown.map((region) => `no node is in region ${region}; the regions are ${known.join(", ")}`);
}

function bucketOf(command: Command): string | undefined {
  const argument = (name: string): string | undefined =>
    command.processedArgs[command.registeredArguments.findIndex((declared) => declared.name() === name)];
  const place = argument("bucket[/prefix]");
  if (place !== undefined) return splitPlace(place).bucket;
  // By default, a table is built from the bucket of the same name.
  return argument("bucket") ?? command.opts<{ bucket?: string }>().bucket ?? argument("table");
}

function regionsOf(command: Command): string[] {
  const { region, regions, take } = command.opts<Partial<Record<"region" | "regions" | "take", string>>>();
  const taken = take === "shown" || take === "proposal" ? undefined : take;
  return [...new Set([region, taken, ...(merged(regions, [], (list) => list.split(",")) ?? [])])].filter(
    (name) => name !== undefined,
  );
}

/** Returns null if the node doesn't respond, or if the caller isn't allowed to make this request. */
async function tryGet<P extends string>(client: NodeClient, path: P): Promise<ResponseAt<"GET", P> | null> {
  try {
    return await client.json("GET", path, undefined, { stallTimeoutMs: LOOKUP_TIMEOUT_MS });
  } catch (error) {
    if (error instanceof CliError) return null;
    throw error;
  }
}
