import { type Choice, conflictsOf, type Settling, settle } from "../../core/conflicts/conflict.ts";
import { InputError } from "../../core/kernel/assert.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import { checkReason } from "../keys.ts";
import { problemOf } from "../problems.ts";
import { shownIn, tryWrites } from "../records/dry-run.ts";
import type { View } from "../values/json.ts";
import { check } from "../values/validate.ts";
import { contentFrom, shownView } from "../values/values.ts";
import { type Api, jsonResponse, noteAct } from "../../api/http/handler/api.ts";
import { type ResolveBody, resolveAllSchema, resolveSchema } from "../../api/http/handler/schemas.ts";
import { refuseIdempotencyKey, writeHeaders } from "../../api/http/records/writes.ts";
import { checkType, readJson } from "../../api/http/request/body.ts";
import { reasonOf } from "../../api/http/request/reason.ts";
import { checkParameters, flagOf, type HttpRequest, parseQuery, type Query } from "../../api/http/request/request.ts";
import { choiceTaken, type Take } from "./apply-rule.ts";
import { CONFLICT_FILTERS, conflictsPage } from "./listing.ts";
import { changed, findConflict, type OpenConflict, settlingRequest } from "./open-conflict.ts";

/** `POST /v1/conflicts/{id}/resolve`: settles exactly the siblings that the id names. */
export async function resolveConflict(api: Api, call: HttpRequest, id: string): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["dryRun"]);
  const isDryRun = flagOf(query, "dryRun");
  const body = check(resolveSchema, await jsonBody(api, call), "bad-resolve");
  checkForms(body);
  const reason = whyOf(call, body.reason);
  await mustBeReadable(api);
  const found = await findConflict(api, call, id);
  call.caller.mustRecord("resolve", found.row.bucket, found.row.key);
  if (found.id !== id) throw changed(found.id);
  const settling = settle(found.facts.conflicts, await choiceOf(api, found, body));
  const { bucket, key } = found.row;
  if (isDryRun) return jsonResponse(api, call, { bucket, key, dryRun: true, ...trialView(api, found, settling) });
  const result = await api.replica.write(settlingRequest(api, call, found, settling, reason));
  noteAct(api, call, "conflict.settled", { conflicts: [{ id, bucket, key }] });
  let facts = api.writtenFactsOf(found.row, result);
  if (facts?.lacksDocument) ({ facts } = await api.loadDocuments(found.row, { read: found.row, facts }));
  const view: View = {
    bucket,
    key,
    settled: facts?.conflict == null,
    shown: facts && shownView(facts.shown),
    conflict: facts?.conflict ?? null,
  };
  return jsonResponse(api, call, view, { headers: writeHeaders(api, call, found.row, { result, facts }, []) });
}

export async function jsonBody(api: Api, call: HttpRequest): Promise<unknown> {
  refuseIdempotencyKey(call);
  checkType(call, ["application/json"]);
  return readJson(call, api.config.limits.bodyBytes);
}

export function whyOf(call: HttpRequest, reason: string | undefined): string | undefined {
  return reason === undefined ? reasonOf(call.headers.get("starling-reason")) : checkReason(reason);
}

function checkForms({ choose, value, values, take }: ResolveBody): void {
  const forms = [choose ?? values, value, take].filter((form) => form !== undefined);
  if (forms.length !== 1)
    throw new InputError(
      "bad-resolve",
      'name {"choose": dot or [dots]} and {"values": [{"path", "value"}]}, or {"value": …}, or {"take": "shown"}, one of them',
    );
}

function choiceOf(
  api: Api,
  found: OpenConflict,
  { choose = [], value, values = [], take }: ResolveBody,
): Choice | Promise<Choice> {
  if (take !== undefined) return choiceTaken(api, found, take);
  if (value !== undefined) return { value: contentFrom(value) };
  return {
    choose: typeof choose === "string" ? [choose] : choose,
    values: values.map((one) => ({ path: one.path, value: contentFrom(one.value) })),
  };
}

function trialView(api: Api, { row, facts }: OpenConflict, settling: Settling): { readonly [name: string]: View } {
  const after = tryWrites(api, row, [settling]);
  return { settled: conflictsOf(after).length === 0, shown: shownIn(api, row, after, facts.documents) };
}

/** The most conflicts that the audit log names for one page. Each write records its author anyway. */
const NOTED_MAX = 100;

interface Planned {
  readonly found: OpenConflict;
  readonly settling: Settling;
}

/** `POST /v1/conflicts/resolve`: settles the conflicts that the parameters select by one rule, a page at a time. The answer names
 *  those that a person must decide, and those that changed meanwhile. */
export async function resolveConflicts(api: Api, call: HttpRequest): Promise<Response> {
  const query = parseQuery(call.search);
  const rule = await ruleOf(api, call, query);
  await mustBeReadable(api);
  const { rows, cursor } = await conflictsPage(api, call, query);
  const open = rows.map(({ row, facts }) => ({ row, facts, id: facts.conflict ?? "" }));
  const { settled, left } = await settleByRule(api, call, open, rule);
  return jsonResponse(api, call, { dryRun: rule.isDryRun ? true : undefined, settled, left, cursor });
}

/** How many conflicts are to be settled at once. */
export interface Rule {
  readonly take: Take;
  readonly reason: string | undefined;
  readonly isDryRun: boolean;
}

export async function ruleOf(api: Api, call: HttpRequest, query: Query): Promise<Rule> {
  checkParameters(query, [...CONFLICT_FILTERS, "order", "cursor", "limit", "dryRun"]);
  const isDryRun = flagOf(query, "dryRun");
  const { take, reason } = check(resolveAllSchema, await jsonBody(api, call), "bad-resolve");
  return { take, reason: whyOf(call, reason), isDryRun };
}

export async function settleByRule(
  api: Api,
  call: HttpRequest,
  open: readonly OpenConflict[],
  { take, reason, isDryRun }: Rule,
): Promise<{ readonly settled: readonly View[]; readonly left: readonly View[] }> {
  const planned: Planned[] = [];
  const settled: View[] = [];
  const left: View[] = [];
  for (const found of open) {
    const { row } = found;
    const plan = call.caller.mayRecord("resolve", row.bucket, row.key)
      ? await planFor(api, found, take)
      : call.caller.lacksRecord("resolve", row.bucket);
    if (plan instanceof Error) left.push(leftView(found, plan));
    else if (isDryRun) settled.push({ ...nameView(found), shown: trialView(api, found, plan).shown ?? null });
    else planned.push({ found, settling: plan });
  }
  const requests = planned.map(({ found, settling }) => settlingRequest(api, call, found, settling, reason));
  const results = requests.length === 0 ? [] : await api.replica.writeAll(requests);
  for (const [i, { found }] of planned.entries()) {
    const result = results[i];
    if (result instanceof Error) left.push(leftView(found, result));
    else if (result)
      settled.push({ ...nameView(found), shown: shownIn(api, found.row, result.row, found.facts.documents) });
  }
  const done = planned.filter((_, i) => !(results[i] instanceof Error)).map(({ found }) => nameView(found));
  if (done.length > 0)
    noteAct(api, call, "conflict.settled", { conflicts: done.slice(0, NOTED_MAX), settled: done.length });
  return { settled, left };
}

async function planFor(api: Api, found: OpenConflict, take: Take): Promise<Settling | Error> {
  try {
    return settle(found.facts.conflicts, await choiceTaken(api, found, take));
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    return error;
  }
}

function nameView({ row, id }: OpenConflict): { readonly id: string; readonly bucket: string; readonly key: string } {
  return { id, bucket: row.bucket, key: row.key };
}

/** Throws internal errors as they are: clients get no details of them. */
function leftView(found: OpenConflict, error: Error): View {
  const known = problemOf(error);
  if (!known) throw error;
  return { ...nameView(found), why: known.problem.type, detail: known.problem.detail };
}
