import { CliError, EXIT } from "../../framework/exit.ts";
import { type Choose, type Found, valuesIn } from "../json.ts";
import type { TextLine } from "../lines.ts";
import { valuesAt } from "../nested.ts";
import { converted, type Format, type Job } from "./format.ts";
import { has, type Outline } from "./outline.ts";
import { asRecord } from "./values.ts";

// Reads an export of a Firebase database.

/** The Realtime Database exports one JSON tree. The key of a record is its path in the tree, such as `users/-Nx1`. */
export const FIREBASE: Format = {
  title: "a JSON tree, as Firebase's Realtime Database exports it",
  options: ["type", "records"],
  readsTwice: true,
  matches: ([tree, other]) => tree?.kind === "object" && !other && !has(tree, "key", "value") && isTree(tree),
  read,
};

/** True for the ids that `push()` makes, and for those of Firebase's users. */
function isId(name: string | number): boolean {
  return /^(?:-[\w-]+|[A-Za-z\d]{28})$/.test(String(name));
}

/** Without ids, only objects of objects count. An array of objects is more likely the answer of some API, whose records have keys. */
function isTree(tree: Outline): boolean {
  const children = [...tree.parts.values()];
  if ([tree, ...children].some(({ parts }) => [...parts.keys()].some(isId))) return true;
  const grandchildren = children.flatMap(({ parts }) => [...parts.values()]);
  const hasList = grandchildren.some(({ parts }) => parts.get(0)?.kind === "object");
  return children.length > 0 && children.every(({ kind }) => kind === "object") && !hasList;
}

/** A root with more children than this is a collection itself. */
const COLLECTIONS_MAX = 100;

/** Finds the children of the root that are collections of records: those whose own children have ids as names, or are all objects. */
async function collectionsIn({ open }: Job): Promise<ReadonlySet<string | number>> {
  const children = new Map<string | number, { hasIds: boolean; objects: number; others: number }>();
  let [trees, isCollection] = [0, false];
  const choose: Choose = ([name, child], kind) => {
    if (name === undefined && ++trees > 1)
      throw new CliError(
        EXIT.usage,
        "the file has several objects, not one tree: name their keys with --key-column MEMBER",
      );
    if (name === undefined) return "enter";
    isCollection ||= isId(name) || typeof name === "number" || children.size > COLLECTIONS_MAX;
    if (isCollection || (kind === "scalar" && child === undefined)) return "skip";
    const seen = children.get(name) ?? { hasIds: false, objects: 0, others: 0 };
    children.set(name, seen);
    if (child === undefined) return "enter";
    seen.hasIds ||= isId(child);
    if (kind === "object") seen.objects += 1;
    // Firebase writes children with numbers as names as an array, with null in the gaps.
    else if (typeof child === "string" && child !== ".priority") seen.others += 1;
    return "skip";
  };
  await valuesIn(open(), choose).next();
  const collections = [...children].filter(([, seen]) => seen.hasIds || (seen.objects > 0 && seen.others === 0));
  return new Set(isCollection ? [] : collections.map(([name]) => name));
}

async function read(job: Job): Promise<AsyncGenerator<TextLine>> {
  const { records, type } = job.options;
  const values =
    records === undefined
      ? await nodesIn(job)
      : valuesAt(job.open(), records === "." ? [] : records.split("."), job.findings);
  return converted(values, job, (value, { path }) =>
    value === null ? [] : [{ key: path.join("/"), ...asRecord(value, type) }],
  );
}

async function nodesIn(job: Job): Promise<AsyncGenerator<Found>> {
  const collections = await collectionsIn(job);
  for (const name of collections)
    job.findings.note("each child of these nodes is a record; --records chooses others", String(name));
  if (collections.size === 0) job.findings.note("each child of the root is a record; --records chooses others");
  return valuesIn(job.open(), ([name, child]) =>
    name === undefined || (child === undefined && collections.has(name)) ? "enter" : "take",
  );
}
