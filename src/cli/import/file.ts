import { CliError, EXIT } from "../framework/exit.ts";
import { terminal } from "../output/prompt.ts";
import { planOf } from "./csv/plan.ts";
import { columnsNote, linesOf, notesOn, showPlan } from "./csv/records.ts";
import { knownEncoding, utf8Of } from "./encoding.ts";
import { Findings } from "./findings.ts";
import { currentRevisions } from "./formats/couchdb-revisions.ts";
import { recognise } from "./formats/detect.ts";
import type { Format } from "./formats/format.ts";
import type { Outline } from "./formats/outline.ts";
import { EACH_OBJECT, type Found, valuesIn } from "./json.ts";
import { blocksOfRecords, type LineBlock, lineBlocks, linesIn } from "./lines.ts";
import { nestedRecords, valuesAt } from "./nested.ts";
import { recordsFrom } from "./objects.ts";
import { type FileOptions, hasTableOptions, tableOptions } from "./options.ts";
import { beforeWriting } from "./prompts.ts";
import { type Records, type Run, runDryRun, send } from "./send.ts";
import { formOf, isBlank, openSource, reopened, type Source } from "./source.ts";

// Imports a file: detects its format, and chooses the reader.

export async function importFile(given: Run, name: string, options: FileOptions): Promise<void> {
  const encoding = knownEncoding(options.encoding ?? null);
  const source = await openSource(name);
  // A failed export leaves an empty file. But so does an empty partition of DynamoDB, so this is not an error.
  const run = {
    ...given,
    isBlank: isBlank(source, encoding),
    needsUniqueKeys: options.keyColumn !== undefined && !options.lastWins,
  };
  if (run.isBlank) run.out.note("the file is empty");
  const recognised = hasTableOptions(options) ? null : recognise(source.head, options);
  if (recognised?.note !== undefined) run.out.note(recognised.note);
  if (recognised?.format) return importExport(run, source, recognised.format, recognised.head, options);
  if (!run.isBlank) refuseOptions(options, ["ttlColumn"], "this file");
  if (!run.isBlank) refuseOptions(options, ["collections"], "this file without --format firebase");
  if (recognised?.hasRevisions) return importRevisions(run, source, options);
  const isJson = options.format !== undefined || options.records !== undefined;
  const isTable = hasTableOptions(options) || (!isJson && formOf(source, encoding) === "csv");
  if (isTable && !run.isBlank) return importTable(run, source, options);
  const findings = new Findings();
  const size = { total: source.bytes, unit: "bytes" } as const;
  await deliver(run, { blocks: isTable ? noBlocks() : blocksOfJson(source, options, findings), findings, size });
}

async function* noBlocks(): AsyncGenerator<LineBlock> {}

function deliver(run: Run, records: Records): Promise<void> {
  return run.sending.isDryRun ? runDryRun(run, records) : send(run, records);
}

/** Throws if one of these options is given, because it would have no effect. */
function refuseOptions(options: FileOptions, names: readonly (keyof FileOptions)[], file: string): void {
  const given = names.find((name) => options[name] !== undefined);
  if (given === undefined) return;
  const flag = given.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
  throw new CliError(EXIT.usage, `--${flag} has no meaning for ${file}: leave it out. Nothing is written`);
}

function blocksOfJson(source: Source, options: FileOptions, findings: Findings): AsyncGenerator<LineBlock> {
  const { encoding = null, records } = options;
  if (records === undefined && options.keyColumn === undefined)
    refuseOptions(options, ["type"], "JSON without --key-column, whose records name their own types");
  if (records !== undefined || formOf(source, encoding) !== "lines")
    return blocksOfValues(valuesOf(utf8Of(source.whole, encoding), options, findings), options, findings);
  const lines = lineBlocks(source.whole, encoding);
  const isPlain = options.bucket === undefined && options.keyColumn === undefined;
  return isPlain ? lines : blocksOfRecords(recordsFrom(linesIn(lines), options, findings));
}

function valuesOf(
  text: AsyncIterable<Uint8Array>,
  { records }: FileOptions,
  findings: Findings,
): AsyncGenerator<Found> {
  return records === undefined ? valuesIn(text, EACH_OBJECT) : valuesAt(text, records, findings);
}

function blocksOfValues(
  values: AsyncIterable<Found>,
  options: FileOptions,
  findings: Findings,
): AsyncGenerator<LineBlock> {
  const { records } = options;
  return blocksOfRecords(
    records === undefined ? recordsFrom(values, options, findings) : nestedRecords(values, records, options, findings),
  );
}

/** Imports the current revisions of CouchDB's documents like any other JSON. */
function importRevisions(run: Run, source: Source, options: FileOptions): Promise<void> {
  return reopened(source, async (open) => {
    const findings = new Findings();
    const read = (noted: Findings): AsyncGenerator<Found> =>
      valuesOf(utf8Of(open(), options.encoding ?? null), options, noted);
    const values = await beforeWriting(() => currentRevisions(read, findings));
    await deliver(run, {
      blocks: blocksOfValues(values, options, findings),
      findings,
      size: { total: 0, unit: "records" },
    });
  });
}

async function importExport(
  run: Run,
  source: Source,
  format: Format,
  head: readonly Outline[],
  options: FileOptions,
): Promise<void> {
  const { bucket, encoding = null } = options;
  const all = ["keyColumn", "type", "records", "collections", "ttlColumn"] as const;
  const unused = all.filter((name) => !format.options.includes(name));
  refuseOptions(options, unused, format.title);
  if (bucket === undefined)
    throw new CliError(EXIT.usage, "the file doesn't name a bucket: add --bucket NAME. Nothing is written");
  const importFrom = async (bytes: () => AsyncIterable<Uint8Array>): Promise<void> => {
    const findings = new Findings();
    const open = format.isBinary ? bytes : () => utf8Of(bytes(), encoding);
    const job = { open, head, options, bucket, findings, ask: run.isPiped ? null : terminal() };
    const blocks = blocksOfRecords(await beforeWriting(async () => format.read(job)));
    await deliver(run, {
      blocks,
      findings,
      size: { total: 0, unit: "records" },
      unit: format.isBinary ? "entry" : "line",
      format,
    });
  };
  await (format.readsTwice ? reopened(source, importFrom) : importFrom(() => source.whole));
}

async function importTable(run: Run, source: Source, given: FileOptions): Promise<void> {
  const { out, sending } = run;
  refuseOptions(given, ["format", "records"], "CSV");
  const options = tableOptions(given);
  await reopened(source, async (open) => {
    const plan = await planOf(open, source.name.replace(/\.gz$/i, ""), options, run.isPiped ? null : terminal());
    const repeated = given.lastWins ? null : plan.repeated.describe("row");
    if (repeated !== null) throw new CliError(EXIT.usage, `${repeated}. Nothing is written`);
    if (sending.isDryRun && !out.json) showPlan(out, plan);
    for (const note of [...notesOn(plan), ...(sending.isDryRun ? [] : [columnsNote(plan)])]) out.note(note);
    const size = { total: plan.rows, unit: "records" } as const;
    await deliver(run, {
      blocks: blocksOfRecords(linesOf(plan)),
      findings: new Findings(),
      size,
      areKeysChecked: true,
    });
  });
}
