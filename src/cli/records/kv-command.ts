import { Command } from "commander";
import type { BodyOf, ResponseOf } from "../../api/http/response-types.ts";
import { isJsonType, isTextType } from "../../kernel/content-types.ts";
import { positive } from "../framework/arguments.ts";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { exactText } from "../framework/exact-json.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { keyPath } from "../framework/http-client.ts";
import { bytesIfThere, fileValue, TEXT_TYPE } from "../framework/text-file.ts";
import { formatBytes, formatCount, shortId } from "../output/format.ts";
import { type Output, preview } from "../output/output.ts";
import { deleteCommand } from "./delete-command.ts";
import { kvOpsCommands } from "./kv-ops.ts";
import { printWriteResult, type ValueOptions, withValueOptions, writeHeaders, writeQuery } from "./write-options.ts";

// `starling kv`: reads, writes, deletes and lists records.

export function kvCommand(): Command {
  const kv = new Command("kv").description("read and write records");
  for (const make of [getCommand, putCommand, deleteCommand, listCommand, bucketsCommand, ttlCommand])
    kv.addCommand(make());
  for (const command of kvOpsCommands()) kv.addCommand(command);
  return withExamples(
    kv,
    ["write and read", "kv put demo greeting 'hello' && starling kv get demo greeting"],
    ["all values of a record that has a conflict", "kv get demo greeting --siblings"],
    ["count", "kv incr demo visits 3"],
    ["page through keys", "kv ls cities --prefix FR/ --limit 20"],
  );
}

function getCommand(): Command {
  const command = new Command("get")
    .description(
      "print the current value: the bytes of a register, other types as JSON. With --json, print the whole record",
    )
    .argument("<bucket>")
    .argument("<key>")
    .option("--siblings", "print all concurrent values, with who wrote each of them, where and when")
    .action(async (bucket: string, key: string, options: { siblings?: boolean }, self: Command) => {
      const { out, client } = contextOf(self);
      if (out.json) {
        out.result(await client.get(keyPath("/v1/kv", bucket, key, { view: "record" })), () => {});
        return;
      }
      if (options.siblings) {
        // The route can return any stored value, but with this view it returns a record.
        const record = (await client.get(keyPath("/v1/kv", bucket, key, { view: "record" }))) as RecordView;
        showSiblings(contextOf(self), record);
        return;
      }
      const response = await client.request("GET", keyPath("/v1/kv", bucket, key, { int: "string" }));
      const bytes = new Uint8Array(await response.arrayBuffer());
      const type = response.headers.get("content-type") ?? "";
      if (!out.terminal) out.data(bytes);
      else if (isJsonType(type) || isTextType(type)) out.lines(new TextDecoder().decode(bytes).split("\n"));
      else out.line(`(${formatBytes(bytes.length)} of ${type}; write them to a file with >)`);
      const conflict = response.headers.get("starling-conflict");
      if (conflict !== null)
        out.note(out.color.yellow(`there are other concurrent values: starling conflicts show ${conflict}`));
    });
  return withExamples(
    command,
    ["a value", "kv get demo greeting"],
    ["everything that is known about the record", "kv get demo greeting --json"],
  );
}

/** The parts of a `?view=record` response that are shown here. */
type RecordView = BodyOf<"records.record">;

export type SiblingView = BodyOf<"records.sibling">;

export type DotView = BodyOf<"records.dot">;

export function valueText(value: unknown): string {
  return preview(fullText(value));
}

function fullText(value: unknown): string {
  if (value === undefined) return "–";
  return typeof value === "string" ? value : exactText(value);
}

/** Notes that values are truncated, because different values can then look equal in a table. */
export function noteTruncation(out: Output, values: readonly unknown[]): void {
  if (values.some((value) => preview(fullText(value), Number.POSITIVE_INFINITY) !== valueText(value)))
    out.note("long values are cut here: --json shows them completely");
}

function showSiblings({ out }: Context, record: RecordView): void {
  out.table(
    ["field", "value", "node", "author", "time", "dot"],
    record.siblings.map(({ path, value, dots }) => [
      path?.join(".") || "–",
      valueText(value),
      [...new Set(dots.map(({ node }) => node))].join(", "),
      [...new Set(dots.map(({ author }) => author))].join(", "),
      dots[0]?.time,
      dots.length === 1 ? dots[0]?.dot : `${dots.length} dots`,
    ]),
  );
  noteTruncation(
    out,
    record.siblings.map(({ value }) => value),
  );
  if (record.conflict !== null) out.note(`conflict ${record.conflict}`);
}

interface PutOptions extends ValueOptions {
  readonly file?: string;
  readonly type?: string;
}

function putCommand(): Command {
  const command = withValueOptions(new Command("put"))
    .description("write a value (a register). It comes from the argument, a file, or standard input")
    .argument("<bucket>")
    .argument("<key>")
    .argument("[value]", "- reads standard input")
    .option("--file <file>", "take the value from a file")
    .option("--type <content-type>", `content type of the value (default: ${TEXT_TYPE}, if the value is text)`)
    .action(async (bucket: string, key: string, value: string | undefined, options: PutOptions, self: Command) => {
      const { out, client } = contextOf(self);
      const { type, bytes: body } = putValue(value, options);
      if (type !== (options.type ?? TEXT_TYPE))
        out.note(`the value is not UTF-8, so it is stored as bytes (${type}). If it is text, add --type text/plain`);
      const headers = { "content-type": type, ...writeHeaders(options) };
      const path = keyPath("/v1/kv", bucket, key, writeQuery(options));
      printWriteResult({ out, client }, await client.request("PUT", path, { body, headers }));
    });
  return withExamples(
    command,
    ["text", "kv put demo greeting 'hello'"],
    ["wait until most nodes have the write", "kv put orders 17 paid --w quorum"],
    ["JSON from a file", "kv put demo settings --file settings.json --type application/json"],
    [
      "replace exactly what was read",
      "kv put demo greeting 'bye' --context \"$(starling kv get demo greeting --json | jq -r .context)\"",
    ],
  );
}

export function putValue(value: string | undefined, { file, type }: PutOptions): ReturnType<typeof fileValue> {
  if (value !== undefined && file !== undefined) throw new CliError(EXIT.usage, "give a value or --file, not both");
  if (value !== undefined && value !== "-") return { type: type ?? TEXT_TYPE, bytes: new TextEncoder().encode(value) };
  if (file === undefined && value === undefined && process.stdin.isTTY)
    throw new CliError(EXIT.usage, "no value: give it as the last argument, with --file, or on standard input");
  const bytes = bytesIfThere(file ?? 0);
  if (bytes === null) throw new CliError(EXIT.failed, `there is no file ${file}`);
  return fileValue(file ?? 0, bytes, type ?? null);
}

type ListPage = ResponseOf<"GET /v1/kv/{bucket}">;

interface ListOptions {
  readonly prefix: string;
  readonly limit: string;
  readonly values?: boolean;
  readonly reverse?: boolean;
  readonly after?: string;
}

function listCommand(): Command {
  const command = new Command("ls")
    .description("list the keys of a bucket, in order")
    .argument("<bucket>")
    .option("--prefix <text>", "only keys that begin with this text", "")
    .option("--reverse", "in descending order")
    .option("--after <key>", "begin after this key, in the order of the listing")
    .option("--limit <n>", "the largest number of lines to print", "100")
    .option("--values", "with their values")
    .action(async (bucket: string, options: ListOptions, self: Command) => {
      const { out, client } = contextOf(self);
      const limit = positive(options.limit, "--limit", 10_000_000);
      const items: ListPage["items"][number][] = [];
      let cursor: string | undefined;
      do {
        const query = new URLSearchParams({
          prefix: options.prefix,
          limit: String(Math.min(1000, limit - items.length)),
        });
        if (options.values) query.set("values", "true");
        if (options.reverse) query.set("reverse", "true");
        if (options.after !== undefined) query.set("after", options.after);
        if (cursor !== undefined) query.set("cursor", cursor);
        const page: ListPage = await client.get(`/v1/kv/${encodeURIComponent(bucket)}?${query}`);
        items.push(...page.items);
        cursor = page.cursor;
      } while (cursor !== undefined && items.length < limit);
      out.result({ bucket, items, more: cursor !== undefined }, () => {
        const value = options.values ? ["value"] : [];
        out.table(
          ["key", "type", "size", "conflict", ...value],
          items.map((item) => [
            item.key,
            item.type,
            item.sizeBytes === undefined ? "" : formatBytes(item.sizeBytes),
            item.conflict === undefined ? "" : shortId(item.conflict),
            ...(options.values ? [valueText(item.value)] : []),
          ]),
        );
        if (cursor !== undefined) out.note(`there are more than ${formatCount(limit)}: raise --limit`);
      });
    });
  return withExamples(
    command,
    ["French places", "kv ls cities --prefix FR/"],
    ["the last 20 keys", "kv ls cities --reverse --limit 20"],
    ["keys and values for a script", "kv ls demo --values --json"],
  );
}

function bucketsCommand(): Command {
  const command = new Command("buckets")
    .description("list the buckets, with the number of records in each")
    .action(async (_options, self: Command) => {
      const { out, client } = contextOf(self);
      const response = await client.get("/v1/kv");
      const { missing, leftOut } = response;
      const gaps = [
        ...(missing ? [`the counts are missing shard ${missing.join(", ")}: no holder responds`] : []),
        ...(leftOut
          ? [`the list is missing the buckets of home ${leftOut.join(", ")}: only nodes in its regions serve them`]
          : []),
      ];
      const print = (): void =>
        out.table(
          ["bucket", "records"],
          response.buckets.map(({ bucket, records }) => [bucket, formatCount(records)]),
        );
      out.outcome(response, gaps, print, EXIT.unavailable);
    });
  return withExamples(command, ["what is here", "kv buckets"]);
}

type BucketResponse = ResponseOf<"GET /v1/buckets/{bucket}">;

/** True if a DELETE, which removes all of the bucket's settings, would remove only the TTL. A PUT would leave empty
 *  settings, which count towards the limit of buckets with settings. */
function hasOnlyTtl({ bucket: _bucket, version: _version, ttl: _ttl, ...others }: BucketResponse): boolean {
  return Object.values(others).every((setting) => setting === null);
}

/** `starling kv ttl`: the expiry time of new records whose writers give none. */
function ttlCommand(): Command {
  const command = new Command("ttl")
    .description("show or set the default expiry time for new records of a bucket; existing records keep theirs")
    .argument("<bucket>")
    .argument("[time]", "such as 90s, 12h or 30d; none: records never expire")
    .option("--reason <text>", "the reason for the change, which is stored with it")
    .action(async (bucket: string, time: string | undefined, options: { reason?: string }, self: Command) => {
      const { out, client } = contextOf(self);
      const path = `/v1/buckets/${encodeURIComponent(bucket)}` as const;
      const headers = writeHeaders(options);
      if (time === "none" && hasOnlyTtl(await client.get(path))) await client.send("DELETE", path, headers);
      else if (time !== undefined) await client.json("PUT", path, { ttl: time === "none" ? null : time }, { headers });
      const response = await client.get(path);
      out.result(response, () => out.line(response.ttl ?? "for ever"));
    });
  return withExamples(
    command,
    ["sessions expire after a day", "kv ttl sessions 24h"],
    ["show the current one", "kv ttl sessions"],
  );
}
