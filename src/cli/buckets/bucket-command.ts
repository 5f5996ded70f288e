import { setTimeout as sleep } from "node:timers/promises";
import { Command, Option } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { unreachedNodes } from "../framework/node-discovery.ts";
import { formatCount } from "../output/format.ts";
import { awaitBegun } from "../output/unfinished.ts";
import { writeHeaders } from "../records/write-options.ts";
import { bucketPath, createCommand, listAllCommand, setCommand } from "./bucket-settings.ts";
import { showDefaultKey } from "./default-key.ts";

// `starling bucket`, with the subcommands that encrypt a bucket, destroy its key or drop it. A drop runs in the cluster, so the command
// polls until it has finished.

type KeyResponse = ResponseOf<"GET /v1/buckets/{bucket}/key">;
type DefaultKeyResponse = ResponseOf<"PUT /v1/default-key">;

const PLAIN_IS_LEFT =
  "its log has older values in plain text, and older objects above 4 KiB stay plain: see docs/operate/encryption.md";

interface ReasonOption {
  readonly reason?: string;
}

interface KeyOptions extends ReasonOption {
  readonly allNew?: boolean;
}

/** `starling bucket`: settings of buckets, and the keys that encrypt their values on disk. */
export function bucketCommand(): Command {
  return new Command("bucket")
    .description("create, list, change and drop buckets; encrypt them, and destroy their keys")
    .addCommand(createCommand())
    .addCommand(listAllCommand())
    .addCommand(setCommand())
    .addCommand(dropCommand())
    .addCommand(listCommand())
    .addCommand(encryptCommand())
    .addCommand(rewrapCommand())
    .addCommand(destroyCommand());
}

function listCommand(): Command {
  const command = new Command("ls")
    .description(
      "list the buckets with a key of their own, and those that stay plain if all new ones are encrypted; for one bucket, show the state of each node",
    )
    .argument("[bucket]")
    .action(async (bucket: string | undefined, _options, self: Command) => {
      const context = contextOf(self);
      const { out, client } = context;
      if (bucket !== undefined) {
        show(context, await client.get(pathOf(bucket)));
        return;
      }
      const { config } = await client.get("/v1/config");
      const buckets = Object.entries(config.bucketKeys).map(([name, { state, dropped }]) => ({
        bucket: name,
        state,
        ...(dropped === true && { dropped }),
      }));
      const own = buckets.map(({ bucket: name, state, dropped }) => [name, `${state}${dropped ? ", dropped" : ""}`]);
      const { defaultKey } = config;
      const others = defaultKey
        ? [...defaultKey.plainBuckets.map((name) => [name, "plain"]), ["* (all others)", "encrypted"]]
        : [];
      out.result({ buckets, ...(defaultKey && { defaultKey }) }, () =>
        out.table(["bucket", "key"], [...own, ...others]),
      );
      if (!out.json) out.note("this lists the keys of buckets: `starling bucket list` has all buckets");
    });
  return withExamples(command, ["all of them", "bucket ls"], ["node by node", "bucket ls patients"]);
}

function encryptCommand(): Command {
  const command = new Command("encrypt")
    .description(
      "encrypt a bucket's values with the bucket's own key; first add its line to security.key_file on every node",
    )
    .argument("[bucket]")
    .option(
      "--all-new",
      "encrypt all buckets that don't exist yet, by the line `* KEY`. They can have no SQL table and no key of their own. This can't be undone",
    )
    .option("--reason <text>", "the reason for the change, which is stored with it")
    .action(async (bucket: string | undefined, options: KeyOptions, self: Command) => {
      const context = contextOf(self);
      mustNameOneKey(bucket, options);
      if (bucket === undefined) return showDefault(context, await putDefault(context, options));
      show(context, await put(context, bucket, options));
    });
  return withExamples(
    command,
    ["once every node has the line in security.key_file", "bucket encrypt patients"],
    ["also those that S3's clients create", "bucket encrypt --all-new"],
  );
}

function rewrapCommand(): Command {
  const command = new Command("rewrap")
    .description("use the newest line for this bucket in security.key_file; you can then remove the older lines")
    .argument("[bucket]")
    .option("--all-new", "wrap the default key, by the newest line `* KEY`")
    .option("--reason <text>", "the reason for the change, which is stored with it")
    .action(async (bucket: string | undefined, options: KeyOptions, self: Command) => {
      const context = contextOf(self);
      mustNameOneKey(bucket, options);
      if (bucket === undefined) {
        const { config } = await context.client.get("/v1/config");
        if (!config.defaultKey)
          throw new CliError(EXIT.failed, "new buckets are not encrypted: see starling bucket encrypt --help");
        return showDefault(context, mustBeRewrapped("*", await putDefault(context, options)));
      }
      const { nodes } = await context.client.get(pathOf(bucket));
      if (nodes[0]?.state !== "encrypted")
        throw new CliError(EXIT.failed, `bucket ${bucket} is not encrypted: see starling bucket ls`);
      show(context, mustBeRewrapped(bucket, await put(context, bucket, options)));
    });
  return withExamples(command, ["after you have added the new line on every node", "bucket rewrap patients"]);
}

function mustNameOneKey(bucket: string | undefined, { allNew = false }: KeyOptions): void {
  if (allNew === (bucket !== undefined)) throw new CliError(EXIT.usage, "give either a bucket or --all-new");
}

/** Throws if nothing was rewrapped. The operator's next step is to remove the old line, which loses the data if it still wraps the key. */
function mustBeRewrapped<T extends Pick<KeyResponse, "changed">>(name: string, response: T): T {
  if (response.changed !== false) return response;
  throw new CliError(
    EXIT.failed,
    `nothing has changed: the last line "${name} KEY" of security.key_file wraps the key already, so keep that line. A new line needs the same name, and must come after it`,
  );
}

function putDefault({ client }: Context, options: ReasonOption): Promise<DefaultKeyResponse> {
  return client.json("PUT", "/v1/default-key", undefined, { headers: writeHeaders(options) });
}

function showDefault(context: Context, response: DefaultKeyResponse): void {
  context.out.result(response, () => {
    showNodes(context, "new buckets", response.nodes);
    showDefaultKey(context, response);
  });
}

interface DestroyOptions extends ReasonOption {
  readonly dryRun?: boolean;
  readonly confirm?: string;
}

function destroyCommand(): Command {
  const command = new Command("destroy-key")
    .description(
      "destroy a bucket's key: nobody can read the bucket any more, nor copies of the nodes' data directories. This can't be undone",
    )
    .argument("<bucket>")
    .option("--dry-run", "print how many records would be lost, and destroy nothing")
    .option("--confirm <bucket>", "repeat the bucket's name to confirm")
    .option("--reason <text>", "the reason for the change, which is stored with it")
    .action(async (bucket: string, options: DestroyOptions, self: Command) => {
      const context = contextOf(self);
      const { out, client } = context;
      if (options.dryRun) {
        const preview = await client.json("DELETE", `${pathOf(bucket)}?dryRun`);
        out.result(preview, () => out.line(`${formatCount(preview.records)} records would be lost for good`));
        return;
      }
      if (options.confirm !== bucket)
        throw new CliError(
          EXIT.usage,
          `this destroys all data of bucket ${bucket}: to confirm, add --confirm ${bucket}`,
        );
      const response = await client.json("DELETE", pathOf(bucket), undefined, {
        headers: writeHeaders(options),
      });
      const isDone = ({ state, keyIsLeft, plainIsLeft }: KeyResponse["nodes"][number]): boolean =>
        state === "destroyed" && keyIsLeft === null && !plainIsLeft;
      const left = response.nodes.filter((node) => !isDone(node)).map(({ node }) => node);
      if (left.length === 0) return show(context, response);
      const missing = `the values can still be read with the data of ${left.join(", ")}`;
      out.partial(response, [missing], () => showNodes(context, "bucket", response.nodes));
    });
  return withExamples(
    command,
    ["see how much would be lost", "bucket destroy-key patients --dry-run"],
    ["destroy the key permanently", "bucket destroy-key patients --confirm patients"],
  );
}

const POLL_MS = 1_000;

interface DropOptions {
  readonly dryRun?: boolean;
  readonly confirm?: string;
  readonly cancel?: boolean;
  readonly wait: boolean;
  readonly reason?: string;
}

type Drop = ResponseOf<"GET /v1/buckets/{bucket}/drop">;

/** `starling bucket drop`: deletes a bucket's records and settings, and waits until that has finished. */
function dropCommand(): Command {
  const cancel = new Option("--cancel", "stop a running drop; the records that it has deleted stay deleted");
  const command = new Command("drop")
    .description("delete all records of a bucket on all nodes, and its settings. Every member must be reachable")
    .argument("<bucket>")
    .option("--dry-run", "print how many records would be deleted, and delete nothing")
    .option("--confirm <bucket>", "repeat the bucket's name to confirm")
    .option("--no-wait", "return when the drop has begun; the cluster finishes it")
    .addOption(cancel.conflicts(["dryRun", "confirm"]))
    .option("--reason <text>", "the reason for the drop, which is stored with each deletion")
    .action((bucket: string, options: DropOptions, self: Command) => drop(contextOf(self), bucket, options));
  return withExamples(
    command,
    ["see how much would be deleted", "bucket drop drafts --dry-run"],
    ["delete the bucket permanently", "bucket drop drafts --confirm drafts"],
  );
}

async function drop(context: Context, bucket: string, options: DropOptions): Promise<void> {
  const { client, out } = context;
  const path = `${bucketPath(bucket)}/drop` as const;
  if (options.dryRun) {
    const preview = await client.json("POST", `${path}?dryRun`);
    return out.result(preview, () => {
      out.line(`${formatCount(preview.records)} records would be deleted`);
      if (preview.away.length > 0) out.note(`the drop would be refused: no response from ${preview.away.join(", ")}`);
      noteKept(context, preview);
    });
  }
  if (!options.cancel && options.confirm !== bucket)
    throw new CliError(EXIT.usage, `this deletes all records of bucket ${bucket}: to confirm, add --confirm ${bucket}`);
  const headers = writeHeaders(options);
  const begun = await client.json(options.cancel ? "DELETE" : "POST", path, undefined, { headers });
  const what = `${options.cancel ? "the cancellation of " : ""}the drop of bucket ${bucket}`;
  const status = options.wait ? await awaitBegun(out, begun, what, untilEnded(context, bucket, begun)) : begun;
  const print = (): void => {
    if (status.state === "running") out.line(`bucket ${bucket} is being dropped: see starling bucket list ${bucket}`);
    else
      out.line(status.state === "done" ? `bucket ${bucket} is dropped` : `the drop of bucket ${bucket} is cancelled`);
    if (status.state !== "cancelled") noteKept(context, status);
  };
  if (status.state === "cancelled" && !options.cancel) out.partial(status, ["somebody has cancelled the drop"], print);
  const unreached = status.state === "done" ? await unreachedNodes(context) : [];
  if (unreached.length === 0) return out.result(status, print);
  out.partial(
    status,
    [`${unreached.join(", ")} may be cut off, and would keep serving the bucket until reconnected`],
    print,
  );
}

async function untilEnded({ client, out }: Context, bucket: string, begun: Drop): Promise<Drop> {
  let status = begun;
  for (
    let lastPrinted = "";
    status.state === "running";
    status = await client.get(`${bucketPath(bucket)}/drop` as const)
  ) {
    const waits = status.waitsFor.length > 0 ? `; the drop waits: ${status.waitsFor.join("; ")}` : "";
    const text = `${formatCount(status.recordsLeft ?? 0)} records are left${waits}`;
    if (text !== lastPrinted) out.note(text);
    lastPrinted = text;
    await sleep(POLL_MS);
  }
  return status;
}

function noteKept({ out }: Context, { kept }: Pick<Drop, "kept">): void {
  if (kept.length > 0) out.note(`these stay, and apply to a later bucket of this name: ${kept.join(", ")}`);
}

function put({ client }: Context, bucket: string, options: ReasonOption): Promise<KeyResponse> {
  return client.json("PUT", pathOf(bucket), undefined, { headers: writeHeaders(options) });
}

function pathOf(bucket: string): `/v1/buckets/${string}/key` {
  return `/v1/buckets/${encodeURIComponent(bucket)}/key`;
}

function show(context: Context, response: KeyResponse): void {
  context.out.result(response, () => showNodes(context, "bucket", response.nodes));
}

function showNodes({ out }: Context, subject: string, nodes: KeyResponse["nodes"]): void {
  out.table(
    ["node", subject, "to do"],
    nodes.map(({ node, state, keyIsLeft, plainIsLeft }) => [
      node,
      state,
      keyIsLeft ?? (plainIsLeft && state !== "encrypting" ? PLAIN_IS_LEFT : ""),
    ]),
  );
}
