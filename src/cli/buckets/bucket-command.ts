import { setTimeout as sleep } from "node:timers/promises";
import { Command, Option } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { unreachedNodes } from "../framework/node-discovery.ts";
import { formatCount } from "../output/format.ts";
import { writeHeaders } from "../records/write-options.ts";
import { bucketPath, createCommand, listAllCommand, setCommand } from "./bucket-settings.ts";
import { showDefaultKey } from "./default-key.ts";

// `starling bucket`, with the subcommands that encrypt a bucket, destroy its key or drop it. A drop runs in the cluster, so the command
// polls for its end.

type KeyAnswer = ResponseOf<"GET /v1/buckets/{bucket}/key">;
type DefaultKeyAnswer = ResponseOf<"PUT /v1/default-key">;

const PLAIN_IS_LEFT =
  "its log has older values in plain text, and older objects above 4 KiB stay plain: see docs/operate/security.md";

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
      const buckets = Object.entries(config.bucketKeys).map(([name, { state }]) => ({ bucket: name, state }));
      const { defaultKey } = config;
      const others = defaultKey
        ? [...defaultKey.plainBuckets.map((name) => [name, "plain"]), ["* (all others)", "encrypted"]]
        : [];
      out.result({ buckets, ...(defaultKey && { defaultKey }) }, () =>
        out.table(["bucket", "key"], [...buckets.map((one) => [one.bucket, String(one.state)]), ...others]),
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
        return showDefault(context, rewrapped("*", await putDefault(context, options)));
      }
      const { nodes } = await context.client.get(pathOf(bucket));
      if (nodes[0]?.state !== "encrypted")
        throw new CliError(EXIT.failed, `bucket ${bucket} is not encrypted: see starling bucket ls`);
      show(context, rewrapped(bucket, await put(context, bucket, options)));
    });
  return withExamples(command, ["after you have added the new line on every node", "bucket rewrap patients"]);
}

function mustNameOneKey(bucket: string | undefined, { allNew = false }: KeyOptions): void {
  if (allNew === (bucket !== undefined)) throw new CliError(EXIT.usage, "give either a bucket or --all-new");
}

/** The operator's next step is to remove the old line, which would lose the data if that line still wraps the key. */
function rewrapped<T extends Pick<KeyAnswer, "changed">>(name: string, answer: T): T {
  if (answer.changed !== false) return answer;
  throw new CliError(
    EXIT.failed,
    `nothing has changed: the last line "${name} KEY" of security.key_file wraps the key already, so keep that line. A new line needs the same name, and must stand below it`,
  );
}

function putDefault({ client }: Context, options: ReasonOption): Promise<DefaultKeyAnswer> {
  return client.json("PUT", "/v1/default-key", undefined, { headers: writeHeaders(options) });
}

function showDefault(context: Context, answer: DefaultKeyAnswer): void {
  context.out.result(answer, () => {
    showNodes(context, "new buckets", answer.nodes);
    showDefaultKey(context, answer);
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
    .option("--dry-run", "say how many records would be lost, and destroy nothing")
    .option("--confirm <bucket>", "the bucket's name once more")
    .option("--reason <text>", "the reason for the change, which is stored with it")
    .action(async (bucket: string, options: DestroyOptions, self: Command) => {
      const context = contextOf(self);
      const { out, client } = context;
      if (options.dryRun) {
        const trial = await client.json("DELETE", `${pathOf(bucket)}?dryRun`);
        out.result(trial, () => out.line(`${formatCount(trial.records)} records would be lost for good`));
        return;
      }
      if (options.confirm !== bucket)
        throw new CliError(
          EXIT.usage,
          `this destroys all data of bucket ${bucket}: to confirm, add --confirm ${bucket}`,
        );
      const answer = await client.json("DELETE", pathOf(bucket), undefined, {
        headers: writeHeaders(options),
      });
      show(context, answer);
      const isDone = ({ state, keyIsLeft, plainIsLeft }: KeyAnswer["nodes"][number]): boolean =>
        state === "destroyed" && keyIsLeft === null && !plainIsLeft;
      const left = answer.nodes.filter((node) => !isDone(node)).map(({ node }) => node);
      if (left.length > 0)
        throw new CliError(EXIT.failed, `the values can still be read with the data of ${left.join(", ")}`);
    });
  return withExamples(
    command,
    ["how much would go", "bucket destroy-key patients --dry-run"],
    ["for good", "bucket destroy-key patients --confirm patients"],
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

/** `starling bucket drop`: deletes a bucket's records and settings, and waits for the end. */
function dropCommand(): Command {
  const cancel = new Option("--cancel", "stop a drop that runs; the records that it has deleted stay deleted");
  const command = new Command("drop")
    .description("delete all records of a bucket on all nodes, and its settings. Every member must be reachable")
    .argument("<bucket>")
    .option("--dry-run", "say how many records would be deleted, and delete nothing")
    .option("--confirm <bucket>", "the bucket's name once more")
    .option("--no-wait", "return when the drop has begun; the cluster finishes it")
    .addOption(cancel.conflicts(["dryRun", "confirm"]))
    .option("--reason <text>", "the reason for the drop, which is stored with each deletion")
    .action((bucket: string, options: DropOptions, self: Command) => drop(contextOf(self), bucket, options));
  return withExamples(
    command,
    ["how much would go", "bucket drop drafts --dry-run"],
    ["for good", "bucket drop drafts --confirm drafts"],
  );
}

async function drop(context: Context, bucket: string, options: DropOptions): Promise<void> {
  const { client, out } = context;
  const path = `${bucketPath(bucket)}/drop` as const;
  if (options.dryRun) {
    const trial = await client.json("POST", `${path}?dryRun`);
    return out.result(trial, () => {
      out.line(`${formatCount(trial.records)} records would be deleted`);
      if (trial.away.length > 0) out.note(`the drop would be refused: no answer from ${trial.away.join(", ")}`);
      noteKept(context, trial);
    });
  }
  if (!options.cancel && options.confirm !== bucket)
    throw new CliError(EXIT.usage, `this deletes all records of bucket ${bucket}: to confirm, add --confirm ${bucket}`);
  const headers = writeHeaders(options);
  let now = await client.json(options.cancel ? "DELETE" : "POST", path, undefined, { headers });
  for (let said = ""; now.state === "running" && options.wait; now = await client.get(path)) {
    const waits = now.waitsFor.length > 0 ? `; the drop waits: ${now.waitsFor.join("; ")}` : "";
    const text = `${formatCount(now.recordsLeft ?? 0)} records are left${waits}`;
    if (text !== said) out.note(text);
    said = text;
    await sleep(POLL_MS);
  }
  const unreached = now.state === "done" ? await unreachedNodes(context) : [];
  if (unreached.length > 0)
    out.note(`${unreached.join(", ")} may be cut off, and would serve the bucket until that ends`);
  out.result(now, () => {
    if (now.state === "running") out.line(`bucket ${bucket} is being dropped: see starling bucket list ${bucket}`);
    else out.line(now.state === "done" ? `bucket ${bucket} is dropped` : `the drop of bucket ${bucket} is cancelled`);
    if (now.state !== "cancelled") noteKept(context, now);
  });
  if (now.state === "cancelled" && !options.cancel) throw new CliError(EXIT.failed, "somebody has cancelled the drop");
}

function noteKept({ out }: Context, { kept }: Pick<Drop, "kept">): void {
  if (kept.length > 0) out.note(`these stay, and apply to a later bucket of this name: ${kept.join(", ")}`);
}

function put({ client }: Context, bucket: string, options: ReasonOption): Promise<KeyAnswer> {
  return client.json("PUT", pathOf(bucket), undefined, { headers: writeHeaders(options) });
}

function pathOf(bucket: string): `/v1/buckets/${string}/key` {
  return `/v1/buckets/${encodeURIComponent(bucket)}/key`;
}

function show(context: Context, answer: KeyAnswer): void {
  context.out.result(answer, () => showNodes(context, "bucket", answer.nodes));
}

function showNodes({ out }: Context, subject: string, nodes: KeyAnswer["nodes"]): void {
  out.table(
    ["node", subject, "to do"],
    nodes.map(({ node, state, keyIsLeft, plainIsLeft }) => [
      node,
      state,
      keyIsLeft ?? (plainIsLeft && state !== "encrypting" ? PLAIN_IS_LEFT : ""),
    ]),
  );
}
