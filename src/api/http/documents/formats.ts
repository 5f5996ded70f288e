import { ENGINES } from "../../../../crdt/index.ts";
import { type EngineName, type Form, fromBase64, JSON_TYPE, type Selection } from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import type { HttpRequest, Query } from "../../listener/request.ts";

// Content negotiation for documents: JSON, the text of a field, or an update in the format of Yjs or Automerge.

/** The content type of each library's updates. */
export const UPDATE_TYPES: Readonly<Record<EngineName, string>> = {
  yjs: "application/vnd.yjs.update",
  automerge: "application/vnd.automerge",
};
export const TEXT_TYPE = "text/plain";

export function engineOfType(type: string): EngineName {
  const engine = ENGINES.find((name) => UPDATE_TYPES[name] === type);
  if (!engine)
    throw new InputError("unsupported-type", `updates are of type ${Object.values(UPDATE_TYPES).join(" or ")}`);
  return engine;
}

/** The libraries whose updates the client accepts. */
export function enginesAccepted({ headers }: HttpRequest): EngineName[] {
  const accept = headers.get("accept") ?? "";
  return ENGINES.filter((name) => accept.includes(UPDATE_TYPES[name]));
}

/** The form that `Accept` prefers (RFC 9110, 12.5.1); JSON without that header. Throws 406, and 409 `wrong-engine` if the client
 *  accepts only updates of another library. */
export function formOf({ headers }: HttpRequest, engine: EngineName): Form {
  const accept = headers.get("accept");
  if (accept === null || accept.trim() === "") return "json";
  const ranges = accept.split(",").map(rangeOf);
  const offers: readonly (readonly [Form, string])[] = [
    ["json", JSON_TYPE],
    ["text", TEXT_TYPE],
    ["update", UPDATE_TYPES[engine]],
  ];
  let best: Form | null = null;
  let bestWeight = 0;
  for (const [form, type] of offers) {
    const weight = weightOf(type, ranges);
    if (weight <= bestWeight) continue;
    best = form;
    bestWeight = weight;
  }
  if (best) return best;
  const other = ENGINES.find((name) => ranges.some(({ type }) => type === UPDATE_TYPES[name]));
  if (other) throw new InputError("wrong-engine", `this document uses ${engine}, not ${other}`);
  throw new ProblemError("not-acceptable", `a document is available as ${offers.map(([, type]) => type).join(", ")}`);
}

interface Range {
  readonly type: string;
  readonly weight: number;
}

function rangeOf(text: string): Range {
  const [type = "", ...parameters] = text.split(";").map((part) => part.trim().toLowerCase());
  const weight = Number(parameters.find((parameter) => parameter.startsWith("q="))?.slice(2) ?? 1);
  return { type, weight: Number.isNaN(weight) ? 0 : weight };
}

/** The weight of the most specific matching range. */
function weightOf(type: string, ranges: readonly Range[]): number {
  for (const name of [type, `${type.slice(0, type.indexOf("/"))}/*`, "*/*"]) {
    const range = ranges.find((candidate) => candidate.type === name);
    if (range) return range.weight;
  }
  return 0;
}

export function selectionOf(query: Query, form: Form): Selection {
  const field = query.get("field");
  const since = query.get("since");
  if (field !== undefined && form !== "text")
    throw new InputError("bad-parameter", `field requires Accept: ${TEXT_TYPE}`);
  if (since !== undefined && form !== "update")
    throw new InputError(
      "bad-parameter",
      `since requires Accept: ${UPDATE_TYPES.yjs}, or the update type of another library`,
    );
  // In a query a plus sign arrives as a space.
  return { form, field, since: since === undefined ? undefined : fromBase64(since.replaceAll(" ", "+")) };
}

export function contentTypeOf(form: Form, engine: EngineName): string {
  return { json: JSON_TYPE, text: `${TEXT_TYPE}; charset=utf-8`, update: UPDATE_TYPES[engine] }[form];
}
