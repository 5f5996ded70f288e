import { Command } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { positive } from "../framework/arguments.ts";
import { contextOf, withExamples } from "../framework/context.ts";
import { exactText } from "../framework/exact-json.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";
import { type Place, splitPlace } from "../framework/place.ts";
import { bytesIfThere, fileValue } from "../framework/text-file.ts";
import { preview } from "../output/output.ts";
import { writeHeaders } from "../records/write-options.ts";
import { findInvalid, type InvalidPage, queryOfKeys, report } from "./invalid-records.ts";

/** `starling schema`: the JSON Schemas that clients' writes must satisfy. */
export function schemaCommand(): Command {
  return new Command("schema")
    .description("schemas: the JSON Schema that writes to a bucket, or to keys with a prefix, must satisfy")
    .addCommand(listCommand())
    .addCommand(getCommand())
    .addCommand(setCommand())
    .addCommand(tryCommand())
    .addCommand(invalidCommand())
    .addCommand(removeCommand())
    .addCommand(historyCommand());
}

const PLACE = ["<bucket[/prefix]>", "a bucket, or its keys that begin with the prefix"] as const;
const FILE = ["<file>", "a JSON Schema of draft 7 or 2020-12; - reads standard input"] as const;
const LIMIT = ["--limit <n>", "stop after this many invalid records", "100"] as const;
const JSON_TYPE = "application/json";

function placeOf(text: string): Place {
  const place = splitPlace(text);
  // URL normalization would drop "." and "..", and the request would reach another route.
  if (["", ".", ".."].includes(place.bucket))
    throw new CliError(EXIT.usage, `${JSON.stringify(text)} names no bucket: write BUCKET or BUCKET/PREFIX`);
  return place;
}

function textOf({ bucket, prefix }: Place): string {
  return prefix === undefined ? bucket : `${bucket}/${prefix}`;
}

function pathOf({ bucket }: Place): `/v1/schemas/${string}` {
  return `/v1/schemas/${encodeURIComponent(bucket)}`;
}

function queryOf({ prefix }: Place): URLSearchParams {
  return queryOfKeys({ prefix });
}

function listCommand(): Command {
  const command = new Command("ls")
    .description("list the buckets and the prefixes of keys that have a schema")
    .action(async (_options, self: Command) => {
      const { out, client } = contextOf(self);
      const response = await client.get("/v1/schemas");
      out.result(response, () =>
        out.table(
          ["keys", "version", "by", "at", "reason"],
          response.schemas.map((entry) => [
            textOf(entry),
            entry.version,
            preview(entry.by),
            entry.at,
            preview(entry.reason ?? ""),
          ]),
        ),
      );
    });
  return withExamples(command, ["all of them", "schema ls"]);
}

function getCommand(): Command {
  const command = new Command("get")
    .description("print a schema")
    .argument(...PLACE)
    .argument("[version]", "one of its last 16 versions")
    .action(async (text: string, version: string | undefined, _options, self: Command) => {
      const { out, client } = contextOf(self);
      const place = placeOf(text);
      const query = queryOf(place);
      if (version !== undefined) query.set("version", version);
      const response = await client.get(`${pathOf(place)}?${query}`);
      out.result(response, () => out.jsonLine(exactText(response.schema, 2)));
    });
  return withExamples(
    command,
    ["into a file", "schema get app/task/ > task.json"],
    ["as it was in version 41", "schema get app/task/ 41"],
  );
}

interface Condition {
  readonly ifVersion?: string;
  readonly reason?: string;
}

function withCondition(command: Command): Command {
  return command
    .option("--if-version <version>", "only if the schema still has this version (0: there is none)")
    .option("--reason <text>", "the reason for the change, which is stored with it");
}

function headersOf({ ifVersion, reason }: Condition): Record<string, string> {
  return {
    ...writeHeaders({ ...(reason !== undefined && { reason }) }),
    ...(ifVersion !== undefined && { "if-match": `"${ifVersion}"` }),
  };
}

async function readSchema(file: string): Promise<Uint8Array> {
  const source = file === "-" ? 0 : file;
  const contents = bytesIfThere(source);
  if (contents === null) throw new CliError(EXIT.usage, `there is no file ${file}`);
  const { bytes } = fileValue(source, contents, JSON_TYPE);
  const [name, text] = [file === "-" ? "standard input" : file, new TextDecoder().decode(bytes)];
  if (text.trim() === "") throw new CliError(EXIT.usage, `${name} is empty, but must contain a JSON Schema`);
  // A node refuses the same texts, but doesn't name the line.
  (await import("../apply/yaml-text.ts")).parseText(name, text, true);
  return bytes;
}

function setCommand(): Command {
  const command = withCondition(new Command("set"))
    .description("set a schema; if several match a key, the longest prefix wins. Stored records are not changed")
    .argument(...PLACE)
    .argument(...FILE)
    .option("--dry-run", "change nothing, and list the stored records that would be invalid, as `schema try` does")
    .action(async (text: string, file: string, options: Condition & { dryRun?: boolean }, self: Command) => {
      const { out, client } = contextOf(self);
      const [place, body] = [placeOf(text), await readSchema(file)];
      if (options.dryRun) {
        if (options.ifVersion !== undefined) await mustHaveVersion(client, place, options.ifVersion);
        return trySchema(self, place, body, LIMIT[2]);
      }
      const headers = { "content-type": JSON_TYPE, ...headersOf(options) };
      const response = await client.request("PUT", `${pathOf(place)}?${queryOf(place)}`, { body, headers });
      const result = (await response.json()) as ResponseOf<"PUT /v1/schemas/{bucket}">;
      out.result(result, () => out.line(`the schema of ${textOf(place)} has version ${result.version}`));
    });
  return withExamples(
    command,
    ["for a bucket", 'schema set orders order.json --reason "totals must be numbers"'],
    ["for the keys that begin with task/", "schema set app/task/ task.json"],
    ["only if nobody changed it meanwhile", "schema set orders order.json --if-version 41"],
  );
}

async function mustHaveVersion(client: NodeClient, place: Place, expected: string): Promise<void> {
  const { schemas } = await client.get("/v1/schemas");
  const version = schemas.find((entry) => textOf(entry) === textOf(place))?.version ?? 0;
  if (String(version) !== expected)
    throw new CliError(EXIT.refused, `the schema of ${textOf(place)} is at version ${version}, not ${expected}`);
}

function tryCommand(): Command {
  const command = new Command("try")
    .description("list the stored records that would fail a schema, without setting it; exit code 1 if there are any")
    .argument(...PLACE)
    .argument(...FILE)
    .option(...LIMIT)
    .action(async (text: string, file: string, { limit }: { limit: string }, self: Command) =>
      trySchema(self, placeOf(text), await readSchema(file), limit),
    );
  return withExamples(command, ["before it is set", "schema try app/task/ task.json"]);
}

async function trySchema(self: Command, place: Place, body: Uint8Array, limit: string): Promise<void> {
  const { out, client } = contextOf(self);
  const headers = { "content-type": JSON_TYPE };
  const fetchPage = async (query: URLSearchParams): Promise<InvalidPage> =>
    (await (await client.request("POST", `${pathOf(place)}/try?${query}`, { body, headers })).json()) as InvalidPage;
  report(out, await findInvalid(fetchPage, partial(queryOf(place)), { limit: positive(limit, "--limit", 1_000_000) }));
}

/** Makes the scan continue with the other shards if a shard is unavailable. `report` then names that shard, and fails. */
function partial(query: URLSearchParams): URLSearchParams {
  query.set("partial", "true");
  return query;
}

function invalidCommand(): Command {
  const command = new Command("invalid")
    .description("list the stored records that fail their schema; exit code 1 if there are any")
    .argument("[bucket[/prefix]]", "by default, all buckets with a schema")
    .option(...LIMIT)
    .action(async (text: string | undefined, options: { limit: string }, self: Command) => {
      const { out, client } = contextOf(self);
      const limit = positive(options.limit, "--limit", 1_000_000);
      const fetchPage = (query: URLSearchParams): Promise<InvalidPage> => client.get(`/v1/invalid-records?${query}`);
      const scan = await findInvalid(fetchPage, partial(queryOfKeys(text === undefined ? {} : placeOf(text))), {
        limit,
      });
      if (scan.checked === 0) out.note("none of the readable records has a schema: see `starling schema ls`");
      report(out, scan);
    });
  return withExamples(command, ["everywhere", "schema invalid"], ["under one prefix", "schema invalid app/task/"]);
}

function removeCommand(): Command {
  const command = withCondition(new Command("rm"))
    .description("remove a schema, so that the one with the next shorter prefix applies; its history stays")
    .argument(...PLACE)
    .action(async (text: string, options: Condition, self: Command) => {
      const { out, client } = contextOf(self);
      const place = placeOf(text);
      await client.send("DELETE", `${pathOf(place)}?${queryOf(place)}`, headersOf(options));
      out.result({ ...place, removed: true }, () => out.line(`${textOf(place)} has no schema of its own any more`));
    });
  return withExamples(command, ["of a prefix", "schema rm app/task/"]);
}

function historyCommand(): Command {
  const command = new Command("history")
    .description("list the last 16 versions of a schema: who set them, when, and why")
    .argument(...PLACE)
    .action(async (text: string, _options, self: Command) => {
      const { out, client } = contextOf(self);
      const place = placeOf(text);
      const response = await client.get(`${pathOf(place)}/history?${queryOf(place)}`);
      out.result(response, () =>
        out.table(
          ["version", "change", "by", "at", "reason"],
          response.history.map(({ version, removed, by, at, reason }) => [
            version,
            removed ? "removed" : "set",
            preview(by),
            at,
            preview(reason ?? ""),
          ]),
        ),
      );
    });
  return withExamples(command, ["newest first", "schema history app/task/"]);
}
