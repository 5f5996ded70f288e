import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { basename, join } from "node:path";
import { Command } from "commander";
import { type ReadLine, readLine } from "../../security/audit/line.ts";
import { type Finding, Verifier } from "../../security/audit/verify.ts";
import { parseAndEchoTime, positive } from "../framework/arguments.ts";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { exactText } from "../framework/exact-json.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";

const sha256 = (bytes: Uint8Array): Uint8Array => new Uint8Array(createHash("sha256").update(bytes).digest());

/** `starling audit`: prints and checks a node's audit log. */
export function auditCommand(): Command {
  return new Command("audit")
    .description("the audit log of a node: who did what")
    .addCommand(listCommand())
    .addCommand(verifyCommand());
}

interface ListOptions {
  readonly since?: string;
  readonly who?: string;
  readonly what?: string;
  readonly limit: string;
}

function listCommand(): Command {
  const command = new Command("ls")
    .description("print the last events, the newest last")
    .option("--since <when>", "a time, or how long ago: 2h")
    .option("--who <name>", "only events caused by the client whose token has this label")
    .option(
      "--what <event>",
      "only events of this kind: refused, config, conflict, deletion, export …, or more exactly: config.set-role",
    )
    .option("--limit <n>", "the maximum number of lines to print", "100")
    .action(async ({ since, limit, ...filters }: ListOptions, self: Command) => {
      const { out, client } = contextOf(self);
      const from = parseAndEchoTime(out, "--since", since, "date");
      const query = new URLSearchParams({
        limit: String(positive(limit, "--limit", 10_000)),
        ...(from !== undefined && { since: from }),
        ...filters,
      });
      const text = await (await client.request("GET", `/v1/audit?${query}`)).text();
      const lines = linesIn(text);
      const events = lines.flatMap((line) => readLine(sha256, line) ?? []);
      const print = (): void =>
        out.table(
          ["time", "what", "who", "from", "request", ""],
          events.map((event) => [
            event.at,
            event.what,
            event.by,
            textOf(event.from),
            textOf(event.request),
            restOf(event),
          ]),
        );
      const damaged = lines.length - events.length;
      if (damaged > 0)
        out.partial({ events }, [`damaged lines are left out (${damaged}): run \`starling audit verify\``], print);
      out.result(events, print);
    });
  return withExamples(
    command,
    ["who was refused in the last hour", "audit ls --what refused --since 1h"],
    ["what one administrator changed", "audit ls --who alice --what config"],
  );
}

function textOf(value: unknown): string {
  return value === undefined ? "" : String(value);
}

function restOf({ line, at, node, what, by, from, request, prev, hash, ...details }: ReadLine): string {
  return Object.entries(details)
    .map(([name, value]) => `${name}=${typeof value === "string" ? value : exactText(value)}`)
    .join(" ");
}

// ---- verifying the log

/** What other nodes have recorded about a node's audit log: hashes by line number. */
interface Witnessed {
  readonly lines: Map<number, string>;
  /** The nodes that had confirmed the length of the log. */
  readonly by: string[];
  /** A sentence for each node that could not be asked. */
  readonly missing: string[];
}

function verifyCommand(): Command {
  const command = new Command("verify")
    .description("check whether lines of the log were changed, removed or invented; exit code 1 if so")
    .argument(
      "[path]",
      "a data directory, or one file of its audit folder (default: the log of the node given by --node)",
    )
    .action(async (path: string | undefined, _options, self: Command) => {
      const context = contextOf(self);
      const isNodeNamed = self.getOptionValueSourceWithGlobals("node") !== "default";
      const files = path === undefined ? null : filesIn(path);
      const node = files ? nodeOf(files) : (await context.client.get("/cluster/status")).node;
      // Query the witnesses first: the log keeps growing, and must include every line that they report.
      const witnessed =
        files && !isNodeNamed
          ? { lines: new Map(), by: [], missing: [] }
          : await collectWitnessed(context.client, node);
      const log = files ?? (await fetchLog(context));
      const isFile = path !== undefined && statSync(path).isFile();
      const verifier = new Verifier(sha256, witnessed.lines);
      for (const { file, lines } of log) for (const [i, text] of lines.entries()) verifier.take(file, i + 1, text);
      show(context, verifier, witnessed, verifier.end(!isFile));
    });
  return withExamples(
    command,
    ["a running node's log, compared with what other nodes recorded", "audit verify --node http://127.0.0.1:7001"],
    ["a stopped node's log", "audit verify /var/lib/starling"],
  );
}

interface LogFile {
  readonly file: string;
  readonly lines: readonly string[];
}

async function fetchLog({ client }: Context): Promise<LogFile[]> {
  const text = await (await client.request("GET", "/v1/audit")).text();
  return [{ file: client.url, lines: linesIn(text) }];
}

function filesIn(path: string): LogFile[] {
  if (!existsSync(path)) throw new CliError(EXIT.notFound, `there is no ${path}`);
  if (statSync(path).isFile()) return [{ file: path, lines: linesIn(readFileSync(path, "utf8")) }];
  const folder = existsSync(join(path, "audit")) ? join(path, "audit") : path;
  const names = readdirSync(folder).filter((name) => /^\d{12}\.jsonl$/.test(name));
  if (names.length === 0) throw new CliError(EXIT.notFound, `${folder} has no audit log: name a node's data directory`);
  return names.sort().map((name) => ({
    file: join(basename(folder), name),
    lines: linesIn(readFileSync(join(folder, name), "utf8")),
  }));
}

function linesIn(text: string): string[] {
  const lines = text.split("\n");
  return lines.at(-1) === "" ? lines.slice(0, -1) : lines;
}

/** Returns the node whose log this is. */
function nodeOf(log: readonly LogFile[]): string {
  for (const text of log.flatMap(({ lines }) => lines)) {
    const line = readLine(sha256, text);
    if (line) return line.node;
  }
  throw new CliError(EXIT.failed, "this file contains no line of an audit log");
}

/** Collects what the other nodes know about the log of `subject`. Each node records the log heads that its peers report. */
async function collectWitnessed(client: NodeClient, subject: string): Promise<Witnessed> {
  const witnessed: Witnessed = { lines: new Map(), by: [], missing: [] };
  const { nodes } = await client.get("/cluster/nodes");
  const { protocol } = new URL(client.url);
  for (const { id, addresses } of nodes) {
    if (id === subject || !addresses.client) continue;
    try {
      await queryWitness(client.at(`${protocol}//${addresses.client}`), subject, witnessed);
      witnessed.by.push(id);
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
      witnessed.missing.push(`the log was not compared with what ${id} knows about it: ${error.message}`);
    }
  }
  return witnessed;
}

async function queryWitness(witness: NodeClient, subject: string, { lines }: Witnessed): Promise<void> {
  const text = await (await witness.request("GET", "/v1/audit?what=log.witnessed")).text();
  for (const line of linesIn(text)) {
    const heads = readLine(sha256, line)?.heads;
    if (!Array.isArray(heads)) continue;
    for (const { node, line: number, hash } of heads) if (node === subject) lines.set(number, hash);
  }
  const { condition } = await witness.get(`/cluster/nodes/${encodeURIComponent(subject)}`);
  if (condition?.audit && condition.audit.line > 0) lines.set(condition.audit.line, condition.audit.hash);
}

function show(
  { out }: Context,
  { lines, head }: Verifier,
  { by: witnesses, missing }: Witnessed,
  findings: readonly Finding[],
): void {
  const result = { lines, head, witnesses, findings };
  const print = (): void => {
    for (const { file, row, kind, detail } of findings)
      out.row([out.color.red(kind), row === null ? file : `${file}:${row}`, detail]);
    if (findings.length === 0) out.line(`${lines} lines: each one matches the line before it`);
    if (witnesses.length > 0) out.note(`compared with what ${witnesses.join(", ")} knew about this log`);
    else if (missing.length === 0)
      out.note("no other node was asked, so lines may be missing at the end: use --node to ask one");
  };
  if (missing.length > 0 && findings.length === 0) out.partial(result, missing, print);
  out.result({ ...result, ...(missing.length > 0 && { incomplete: missing }) }, print);
  if (findings.length > 0)
    throw new CliError(
      EXIT.failed,
      `somebody changed the audit log, or it is damaged: ${findings.length} findings (above)`,
    );
}
