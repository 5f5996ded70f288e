import { Command } from "commander";
import { structuredPatch } from "diff";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { toBase64Url, utf8 } from "../../kernel/bytes.ts";
import { eventsOf } from "../config/config-get.ts";
import { parseAndEchoTime, positive } from "../framework/arguments.ts";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { exactText, parseExact } from "../framework/exact-json.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { formatBytes, formatCount } from "../output/format.ts";
import { type Output, preview } from "../output/output.ts";
import { putValue } from "./kv-command.ts";
import { printWriteResult, type WriteOptions, withWriteOptions, writeHeaders } from "./write-options.ts";

// `starling doc`: reads, writes and follows collaborative documents, and undoes edits.

/** The formats of an update, for both libraries. */
const UPDATES = "application/vnd.yjs.update, application/vnd.automerge";

export function docCommand(): Command {
  const doc = new Command("doc").description("documents that several users edit together (Yjs, Automerge)");
  for (const make of [getCommand, putCommand, historyCommand, undoCommand, watchCommand]) doc.addCommand(make());
  return withExamples(
    doc,
    ["write a text and read it", "doc put notes today 'Agenda' && starling doc get notes today"],
    ["who wrote what, when", "doc history notes today"],
    ["undo what somebody did in the last hour", "doc undo notes today --author ann --from 1h --dry-run"],
  );
}

/** Returns the path of a document. Slashes in the key are escaped, because what follows the key names a part of the document. */
function documentPath<Part extends string>(
  bucket: string,
  key: string,
  part: Part,
  query: Readonly<Record<string, string | undefined>>,
): `/v1/documents/${string}/${string}${Part}` {
  const params = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) if (value !== undefined) params.set(name, value);
  // URLs drop such segments.
  const isPlain = key !== "" && key !== "." && key !== "..";
  if (!isPlain) params.set("key64", toBase64Url(utf8(key)));
  const path =
    `/v1/documents/${encodeURIComponent(bucket)}${isPlain ? `/${encodeURIComponent(key)}` : ""}${part}` as const;
  // The type names the route, and leaves the query out.
  return (params.size === 0 ? path : `${path}?${params}`) as `/v1/documents/${string}/${string}${Part}`;
}

const TIME_HELP = "a time, or how long ago: 2026-11-30T09:00:00Z, 90m";

// ---- get, put

interface GetOptions {
  readonly field?: string;
  readonly at?: string;
  readonly update?: boolean;
}

function getCommand(): Command {
  const command = new Command("get")
    .description("print the text of a document that has one field with text; for any other document, print the JSON")
    .argument("<bucket>")
    .argument("<key>")
    .option("--field <name>", "print the text of this field")
    .option("--at <time>", `print the document as it was at this time (${TIME_HELP})`)
    .option("--update", "print the complete document in the format of its library")
    .action(async (bucket: string, key: string, options: GetOptions, self: Command) => {
      const { out, client } = contextOf(self);
      const { field, update } = options;
      const path = documentPath(bucket, key, "", { field, at: parseAndEchoTime(out, "--at", options.at) });
      if (update && (field !== undefined || out.json))
        throw new CliError(
          EXIT.usage,
          "--update prints the whole document in the format of its library: leave out --field and --json",
        );
      const accept = update ? UPDATES : field === undefined ? "application/json" : "text/plain";
      const response = await client.request("GET", path, { headers: { accept } });
      if (update) {
        if (out.terminal) throw new CliError(EXIT.usage, "an update is binary data: write it to a file with >");
        out.data(new Uint8Array(await response.arrayBuffer()));
        return;
      }
      const value: unknown = field === undefined ? parseExact(await response.text()) : await response.text();
      out.result(value, () => showText(out, textOf(value)));
    });
  return withExamples(
    command,
    ["the text", "doc get notes today"],
    ["as it was yesterday", "doc get notes today --at 1d"],
    ["one field of several", "doc get notes today --field body"],
  );
}

/** Prints a text unchanged to a file. On a terminal, control characters are escaped. */
function showText(out: Output, text: string): void {
  if (out.terminal) out.lines(text.split("\n"));
  else out.data(text);
}

function textOf(value: unknown): string {
  if (typeof value === "string") return value;
  const fields = typeof value === "object" && value !== null ? Object.values(value) : [];
  return fields.length === 1 && typeof fields[0] === "string" ? fields[0] : exactText(value, 2);
}

function putCommand(): Command {
  const command = withWriteOptions(new Command("put"))
    .description("replace the text of a document. Only the parts that differ change, also for users who have it open")
    .argument("<bucket>")
    .argument("<key>")
    .argument("[text]", "- reads standard input")
    .option("--file <file>", "take the text from a file")
    .option("--field <name>", "the field to write, if the document has several")
    .action(
      async (
        bucket: string,
        key: string,
        text: string | undefined,
        options: WriteOptions & { file?: string; field?: string },
        self: Command,
      ) => {
        const context = contextOf(self);
        const body = putValue(text, options).bytes;
        const headers = { "content-type": "text/plain; charset=utf-8", ...writeHeaders(options) };
        const path = documentPath(bucket, key, "", { field: options.field, w: options.w });
        printWriteResult(context, await context.client.request("PUT", path, { body, headers }));
      },
    );
  return withExamples(
    command,
    ["a text", "doc put notes today 'Agenda'"],
    ["a file", "doc put notes today --file today.md"],
  );
}

// ---- history, undo

type EditView = ResponseOf<"GET /v1/documents/{bucket}/{key}/history">["edits"][number];

interface HistoryOptions {
  readonly author?: string;
  readonly region?: string;
  readonly from?: string;
  readonly to?: string;
  readonly each?: boolean;
  readonly limit: string;
}

function historyCommand(): Command {
  const command = new Command("history")
    .description("list who edited a document and when, the newest first")
    .argument("<bucket>")
    .argument("<key>")
    .option("--author <name>", "only edits by this author")
    .option("--region <region>", "only edits that were made in this region")
    .option("--from <time>", TIME_HELP)
    .option("--to <time>", TIME_HELP)
    .option("--each", "list each edit, instead of periods of work")
    .option("--limit <n>", "the largest number of lines to print", "100")
    .action(async (bucket: string, key: string, options: HistoryOptions, self: Command) => {
      const { out, client } = contextOf(self);
      const { author, region, each } = options;
      const limit = positive(options.limit, "--limit", 1_000_000);
      const query = {
        author,
        region,
        from: parseAndEchoTime(out, "--from", options.from),
        to: parseAndEchoTime(out, "--to", options.to),
        each: each ? "true" : undefined,
      };
      const edits: EditView[] = [];
      let cursor: string | undefined;
      do {
        const page = { ...query, cursor, limit: String(Math.min(1_000, limit - edits.length)) };
        const response = await client.get(documentPath(bucket, key, "/history", page));
        edits.push(...response.edits);
        cursor = response.cursor;
      } while (cursor !== undefined && edits.length < limit);
      out.result({ bucket, key, edits, more: cursor !== undefined }, () => {
        out.table(
          ["from", "to", "author", "region", "edits", "size", ""],
          edits.map((edit) => [
            edit.from,
            edit.to,
            edit.author,
            edit.region,
            formatCount(edit.edits),
            formatBytes(edit.bytes),
            edit.undone ? "undone" : (edit.reason ?? ""),
          ]),
        );
        if (cursor !== undefined) out.note(`there are more than ${formatCount(limit)}: raise --limit`);
      });
    });
  return withExamples(
    command,
    ["who wrote what today", "doc history notes today --from 1d"],
    ["one author's edits, one by one", "doc history notes today --author ann --each"],
  );
}

interface UndoOptions {
  readonly author: string;
  readonly from: string;
  readonly to?: string;
  readonly reason?: string;
  readonly dryRun?: boolean;
}

function undoCommand(): Command {
  const command = new Command("undo")
    .description("undo the edits that one author made in a period of time; what others wrote stays")
    .argument("<bucket>")
    .argument("<key>")
    .requiredOption("--author <name>", "the author's name, as `doc history` prints it")
    .requiredOption("--from <time>", TIME_HELP)
    .option("--to <time>", `${TIME_HELP} (default: now)`)
    .option("--reason <text>", "the reason for the edit, which is stored with it")
    .option("--dry-run", "only show what would change")
    .action(async (bucket: string, key: string, options: UndoOptions, self: Command) => {
      const { out, client } = contextOf(self);
      const { author, reason, dryRun } = options;
      const body = {
        author,
        from: parseAndEchoTime(out, "--from", options.from),
        to: parseAndEchoTime(out, "--to", options.to),
        reason,
      };
      const before = await client.get(documentPath(bucket, key, "", {}));
      const path = documentPath(bucket, key, "/undo", { dryRun: dryRun ? "true" : undefined });
      const response = await client.json("POST", path, body);
      const show = (): void => {
        showChange(out, textOf(before), textOf(response.shown));
        const edits = `${formatCount(response.edits)} edits of ${preview(author)} from ${response.from} to ${response.to}`;
        out.note(dryRun ? `${edits} would be undone: to do it, run this without --dry-run` : `${edits} undone`);
      };
      // The node shortens the period to the history that it has.
      if (Date.parse(response.from) > Date.parse(body.from ?? ""))
        out.partial(
          response,
          [`edits before ${response.from} can't be undone: their authors are no longer known`],
          show,
        );
      out.result(response, show);
    });
  return withExamples(
    command,
    ["try it first", "doc undo notes today --author ann --from 1h --dry-run"],
    [
      "a period of time, with a reason",
      "doc undo notes today --author ann --from 2h --to 1h --reason 'wrong document'",
    ],
  );
}

/** Prints the lines that differ, with some lines around them. */
function showChange(out: Output, before: string, after: string): void {
  const { hunks } = structuredPatch("", "", before, after);
  for (const { lines } of hunks)
    for (const line of lines) {
      out.line(line.startsWith("+") ? out.color.green(line) : line.startsWith("-") ? out.color.red(line) : line);
    }
}

// ---- watch

function watchCommand(): Command {
  const command = new Command("watch")
    .description("print each edit once it is on the node's disk, until Ctrl-C")
    .argument("<bucket>")
    .argument("<key>")
    .option("--events <count>", "stop after this number of edits")
    .action(async (bucket: string, key: string, { events }: { events?: string }, self: Command) => {
      const context = contextOf(self);
      let left = events === undefined ? Number.POSITIVE_INFINITY : positive(events, "--events", 1_000_000);
      const { url } = context.client;
      const path = documentPath(bucket, key, "/events", {});
      const { body } = await context.client.request("GET", path, { stallTimeoutMs: 60_000 });
      if (!body) throw new CliError(EXIT.unavailable, `${url} responded without a stream of events`);
      for await (const { name, data } of eventsOf(body, url)) {
        printEvent(context, name, data);
        left -= 1;
        if (left <= 0) return;
      }
      throw new CliError(EXIT.unreachable, `${url} ended the stream: run the command again`);
    });
  return withExamples(command, ["a line of JSON for each edit", "doc watch notes today --json"]);
}

function printEvent({ out }: Context, name: string, data: string): void {
  if (out.json || name !== "edit") {
    if (out.json) out.jsonLine(`{"event":${JSON.stringify(name)},"data":${data}}`);
    else out.line(`${name}  ${preview(data)}`);
    return;
  }
  const { time, author, region, edits, bytes, reason } = JSON.parse(data) as Omit<EditView, "from" | "to"> & {
    time: string;
  };
  const what = `${formatCount(edits)} ${edits === 1 ? "edit" : "edits"}, ${formatBytes(bytes)}`;
  out.line(
    `${time}  ${preview(author ?? "–")} in ${region ?? "–"}: ${what}${reason === undefined ? "" : `, ${preview(reason)}`}`,
  );
}
