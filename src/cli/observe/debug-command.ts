import { writeFileSync } from "node:fs";
import { gzipSync } from "node:zlib";
import { Command } from "commander";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";
import { type NodeView, nodeViews } from "../framework/node-discovery.ts";
import { formatBytes } from "../output/format.ts";

/** `starling debug`: for people who look for a fault, and for those whom they ask for help. */
export function debugCommand(): Command {
  return new Command("debug").description("collect what helps to find a fault").addCommand(bundleCommand());
}

function bundleCommand(): Command {
  const command = new Command("bundle")
    .description(
      "write one file about all nodes that answer: versions, settings, health, metrics and the last lines of their logs. It has no secrets and no values of records, but addresses, names of nodes and buckets, and keys in lines of logs",
    )
    .option("--out <file>", "the file (default: starling-debug-<time>.ndjson.gz)")
    .action(async ({ out: path }: { out?: string }, self: Command) => {
      const context = contextOf(self);
      const nodes = (await nodeViews(context.client)).filter(
        ({ memberState, self: isSelf }) => memberState !== null || isSelf,
      );
      const found = await Promise.all(nodes.map((node) => lineOf(context.client, node)));
      const silent = found.filter(({ why }) => why !== null);
      if (silent.length === found.length)
        throw new CliError(
          EXIT.unavailable,
          silent.flatMap(({ why }) => why ?? []),
        );
      const file = path ?? `starling-debug-${new Date().toISOString().slice(0, 19).replaceAll(":", "")}.ndjson.gz`;
      const bytes = gzipSync(`${found.map(({ line }) => line).join("\n")}\n`);
      write(file, bytes);
      tell(context, file, bytes.length, found);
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
  /** Null: the node has answered. */
  readonly why: string | null;
}

/** The asked node asks the others. One that it can't reach may still answer at its own address. */
async function lineOf(client: NodeClient, { id, addresses }: NodeView): Promise<Line> {
  const there = addresses.client === null ? [] : [client.at(`${new URL(client.url).protocol}//${addresses.client}`)];
  const ways = [(): Promise<string> => textAt(client, `/cluster/debug/${encodeURIComponent(id)}`)];
  for (const own of there) ways.push(() => textAt(own, "/cluster/debug"));
  const problems: string[] = [];
  for (const ask of ways)
    try {
      return { node: id, line: await ask(), why: null };
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
      if (error.exitCode === EXIT.refused) throw error; // a right is missing, which all nodes would say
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
    if (code === "EEXIST") throw new CliError(EXIT.usage, `${file} is there already: name another file with --out`);
    throw new CliError(EXIT.failed, `cannot write ${file}: ${error instanceof Error ? error.message : String(error)}`);
  }
}

function tell({ out }: Context, file: string, bytes: number, found: readonly Line[]): void {
  const silent = found.filter(({ why }) => why !== null);
  out.result({ file, bytes, nodes: found.map(({ node }) => node), silent: silent.map(({ node }) => node) }, () =>
    out.line(`${file}: ${found.length - silent.length} of ${found.length} nodes, ${formatBytes(bytes)}`),
  );
  for (const { node, why } of silent) out.note(`${node} is missing: ${why}`);
}
