import { CliError, EXIT } from "../../framework/exit.ts";
import { formatCount } from "../../output/format.ts";
import { type Choose, valuesIn } from "../json.ts";
import type { TextLine } from "../lines.ts";
import { isObject, keyIn, type Members, valueAt } from "../members.ts";
import { converted, type Format, type Job, type NewRecord } from "./format.ts";
import { has } from "./outline.ts";
import { asRecord, Bytes, fromBase64, mapValues } from "./values.ts";

// Reads an export of CouchDB's documents.

/** `GET /db/_all_docs?include_docs=true`: `{"total_rows","offset","rows":[{"id","key","value":{"rev"},"doc"}]}`. */
export const COUCHDB: Format = {
  title: "a list of CouchDB's documents (_all_docs)",
  options: ["keyColumn", "type"],
  matches: ([first]) => {
    const rows = first?.parts.get("rows");
    return rows?.kind === "array" && (has(first, "total_rows") || has(rows.parts.get(0), "id", "key", "value"));
  },
  read,
};

async function* read(job: Job): AsyncGenerator<TextLine> {
  const choose: Choose = ([name, index], kind) => {
    if (index !== undefined) return "record";
    if (name === undefined || (name === "rows" && kind === "array")) return "enter";
    if (name === "total_rows") return "take";
    if (name !== "offset") job.findings.note("left out: what stands beside the rows", String(name));
    return "skip";
  };
  let [total, rows] = [0, 0];
  yield* converted(valuesIn(job.open(), choose), job, (value, { path, line }) => {
    if (path.length > 1) rows += 1;
    else total = Number(value);
    return path.length > 1 ? recordsOf(value as Members, line, job) : [];
  });
  if (rows < total)
    job.findings.note(`the database has ${formatCount(total)} documents, but the file lists only ${formatCount(rows)}`);
}

function recordsOf(row: Members, line: number, job: Job): NewRecord[] {
  const { findings, options } = job;
  const { id, doc } = row;
  const whyNot = whyLeftOut(row);
  if (whyNot !== null) {
    findings.note(`left out: ${whyNot}`, String(id ?? row.key));
    return [];
  }
  if (!isObject(doc))
    throw new CliError(EXIT.usage, `line ${line}: this row has no document: ask CouchDB with ?include_docs=true`);
  const { _rev, ...members } = doc;
  const key = keyIn(row, options.keyColumn ?? "id", line, doc);
  if (_rev !== undefined) findings.note("left out: the revision of each document (_rev)");
  if (members._conflicts !== undefined)
    findings.note("the file names conflicting revisions, but lacks their values", key);
  if (!isObject(members._attachments)) return [{ key, ...asRecord(members, options.type) }];
  const attachments = Object.entries(members._attachments).flatMap(([name, one]) =>
    attachmentAt(`${key}/${name}`, one, job),
  );
  const _attachments = mapValues(members._attachments, (one) => (isObject(one) ? withoutData(one) : one));
  return [{ key, ...asRecord({ ...members, _attachments }, options.type) }, ...attachments];
}

function whyLeftOut(row: Members): string | null {
  if (row.error !== undefined) return "keys that CouchDB didn't find";
  if (valueAt(row, "value.deleted") === true || valueAt(row, "doc._deleted") === true) return "deleted documents";
  return String(row.id).startsWith("_design/") ? "design documents" : null;
}

function withoutData({ data: _, ...about }: Members): Members {
  return about;
}

/** An attachment is a record of its own, at the path that it has in CouchDB. */
function attachmentAt(key: string, attachment: unknown, { findings }: Job): NewRecord[] {
  const { data, content_type: type } = isObject(attachment) ? attachment : ({} as Members);
  if (data === undefined) {
    findings.note("left out: attachments whose data isn't in the file; ask CouchDB with &attachments=true", key);
    return [];
  }
  findings.note("attachments become records of their own", key);
  const contentType = typeof type === "string" && type !== "" ? type : "application/octet-stream";
  return [{ key, type: "register", value: new Bytes(fromBase64(data)), contentType }];
}
