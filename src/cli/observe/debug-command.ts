import { writeFileSync } from "node:fs";
import { gzipSync } from "node:zlib";
import { Command } from "commander";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";
import { type NodeView, nodeViews } from "../framework/node-discovery.ts";
import { formatBytes } from "../output/format.ts";

/** `starling debug`: collects diagnostics from all nodes into one file, for troubleshooting or a support request. */
export function debugCommand(): Command {
  return new Command("debug").description("collect diagnostics for troubleshooting").addCommand(bundleCommand());
}

function bundleCommand(): Command {
  const command = new Command("bundle")
    .description(
      "write one file about all reachable nodes: versions, settings, health, metrics and the last lines of their logs. It has no secrets and no values of records, but it does have addresses, names of nodes and buckets, and keys in log lines",
    )
    .option("--out <file>", "the file (default: starling-debug-<time>.ndjson.gz)")
    .action(async ({ out: path }: { out?: string }, self: Command) => {
      const context = contextOf(self);
      const nodes = (await nodeViews(context.client)).filter(
        ({ memberState, self: isSelf }) => memberState !== null || isSelf,
      );
      const reports = await Promise.all(nodes.map((node) => fetchReport(context.client, node)));
      const silent = reports.filter(({ why }) => why !== null);
      if (silent.length === reports.length)
        throw new CliError(
          EXIT.unavailable,
          silent.flatMap(({ why }) => why ?? []),
        );
      const file = path ?? `starling-debug-${new Date().toISOString().slice(0, 19).replaceAll(":", "")}.ndjson.gz`;
      const bytes = gzipSync(`${reports.map(({ line }) => line).join("\n")}\n`);
      write(file, bytes);
      printSummary(context, file, bytes.length, reports);
    });
  return withExamples(
    command,
    ["of the whole cluster", "debug bundle"],
    ["to read it", "debug bundle --out bundle.ndjson.gz && zcat bundle.ndjson.gz | jq .node"],
  );
}

interface Line {
  readonly node: string;
  readonly line: string;
  /** Why the node's report is missing; null if the node responded. */
  readonly why: string | null;
}

/** Fetches a node's report through the called node. If that fails, tries the node's own address, where it may still be reachable. */
async function fetchReport(client: NodeClient, { id, addresses }: NodeView): Promise<Line> {
  const directClients =
    addresses.client === null ? [] : [client.at(`${new URL(client.url).protocol}//${addresses.client}`)];
  const attempts = [(): Promise<string> => textAt(client, `/cluster/debug/${encodeURIComponent(id)}`)];
  for (const direct of directClients) attempts.push(() => textAt(direct, "/cluster/debug"));
  const problems: string[] = [];
  for (const attempt of attempts)
    try {
      return { node: id, line: await attempt(), why: null };
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
      if (error.exitCode === EXIT.refused) throw error; // a permission is missing, so every node would refuse
      problems.push(error.message);
    }
  const why = problems.join("; ");
  return { node: id, line: JSON.stringify({ node: id, silent: why }), why };
}

async function textAt(client: NodeClient, path: string): Promise<string> {
  return (await client.request("GET", path)).text();
}

function write(file: string, bytes: Uint8Array): void {
  try {
    writeFileSync(file, bytes, { flag: "wx", mode: 0o600 });
  } catch (error) {
    const code = error instanceof Error && "code" in error ? error.code : "";
    if (code === "EEXIST") throw new CliError(EXIT.usage, `${file} already exists: name another file with --out`);
    throw new CliError(EXIT.failed, `cannot write ${file}: ${error instanceof Error ? error.message : String(error)}`);
  }
}

function printSummary({ out }: Context, file: string, bytes: number, reports: readonly Line[]): void {
  const silent = reports.filter(({ why }) => why !== null);
  const result = { file, bytes, nodes: reports.map(({ node }) => node), silent: silent.map(({ node }) => node) };
  const print = (): void =>
    out.line(`${file}: ${reports.length - silent.length} of ${reports.length} nodes, ${formatBytes(bytes)}`);
  const missing = silent.map(({ node, why }) => `${node} is missing: ${why}`);
  out.outcome(result, missing, print);
}
