import { randomBytes } from "node:crypto";
import type { Context } from "../framework/context.ts";
import { exactText, parseExact } from "../framework/exact-json.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { withCleanup } from "../framework/signals.ts";
import { formatCount, formatRate, formatSpan } from "../output/format.ts";
import { type Output, preview } from "../output/output.ts";
import { ProgressBar } from "../output/progress.ts";
import { shellWord } from "../output/shell-word.ts";
import { type ImportSummary, supportsDryRuns } from "./batch-request.ts";
import { DuplicateKeys } from "./duplicate-keys.ts";
import { FileUploads } from "./file-uploads.ts";
import type { Findings } from "./findings.ts";
import type { Format } from "./formats/format.ts";
import { type LineBlock, linesIn } from "./lines.ts";
import { withAllDigits } from "./numbers.ts";
import { splitLines } from "./partitioner.ts";
import { ImportStopped, importBlocks, type Sending } from "./stream.ts";

// Sends the records of a file to the node, to be written or only validated, and reports the result.

const OWN_OPTIONS = /^--(?:skip|name)(=|$)/;

/** A file as lines of an import. */
export interface Records {
  readonly blocks: AsyncGenerator<LineBlock>;
  readonly findings: Findings;
  /** The size of the work; its total is 0 if it is unknown. */
  readonly size: { readonly total: number; readonly unit: "bytes" | "records" };
  /** What line numbers refer to in this file. The default is `line`. */
  readonly unit?: string;
  /** True if the reader has already reported duplicate keys. */
  readonly areKeysChecked?: boolean;
  /** Set for an export of another database. */
  readonly format?: Format;
}

/** One run of the command. */
export interface Run extends Context {
  readonly sending: Sending;
  /** The command line after `starling`. */
  readonly args: readonly string[];
  readonly isPiped: boolean;
  /** True if the file has no content, so that no record is expected. */
  readonly isBlank?: boolean;
  /** True if the user chose the keys, so that a repeated key loses a record by mistake. */
  readonly needsUniqueKeys?: boolean;
}

/** A summary with what the reader of the file has found. */
interface Result extends ImportSummary {
  readonly notes?: readonly string[];
  /** The data that was left out, besides the refused lines. */
  readonly losses?: readonly string[];
}

/** Tracks the keys of a file while they are sent, and adds the reader's findings to the node's summary. */
function trackImport({ sending, isBlank, needsUniqueKeys }: Run, { findings, areKeysChecked, format }: Records) {
  const repeated = new DuplicateKeys();
  let expired = 0;
  const onKey = (key: string, line: number, expires: unknown): void => {
    if (!areKeysChecked) repeated.add(key, line);
    if (typeof expires === "string" && Date.parse(expires) <= Date.now()) expired += 1;
  };
  const onFile = (key: string): void => findings.note("attachments that are too large for a value become files", key);
  const files = format?.hasAttachments ? new FileUploads(onFile) : undefined;
  // A repeated import counts its lines as written. An empty line that hasn't expired has an effect, too: it clears its key.
  const whyNoRecords = ({ written, empty }: ImportSummary): string[] => {
    if (written > 0 || empty > expired || isBlank || (sending.skip ?? 0) > 0) return [];
    const layouts = format?.layouts === undefined ? "" : `. It should have ${format.layouts}`;
    const why = empty > 0 ? "all records of the file have expired" : `the file has no record to import${layouts}`;
    return [`nothing ${sending.isDryRun ? "would be" : "is"} written: ${why}`];
  };
  const resultOf = (summary: ImportSummary): Result => {
    const replaced = needsUniqueKeys ? repeated.describe("record") : null;
    return {
      ...summary,
      refusedCount: summary.refusedCount + findings.refusedCount,
      refused: [...summary.refused, ...findings.refused].sort((a, b) => a.line - b.line),
      notes: [...findings.notes(), ...(replaced === null ? repeated.notes("record") : [])],
      losses: [...findings.losses(), ...(replaced === null ? [] : [replaced])],
    };
  };
  const finalResultOf = (summary: ImportSummary): Result => {
    const result = resultOf(summary);
    return result.refusedCount > 0
      ? result
      : { ...result, losses: [...(result.losses ?? []), ...whyNoRecords(summary)] };
  };
  return { hooks: { onKey, files }, resultOf, finalResultOf };
}

/** The readers of exports keep all digits themselves, and another pass would copy each attachment several times. */
function exactBlocks({ blocks, format }: Records): AsyncGenerator<LineBlock> {
  return format ? blocks : withAllDigits(blocks);
}

export async function send(run: Run, records: Records): Promise<void> {
  const { out, client, sending, args, isPiped } = run;
  const { size, unit = "line" } = records;
  const { hooks, resultOf, finalResultOf } = trackImport(run, records);
  const progress = new ProgressBar({ ...size, shown: !out.json && process.stderr.isTTY });
  const interrupt = new AbortController();
  const options: Sending = {
    ...sending,
    nameForCounters: `import-${randomBytes(6).toString("hex")}`,
    signal: interrupt.signal,
    ...hooks,
    onProgress: (lines, bytes) => progress.add(size.unit === "bytes" ? bytes : lines, lines),
  };
  const importAll = async (): Promise<void> => {
    try {
      const summary = await importBlocks(client, exactBlocks(records), options).finally(() => progress.stop());
      report(out, finalResultOf(summary), progress.tookMs, unit);
    } catch (error) {
      if (!(error instanceof ImportStopped)) throw error;
      const { losses = [], ...result } = resultOf(error.reached.summary);
      const missing = [...losses, ...stopMessage(error, args, isPiped, unit)];
      out.partial(result, missing, () => printFindings(out, result, unit, "refused"), error.exitCode);
    }
  };
  let isOver = false;
  const importing = importAll().finally(() => {
    isOver = true;
  });
  // After a signal, wait for the requests in flight: only their responses show how far the import got.
  const finishRequests = async (): Promise<void> => {
    if (isOver) return;
    interrupt.abort();
    await importing.catch((error: Error) => {
      for (const line of error instanceof CliError ? error.lines : [error.message]) out.note(line);
    });
  };
  await withCleanup(() => importing, finishRequests);
}

/** Prints the result. Throws unless all data of the file is written. */
export function report(out: Output, { losses = [], ...result }: Result, tookMs: number, unit = "line"): void {
  const { written, empty, refusedCount } = result;
  const print = (): void => {
    out.line(`${formatCount(written)} records written in ${formatSpan(tookMs)} (${formatRate(written, tookMs)})`);
    if (empty > 0) out.line(`${formatCount(empty)} were ${EMPTY}`);
    printFindings(out, result, unit, "refused");
  };
  const others = written + empty > 0 ? "all others are written" : "nothing is written";
  const missing = [
    ...losses,
    ...(refusedCount > 0 ? [`${formatCount(refusedCount)} lines were refused; ${others}`] : []),
  ];
  out.outcome({ ...result, tookMs }, missing, print);
}

const EMPTY =
  "empty: a set or map without content, a flag that is false, or a record that has expired, is an absent key";

function printFindings(out: Output, { notes = [], refused, refusedCount }: Result, unit: string, verb: string): void {
  for (const note of notes) out.note(note);
  for (const { line, reason, key } of refused)
    out.note(`${unit} ${line} ${verb}: ${preview(reason, 300)}${key === undefined ? "" : ` (key ${preview(key)})`}`);
  if (refusedCount > refused.length) out.note(`and ${formatCount(refusedCount - refused.length)} lines more`);
}

const SHOWN = 5;
/** A longer line, such as an attachment, would flood the terminal. */
const SHOWN_BYTES_MAX = 1024 ** 2;

/** Shows the first records as they would be sent, the number of records, and the lines that the node would refuse. */
export async function runDryRun(run: Run, records: Records): Promise<void> {
  const { out, client, sending } = run;
  const { hooks, resultOf, finalResultOf } = trackImport(run, records);
  const first: unknown[] = [];
  const blocks = collectFirst(records.blocks, first);
  const whyNot = await whyNodeCannotValidate({ out, client });
  const validation =
    whyNot === null
      ? importBlocks(client, exactBlocks({ ...records, blocks }), { ...sending, isDryRun: true, ...hooks })
      : checkSyntax(blocks, records.findings);
  const summary = await validation.catch((error: unknown) => {
    if (!(error instanceof ImportStopped)) throw error;
    printFindings(out, resultOf(error.reached.summary), records.unit ?? "line", "would be refused");
    throw new CliError(error.exitCode, `${error.reason}. Nothing is written, because this is a dry run`);
  });
  const { losses = [], ...result } = finalResultOf(summary);
  const { written, ...rest } = result;
  const count = written + result.empty;
  const data = { dryRun: true, isJudgedByNode: whyNot === null, records: count, first, ...rest };
  if (!out.json) for (const record of first) out.jsonLine(exactText(record));
  printFindings(out, result, records.unit ?? "line", "would be refused");
  if (result.empty > 0) out.note(`${formatCount(result.empty)} would be ${EMPTY}`);
  if (whyNot !== null) out.note(`only the file is checked, and no limits, types or rights: ${whyNot}`);
  out.note(`${formatCount(count)} records; nothing is written, because this is a dry run`);
  const refused = result.refusedCount > 0 ? [`${formatCount(result.refusedCount)} lines would be refused`] : [];
  out.outcome(data, [...losses, ...refused], () => {});
}

/** Returns why the node can't validate the records; null if it can. A dry run also works without a running node. */
async function whyNodeCannotValidate({ client }: Context): Promise<string | null> {
  try {
    return (await supportsDryRuns(client)) ? null : `${client.url} runs a release without dry runs`;
  } catch (error) {
    if (error instanceof CliError && error.exitCode === EXIT.unreachable) return error.message;
    throw error;
  }
}

async function* collectFirst(blocks: AsyncIterable<LineBlock>, first: unknown[]): AsyncGenerator<LineBlock> {
  for await (const block of blocks) {
    const lines = first.length < SHOWN ? splitLines(block.bytes) : [];
    for (const line of lines.filter(({ length }) => length <= SHOWN_BYTES_MAX))
      try {
        if (first.length < SHOWN) first.push(parseExact(Buffer.from(line).toString()));
      } catch {
        // The line is reported with the refused lines.
      }
    yield block;
  }
}

async function checkSyntax(blocks: AsyncIterable<LineBlock>, findings: Findings): Promise<ImportSummary> {
  let written = 0;
  for await (const { text, line } of linesIn(blocks))
    try {
      JSON.parse(text);
      written += 1;
    } catch (error) {
      findings.refuse({ line, reason: `no JSON: ${(error as Error).message}` });
    }
  return { written, empty: 0, refusedCount: 0, refused: [] };
}

/** Says why an import stopped, how far it got, and which command resumes it.
 *  @param args the command line after `starling`
 *  @param unit what line numbers refer to in this file */
export function stopMessage(stop: ImportStopped, args: readonly string[], isPiped: boolean, unit: string): string[] {
  const { records, nextLine, name } = stop.reached;
  if (stop.isFileBroken && records === 0) return [stop.message];
  const place = stop.isFileBroken || nextLine === null ? "" : `, and the next one is in ${unit} ${nextLine}`;
  const done = `The first ${formatCount(records)} records are done${place}`;
  const kept = args.filter((arg, i) => !OWN_OPTIONS.test(arg) && OWN_OPTIONS.exec(args[i - 1] ?? "")?.[1] !== "");
  const added = ["--skip", String(records), ...(name === null ? [] : ["--name", name])];
  const how = stop.isFileBroken ? "Correct the file from there on, and resume with" : "Resume, at any node, with";
  return [
    stop.reason,
    `${done}. ${how} this command${isPiped ? " and the whole input" : ""}:`,
    `  ${["starling", ...kept, ...added].map(shellWord).join(" ")}`,
  ];
}
