import { Command, Option } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { utf8 } from "../../kernel/bytes.ts";
import { contextOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";
import { conditionFor, ifReadable, merged, NONE, retryOnMismatch, unreadable } from "../framework/stored-options.ts";
import { textIfThere } from "../framework/text-file.ts";
import { formatBytes } from "../output/format.ts";
import { type Output, preview } from "../output/output.ts";
import { writeHeaders } from "../records/write-options.ts";
import { eventsOf, WATCH_TIMEOUT_MS } from "./config-get.ts";

type TextView = ResponseOf<"GET /v1/config/texts">["texts"][number];

/** `starling config text`: stores an application's own configuration or policies in the cluster's replicated configuration. */
export function configTextCommand(): Command {
  return new Command("text")
    .description("an application's own YAML or JSON texts, on which the whole cluster agrees")
    .addCommand(listCommand())
    .addCommand(getCommand())
    .addCommand(setCommand())
    .addCommand(removeCommand())
    .addCommand(historyCommand())
    .addCommand(watchCommand());
}

const ALL = "/v1/config/texts";

function pathOf(name: string): `${typeof ALL}/${string}` {
  return `${ALL}/${encodeURIComponent(name)}`;
}

function listCommand(): Command {
  const command = new Command("ls").description("list the texts").action(async (_options, self: Command) => {
    const { out, client } = contextOf(self);
    const result = await client.get(ALL);
    out.result(result, () => showVersions(out, result.texts));
  });
  return withExamples(command, ["all of them", "config text ls"]);
}

function showVersions(out: Output, versions: readonly TextView[]): void {
  out.table(
    ["name", "version", "format", "size", "by", "at", "reason"],
    versions.map(({ name, version, format, bytes, by, at, reason }) => [
      name,
      version,
      format ?? "deleted",
      format && formatBytes(bytes),
      preview(by),
      at,
      preview(reason ?? ""),
    ]),
  );
}

function getCommand(): Command {
  const command = new Command("get")
    .description("print a text as it was set")
    .argument("<name>")
    .option("--version <version>", "one of its last 16 versions")
    .action(async (name: string, { version }: { version?: string }, self: Command) => {
      const { out, client } = contextOf(self);
      const query = version === undefined ? "" : `?version=${encodeURIComponent(version)}`;
      const response = await client.request("GET", `${pathOf(name)}${query}`);
      const tag = Number(response.headers.get("etag")?.replaceAll('"', ""));
      const text = await response.text();
      out.result({ name, version: tag, text }, () => out.data(text));
    });
  return withExamples(
    command,
    ["into a file", "config text get access > access.yaml"],
    ["as it was", "config text get access --version 41"],
  );
}

interface SetOptions {
  readonly format?: "yaml" | "json" | typeof NONE;
  readonly ifVersion?: string;
  readonly reason?: string;
}

function conditionOf({ ifVersion, reason }: Omit<SetOptions, "format">): Record<string, string> {
  return {
    ...writeHeaders({ ...(reason !== undefined && { reason }) }),
    ...(ifVersion !== undefined && { "if-match": `"${ifVersion}"` }),
  };
}

function withCondition(command: Command): Command {
  return command
    .option("--if-version <version>", "only if the text still has this version (0: there is none)")
    .option("--reason <text>", "the reason for the change, which is stored with it");
}

function setCommand(): Command {
  const command = withCondition(new Command("set"))
    .description("set a text; it must be well-formed YAML or JSON, at most 32 KiB")
    .argument("<name>", "1 to 64 of a-z 0-9 . _ -")
    .argument("<file>", "- reads standard input")
    .addOption(
      new Option(
        "--format <format>",
        "a text keeps its format. For a new text, or with none, a file whose name ends in .json is JSON",
      ).choices(["yaml", "json", NONE]),
    )
    .action(async (name: string, file: string, options: SetOptions, self: Command) => {
      const { out, client } = contextOf(self);
      const text = textIfThere(file === "-" ? 0 : file);
      if (text === null) throw new CliError(EXIT.usage, `there is no file ${file}`);
      if (text.trim() === "")
        throw new CliError(
          EXIT.usage,
          `${file === "-" ? "standard input" : file} is empty, so ${name} stays as it is. To delete it, run \`starling config text rm ${name}\``,
        );
      const result = await putText(client, name, utf8(text), file.endsWith(".json") ? "json" : "yaml", options);
      out.result(result, () => out.line(`${name} has version ${result.version}`));
    });
  return withExamples(
    command,
    ["from a file", 'config text set access access.yaml --reason "the new shop"'],
    ["only if nobody changed it meanwhile", "config text set access access.yaml --if-version 41"],
  );
}

/** @param formatOfFile applies if neither the options nor the stored text have a format */
async function putText(
  client: NodeClient,
  name: string,
  body: Uint8Array,
  formatOfFile: string,
  options: SetOptions,
): Promise<ResponseOf<"PUT /v1/config/texts/{id}">> {
  const isComplete = options.format !== undefined;
  let isUnreadable = false;
  return retryOnMismatch(async () => {
    const list = isComplete ? null : await ifReadable(client.get(ALL));
    isUnreadable = !isComplete && !list;
    const stored = list?.texts.find((text) => text.name === name && text.format);
    const format = merged(options.format, stored?.format, String) ?? formatOfFile;
    const headers = {
      "content-type": `application/${format}`,
      ...conditionOf(options),
      ...conditionFor(stored?.version ?? null, options.ifVersion, isComplete),
    };
    const response = await client.request("PUT", pathOf(name), { body, headers });
    return (await response.json()) as ResponseOf<"PUT /v1/config/texts/{id}">;
  }).catch((error: unknown) => {
    throw isUnreadable ? unreadable(error, `text ${name}`, "its options (--format)") : error;
  });
}

function removeCommand(): Command {
  const command = withCondition(new Command("rm"))
    .description("delete a text; its history stays")
    .argument("<name>")
    .action(async (name: string, options: Omit<SetOptions, "format">, self: Command) => {
      const { out, client } = contextOf(self);
      await client.send("DELETE", pathOf(name), conditionOf(options));
      out.result({ name, removed: true }, () => out.line(`${name} is deleted`));
    });
  return withExamples(command, ["by its name", "config text rm access"]);
}

function historyCommand(): Command {
  const command = new Command("history")
    .description("list the last 16 versions of a text: who set them, when, and why")
    .argument("<name>")
    .action(async (name: string, _options, self: Command) => {
      const { out, client } = contextOf(self);
      const result = await client.get(`${pathOf(name)}/history`);
      out.result(result, () =>
        showVersions(
          out,
          result.history.map((entry) => ({ ...entry, name })),
        ),
      );
    });
  return withExamples(command, ["newest first", "config text history access"]);
}

function watchCommand(): Command {
  const command = new Command("watch")
    .description("print a line of JSON for the current version of a text and for each new one, until Ctrl-C")
    .argument("<name>")
    .option("--since <version>", "begin after this version")
    .action(async (name: string, { since }: { since?: string }, self: Command) => {
      const { out, client } = contextOf(self);
      const after = since === undefined ? "" : `&since=${encodeURIComponent(since)}`;
      const path = `${pathOf(name)}?watch${after}` as const;
      const { body } = await client.request("GET", path, { stallTimeoutMs: WATCH_TIMEOUT_MS });
      if (!body) throw new CliError(EXIT.unavailable, `${client.url} responded without a stream of events`);
      for await (const event of eventsOf(body, client.url)) out.jsonLine(event.data);
      throw new CliError(EXIT.unreachable, `${client.url} ended the stream: run the command again with --since`);
    });
  return withExamples(command, ["for a program that follows it", "config text watch access"]);
}
