import { EACH_OBJECT, valuesIn } from "../json.ts";
import type { Members } from "../members.ts";
import { converted, type Format, InvalidRecord, type Job, type NewRecord } from "./format.ts";
import { firstObject, has } from "./outline.ts";
import { fromBase64, rawRecord } from "./values.ts";

// Reads an export of Consul's keys and values.

/** `consul kv export`: an array of `{"key","flags","value"}`, with the value in base64. */
export const CONSUL: Format = {
  title: "an export of Consul's key-value store",
  options: [],
  matches: (values) => has(firstObject(values), "key", "flags", "value") && !has(firstObject(values), "bucket"),
  read: (job) => converted(valuesIn(job.open(), EACH_OBJECT), job, (entry) => [recordOf(entry as Members, job)]),
};

function recordOf({ key, flags = 0, value, ...others }: Members, { findings }: Job): NewRecord {
  if (typeof key !== "string" || value === undefined)
    throw new InvalidRecord('an entry of Consul has a "key" and a "value"');
  if (flags !== 0) findings.noteLoss("left out: flags, which records don't have", `${key} has ${flags}`);
  for (const name of Object.keys(others)) findings.noteLoss(`left out: the member ${name}`, key);
  return { key, ...rawRecord(fromBase64(value ?? "")) };
}
