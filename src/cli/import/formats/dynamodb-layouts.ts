import { CliError, EXIT } from "../../framework/exit.ts";
import { type Choose, EACH_OBJECT, type Found, type Path, valuesIn } from "../json.ts";
import type { Job } from "./format.ts";
import { firstObject, has, type Outline } from "./outline.ts";

// Finds the items in the files that DynamoDB's tools write and read.

/** `wrapped`: `{"Item":{…}}` of an export to S3, or `{"Items":[…]}` of a scan or query. `batch`: the input of `batch-write-item`.
 *  `bare`: items in an array or in lines. */
type Layout = "wrapped" | "batch" | "bare";

const TYPE_NAMES: ReadonlySet<unknown> = new Set(["S", "N", "B", "BOOL", "NULL", "M", "L", "SS", "NS", "BS"]);
const REQUESTS: ReadonlySet<unknown> = new Set(["PutRequest", "DeleteRequest"]);

export function layoutOf(values: readonly Outline[]): Layout | null {
  const first = firstObject(values);
  if (isItem(first?.parts.get("Item") ?? first?.parts.get("Items")?.parts.get(0))) return "wrapped";
  if (has(first, "Items", "ScannedCount")) return "wrapped";
  if (isItem(first)) return "bare";
  const [table] = (first?.parts.get("RequestItems") ?? first)?.parts.values() ?? [];
  const isRequest = (outline: Outline | undefined): boolean => REQUESTS.has([...(outline?.parts.keys() ?? [])][0]);
  return isRequest(first) || isRequest(table?.parts.get(0)) ? "batch" : null;
}

function isItem(item: Outline | undefined): boolean {
  const attributes = item?.kind === "object" ? [...item.parts.values()] : [];
  const isTyped = ({ parts }: Outline): boolean => parts.size === 1 && TYPE_NAMES.has([...parts.keys()][0]);
  // The start of the file may end before the type of an attribute.
  const isCutOff = ({ kind, parts }: Outline): boolean => kind === "object" && parts.size === 0;
  return attributes.some(isTyped) && attributes.every((outline) => isTyped(outline) || isCutOff(outline));
}

/** Throws a CliError for the files of DynamoDB that aren't a table. */
export function refuseOtherExports([first]: readonly Outline[]): void {
  if (has(first, "Metadata", "Keys") && isItem(first?.parts.get("Keys")))
    throw new CliError(
      EXIT.usage,
      "this is an incremental export of DynamoDB: import a full export. Nothing is written",
    );
  if (has(first, "exportArn") || has(first, "dataFileS3Key"))
    throw new CliError(EXIT.usage, "this is a manifest of DynamoDB: import the files in data/. Nothing is written");
}

/** The table that a request of a batch is for; null if the file doesn't name it. */
export function tableOf(path: Path): string | null {
  const at = path.findIndex((step) => REQUESTS.has(step));
  return at < 2 ? null : String(path[at - 2]);
}

export function itemsIn(job: Job): AsyncGenerator<Found> {
  const layout = layoutOf(job.head);
  if (layout === "batch") return valuesIn(job.open(), putItems(job));
  if (job.options.records !== undefined)
    throw new CliError(EXIT.usage, "--records chooses a table of a batch-write-item file, and this file names none");
  return layout === "bare" ? valuesIn(job.open(), EACH_OBJECT) : wrappedItems(job);
}

const OTHER_MEMBERS_NOTE = "left out: members beside the items";
const COUNTS: ReadonlySet<unknown> = new Set(["Count", "ScannedCount", "ConsumedCapacity"]);
const CURSORS: ReadonlySet<unknown> = new Set(["LastEvaluatedKey", "NextToken"]);

async function* wrappedItems({ open, findings }: Job): AsyncGenerator<Found> {
  let hasMore = false;
  const choose: Choose = (path, kind) => {
    const [name, index] = typeof path[0] === "number" ? path.slice(1) : path;
    // A scalar in a top-level array gets the same error as any record that isn't an object.
    if (name === undefined && kind === "scalar") return "record";
    if (name === undefined) hasMore = false;
    if (name === undefined || (name === "Items" && index === undefined && kind === "array")) return "enter";
    if (name === "Item" || name === "Items") return "record";
    if (CURSORS.has(name)) hasMore = true;
    else if (!COUNTS.has(name)) findings.noteLoss(OTHER_MEMBERS_NOTE, String(name));
    return "skip";
  };
  yield* valuesIn(open(), choose);
  if (hasMore) findings.noteLoss("the scan in this file isn't complete: the table may have more items");
}

/** The longest path above a request: `RequestItems`, the table and an index, in an outer array. */
const REQUEST_DEPTH_MAX = 4;

function putItems({ options: { records }, findings }: Job): Choose {
  return (path, kind) => {
    const at = path.findIndex((step) => REQUESTS.has(step));
    const table = tableOf(path);
    if (at >= 0 && records !== undefined && table !== records) {
      findings.note("left out: items of other tables", table ?? "");
      return "skip";
    }
    if (path[at] === "DeleteRequest")
      throw new CliError(
        EXIT.usage,
        "the file has a DeleteRequest, but an import can't delete: remove it, and any earlier PutRequest for its key",
      );
    if (at >= 0 && path[at + 1] === "Item") return "record";
    if (kind !== "scalar" && (at < 0 ? path.length <= REQUEST_DEPTH_MAX : at === path.length - 1)) return "enter";
    findings.note(OTHER_MEMBERS_NOTE, path.join("."));
    return "skip";
  };
}
