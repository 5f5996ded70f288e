import { CliError, EXIT } from "../framework/exit.ts";
import { terminal } from "../output/prompt.ts";
import { planOf } from "./csv/plan.ts";
import { columnsNote, linesOf, notesOn, showPlan } from "./csv/records.ts";
import { utf8Of } from "./encoding.ts";
import { Findings } from "./findings.ts";
import { recognise } from "./formats/detect.ts";
import type { Format } from "./formats/format.ts";
import { EACH_OBJECT, valuesIn } from "./json.ts";
import { blocksOfRecords, type LineBlock, lineBlocks, linesIn } from "./lines.ts";
import { nestedRecords } from "./nested.ts";
import { recordsFrom } from "./objects.ts";
import { type FileOptions, hasTableOptions, tableOptions } from "./options.ts";
import { beforeWriting } from "./prompts.ts";
import { type Records, type Run, send, tryOnly } from "./send.ts";
import { formOf, openSource, reopened, type Source } from "./source.ts";

// Chooses the reader for a file.

export async function importFile(run: Run, name: string, options: FileOptions): Promise<void> {
  const source = await openSource(name);
  const { format, note } = hasTableOptions(options) ? { format: null } : recognise(source.head, options);
  if (note !== undefined) run.out.note(note);
  if (format) return importExport(run, source, format, options);
  // A failed export leaves an empty file. But so does an empty partition of DynamoDB, so it is no error.
  if (source.head.length === 0) run.out.note("the file is empty");
  else refuseOptions(options, ["ttlColumn"], "this file");
  const isJson = options.format !== undefined || options.records !== undefined;
  if (hasTableOptions(options) || (!isJson && formOf(source) === "csv")) return importTable(run, source, options);
  const findings = new Findings();
  const size = { total: source.bytes, unit: "bytes" } as const;
  await deliver(run, { blocks: blocksOfJson(source, options, findings), findings, size });
}

function deliver(run: Run, records: Records): Promise<void> {
  return run.sending.isDryRun ? tryOnly(run, records) : send(run, records);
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
  const text = utf8Of(source.whole, encoding);
  if (records !== undefined) return blocksOfRecords(nestedRecords(text, records, options, findings));
  if (options.keyColumn === undefined)
    refuseOptions(options, ["type"], "JSON without --key-column, whose records name their own types");
  if (formOf(source) !== "lines") return blocksOfRecords(recordsFrom(valuesIn(text, EACH_OBJECT), options, findings));
  const lines = lineBlocks(encoding === null ? source.whole : text);
  const isPlain = options.bucket === undefined && options.keyColumn === undefined;
  return isPlain ? lines : blocksOfRecords(recordsFrom(linesIn(lines), options, findings));
}

async function importExport(run: Run, source: Source, format: Format, options: FileOptions): Promise<void> {
  const { bucket, encoding = null } = options;
  const all = ["keyColumn", "type", "records", "ttlColumn"] as const;
  const unused = all.filter((name) => !format.options.includes(name));
  refuseOptions(options, unused, format.title);
  if (bucket === undefined)
    throw new CliError(EXIT.usage, "the file doesn't name a bucket: add --bucket NAME. Nothing is written");
  const importFrom = async (bytes: () => AsyncIterable<Uint8Array>): Promise<void> => {
    const findings = new Findings();
    const open = format.isBinary ? bytes : () => utf8Of(bytes(), encoding);
    const job = { open, options, bucket, findings, ask: run.isPiped ? null : terminal() };
    const blocks = blocksOfRecords(await beforeWriting(async () => format.read(job)));
    await deliver(run, {
      blocks,
      findings,
      size: { total: 0, unit: "records" },
      unit: format.isBinary ? "entry" : "line",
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
