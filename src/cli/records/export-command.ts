import { Command } from "commander";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT, type ExitCode } from "../framework/exit.ts";
import { type NodeClient, unreachable } from "../framework/http-client.ts";
import { formatBytes, formatCount, formatRate, formatSpan } from "../output/format.ts";
import { ProgressBar } from "../output/progress.ts";
import { openTarget, type Target } from "./export-target.ts";

// `starling export`: writes records as NDJSON, which `starling import` reads.

export const EXPORT_LEAVES_OUT: string =
  "an export has records only. It leaves out the configuration (such as settings of buckets), histories, the bytes of files and the bytes of objects above " +
  "4 KiB; holds become plain values; and of two types at one key it has only the winning type. A backup has all of this";

interface ExportOptions {
  readonly out?: string;
  readonly prefix?: string;
}

export function exportCommand(): Command {
  const command = new Command("export")
    .description("export records as NDJSON, which `import` can read")
    .argument("[bucket]", "the bucket (default: all buckets)")
    .option("--prefix <text>", "only keys that begin with this text")
    .option("--out <file>", "write to this file instead of standard output; only a complete export replaces the file")
    .action((bucket: string | undefined, options: ExportOptions, self: Command) =>
      exportRecords(contextOf(self), bucket, options),
    );
  return withExamples(
    command,
    ["to a file", "export cities --out cities.ndjson"],
    ["the places of one country", "export cities --prefix FR/"],
  );
}

async function exportRecords(
  { out, client }: Context,
  bucket: string | undefined,
  options: ExportOptions,
): Promise<void> {
  const { body, headers } = await requestExport(client, bucket, options.prefix);
  if (!body) throw new CliError(EXIT.unavailable, "the node sent no records");
  const target = await openTarget(out, options.out).catch(async (error: unknown) => {
    await body.cancel(); // the unread response would keep the process alive
    throw error;
  });
  const isToFile = options.out !== undefined;
  const progress = new ProgressBar({ total: 0, unit: "records", shown: process.stderr.isTTY && isToFile });
  const copied = { records: 0, bytes: 0 };
  const summary = (): object => ({ bucket: bucket ?? null, ...copied, tookMs: progress.tookMs });
  const failIncomplete = (more: object, missing: readonly string[], exitCode: ExitCode): never => {
    // On standard output, a summary would be mistaken for a record.
    if (!isToFile) throw new CliError(exitCode, missing);
    return out.partial({ ...summary(), ...more }, missing, () => {}, exitCode);
  };
  const leftOut = headers.get("starling-left-out");
  let file: string | null = null;
  try {
    await copy(body, target, copied, (count) => progress.add(count, count)).finally(() => progress.stop());
    if (leftOut === null) await target.finish();
    else file = await target.keepPartial();
  } catch (error) {
    await target.discard();
    const failure = error instanceof CliError ? error : unreachable(client.url, error);
    if (!(failure instanceof CliError)) throw failure;
    failIncomplete({}, failure.lines, failure.exitCode);
  }
  out.note(EXPORT_LEAVES_OUT);
  if (leftOut !== null) {
    const missing = `the export is missing the buckets of home ${leftOut}: only nodes in its regions serve them`;
    const where = file === null ? "" : `. The other buckets are in ${file}, and ${options.out} was not written`;
    failIncomplete({ file, leftOut: leftOut.split(", ") }, [`${missing}${where}`], EXIT.unavailable);
  }
  const { records, bytes } = copied;
  if (out.json && isToFile) out.jsonLine(JSON.stringify(summary()));
  else
    out.note(
      `${formatCount(records)} records, ${formatBytes(bytes)} in ${formatSpan(progress.tookMs)} (${formatRate(records, progress.tookMs)})`,
    );
}

/** If the node may not serve some homes, this asks for the other buckets. The response then names those homes. */
async function requestExport(client: NodeClient, bucket?: string, prefix?: string): Promise<Response> {
  const query = new URLSearchParams({
    ...(bucket !== undefined && { bucket }),
    ...(prefix !== undefined && { prefix }),
  });
  const response = await client.request("GET", `/v1/export?${query}`, { allow: bucket === undefined ? [421] : [] });
  if (response.ok) return response;
  await response.arrayBuffer();
  query.set("partial", "true");
  return client.request("GET", `/v1/export?${query}`);
}

/** @param copied is updated after each chunk */
async function copy(
  body: ReadableStream<Uint8Array>,
  target: Target,
  copied: { records: number; bytes: number },
  onLines: (count: number) => void,
): Promise<void> {
  let lastByte = 10;
  for await (const chunk of body) {
    await target.write(chunk);
    const before = copied.records;
    for (let at = chunk.indexOf(10); at !== -1; at = chunk.indexOf(10, at + 1)) copied.records++;
    copied.bytes += chunk.length;
    lastByte = chunk.at(-1) ?? lastByte;
    onLines(copied.records - before);
  }
  if (lastByte !== 10) throw new CliError(EXIT.unavailable, "the node's response ends in the middle of a record");
}
