import { Command } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { formatCount } from "../output/format.ts";
import { writeHeaders } from "../records/write-options.ts";
import { dropCommand } from "./bucket-drop.ts";
import { createCommand, listAllCommand, setCommand } from "./bucket-settings.ts";

type KeyAnswer = ResponseOf<"GET /v1/buckets/{bucket}/key">;

const PLAIN_IS_LEFT = "its log has older values in plain text: see docs/operate/security.md";

interface ReasonOption {
  readonly reason?: string;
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
      "list only encrypted buckets, also those whose key was destroyed; for one bucket, show the state of each node",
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
      out.result({ buckets }, () =>
        out.table(
          ["bucket", "key"],
          buckets.map((one) => [one.bucket, String(one.state)]),
        ),
      );
    });
  return withExamples(command, ["all of them", "bucket ls"], ["node by node", "bucket ls patients"]);
}

function encryptCommand(): Command {
  const command = new Command("encrypt")
    .description(
      "encrypt a bucket's values with the bucket's own key; first add its line to security.key_file on every node",
    )
    .argument("<bucket>")
    .option("--reason <text>", "the reason for the change, which is stored with it")
    .action(async (bucket: string, options: ReasonOption, self: Command) => {
      const context = contextOf(self);
      show(context, await put(context, bucket, options));
    });
  return withExamples(command, ["once every node has the line in security.key_file", "bucket encrypt patients"]);
}

function rewrapCommand(): Command {
  const command = new Command("rewrap")
    .description("use the newest line for this bucket in security.key_file; you can then remove the older lines")
    .argument("<bucket>")
    .option("--reason <text>", "the reason for the change, which is stored with it")
    .action(async (bucket: string, options: ReasonOption, self: Command) => {
      const context = contextOf(self);
      const { nodes } = await context.client.get(pathOf(bucket));
      if (nodes[0]?.state !== "encrypted")
        throw new CliError(EXIT.failed, `bucket ${bucket} is not encrypted: see starling bucket ls`);
      show(context, await put(context, bucket, options));
    });
  return withExamples(command, ["after you have added the new line on every node", "bucket rewrap patients"]);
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

function put({ client }: Context, bucket: string, options: ReasonOption): Promise<KeyAnswer> {
  return client.json("PUT", pathOf(bucket), undefined, { headers: writeHeaders(options) });
}

function pathOf(bucket: string): `/v1/buckets/${string}/key` {
  return `/v1/buckets/${encodeURIComponent(bucket)}/key`;
}

function show({ out }: Context, answer: KeyAnswer): void {
  out.result(answer, () =>
    out.table(
      ["node", "bucket", "to do"],
      answer.nodes.map(({ node, state, keyIsLeft, plainIsLeft }) => [
        node,
        state,
        keyIsLeft ?? (plainIsLeft && state !== "encrypting" ? PLAIN_IS_LEFT : ""),
      ]),
    ),
  );
}
