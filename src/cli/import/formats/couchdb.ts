import { CliError, EXIT } from "../../framework/exit.ts";
import { formatCount } from "../../output/format.ts";
import { preview } from "../../output/output.ts";
import type { Findings } from "../findings.ts";
import { type Choose, EACH_OBJECT, type Found, valuesIn } from "../json.ts";
import { isObject, keyIn, type Members } from "../members.ts";
import { currentRevisions, isRow } from "./couchdb-revisions.ts";
import { converted, type Format, type Job, type NewRecord } from "./format.ts";
import { firstObject, has, type Outline, textOf } from "./outline.ts";
import { asRecord, Bytes, fromBase64, mapValues } from "./values.ts";

// Reads an export of CouchDB's documents.

export const COUCHDB: Format = {
  title: "a list of CouchDB's documents",
  layouts:
    '{"rows":[…]} of _all_docs, {"results":[…]} of _changes, {"docs":[…]}, or documents with an _id in arrays or lines',
  options: ["keyColumn", "type"],
  readsTwice: true,
  hasAttachments: true,
  matches: (values) => isDocument(firstObject(values)) || isEnvelope(values[0]),
  isPlainKey: (values) => isDocument(firstObject(values)),
  read: async (job) => {
    const values = await currentRevisions((findings) => documentsIn(job, findings), job.findings);
    return converted(values, job, (value, found) => recordsOf(value as Members, found, job));
  },
};

/** Other databases have `_id` and `_rev`, too, but their revisions don't start with a generation. */
function isDocument(outline: Outline | undefined): boolean {
  return has(outline, "_id") && /^"\d+-/.test(textOf(outline, "_rev"));
}

/** True for a response or request that contains documents, and for the first line of couchbackup and of pouchdb-dump. */
function isEnvelope(outline: Outline | undefined): boolean {
  const firstOf = (list: string): Outline | undefined => outline?.parts.get(list)?.parts.get(0);
  return (
    has(outline, "rows", "total_rows") ||
    has(firstOf("rows"), "id", "key", "value") ||
    has(firstOf("results"), "id", "changes") ||
    has(firstOf("docs"), "_id") ||
    has(outline, "db_type", "db_info") ||
    textOf(outline, "name") === '"@cloudant/couchbackup"'
  );
}

const LISTS: ReadonlySet<unknown> = new Set(["rows", "results", "docs"]);
/** Members that describe the response, the request or the backup. */
const METADATA: ReadonlySet<unknown> = new Set([
  ...["offset", "update_seq", "last_seq", "bookmark", "warning", "execution_stats", "new_edits"],
  ...["name", "version", "mode", "attachments", "marker", "db_type", "db_info", "start_time", "seq"],
]);
const STATUS: ReadonlySet<unknown> = new Set(["total_rows", "pending", "error"]);

/** Yields each document, or the row that contains it. */
async function* documentsIn({ open, head: [first] }: Job, findings: Findings): AsyncGenerator<Found> {
  // The start of the file may end within a large attachment, before the `_id`.
  if (has(first, "_id") || has(first, "_attachments")) return yield* valuesIn(open(), EACH_OBJECT);
  const choose: Choose = ([name, index], kind) => {
    if (index !== undefined || typeof name === "number") return "record";
    if (name === undefined || (LISTS.has(name) && kind === "array")) return "enter";
    if (STATUS.has(name)) return "take";
    if (name === "_id")
      throw new CliError(EXIT.usage, "the file mixes lists and single documents: import them separately");
    if (!METADATA.has(name)) findings.noteLoss("left out: members beside the documents", name);
    return "skip";
  };
  let [total, listed, pending] = [0, 0, 0];
  for await (const found of valuesIn(open(), choose)) {
    const [name] = found.path;
    if (name === "error")
      throw new CliError(EXIT.usage, `line ${found.line}: CouchDB responded with the error ${preview(found.text)}`);
    if (name === "total_rows") total = Number(found.text);
    else if (name === "pending") pending = Number(found.text);
    else {
      listed += 1;
      yield found;
    }
  }
  if (listed < total)
    findings.noteLoss(
      `the database has ${formatCount(total)} documents, but the file lists only ${formatCount(listed)}`,
    );
  if (pending > 0) findings.noteLoss(`the file ends ${formatCount(pending)} changes before the end of the feed`);
}

function recordsOf(value: Members, found: Found, job: Job): NewRecord[] {
  const { findings, options } = job;
  const { line } = found;
  const [doc, idName] = isRow(found) ? [value.doc, "id"] : [value, "_id"];
  const id = String(value[idName] ?? value.key);
  const whyNot = isRow(found) && value.error !== undefined ? "keys that CouchDB didn't find" : whyLeftOut(id);
  if (whyNot !== null) {
    findings.note(`left out: ${whyNot}`, id);
    return [];
  }
  if (!isObject(doc))
    throw new CliError(EXIT.usage, `line ${line}: this row has no document: export with ?include_docs=true`);
  const { _rev, _revisions, ...members } = doc;
  const key = keyIn(value, options.keyColumn ?? idName, line, doc);
  if (_rev !== undefined) findings.note("left out: the revision of each document (_rev)");
  if (members._conflicts !== undefined)
    findings.note("the file names conflicting revisions, but doesn't have their values", key);
  if (!isObject(members._attachments)) return [{ key, ...asRecord(members, options.type) }];
  const attachments = Object.entries(members._attachments).flatMap(([name, attachment]) =>
    attachmentAt(`${key}/${name}`, attachment, job),
  );
  const _attachments = mapValues(members._attachments, (attachment) =>
    isObject(attachment) ? withoutData(attachment) : attachment,
  );
  return [{ key, ...asRecord({ ...members, _attachments }, options.type) }, ...attachments];
}

function whyLeftOut(id: string): string | null {
  if (id.startsWith("_design/")) return "design documents";
  return id.startsWith("_local/") ? "local documents" : null;
}

function withoutData({ data: _, ...metadata }: Members): Members {
  return metadata;
}

/** An attachment is a record of its own, at the path that it has in CouchDB. */
function attachmentAt(key: string, attachment: unknown, { findings }: Job): NewRecord[] {
  // couchbackup spells the type in camel case.
  const { data, contentType: spelled, content_type: type = spelled }: Members = isObject(attachment) ? attachment : {};
  if (data === undefined) {
    findings.noteLoss("left out: attachments whose data isn't in the file; export with &attachments=true", key);
    return [];
  }
  findings.note("attachments become records of their own", key);
  const contentType = typeof type === "string" && type !== "" ? type : "application/octet-stream";
  return [{ key, type: "register", value: new Bytes(fromBase64(data)), contentType }];
}
