import { type Choice, conflictsOf, type Settling } from "../../core/conflicts/conflict.ts";
import { InputError } from "../../kernel/assert.ts";
import type { PartitionSeen } from "../../replica/api.ts";
import { defaultLevelOf } from "../consistency/default-level.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import type { Context } from "../context.ts";
import { writeWithFiles } from "../files/file-writes.ts";
import type { LocalShard } from "../local-shard.ts";
import { problemOf } from "../problems.ts";
import { shownIn, tryJudged } from "../records/dry-run.ts";
import { judgeOf } from "../rules/judge.ts";
import { wroteOf } from "../shard/write-position.ts";
import type { View } from "../values/json.ts";
import { contentFrom, shownView } from "../values/values.ts";
import { choiceTaken, type SideChoice } from "./apply-rule.ts";
import { planChoice } from "./deleted-records.ts";
import { changed, findConflict, noteAct, type OpenConflict, type Outcome, settlingRequest } from "./open-conflict.ts";

// Resolves conflicts with ordinary writes that name the values they replace.

/** What replaces a conflict's values: `choose` and `values`, or `value`, or `take`. */
export interface Resolution {
  /** The dot of the value that stays; one for each field in conflict. */
  readonly choose?: string | string[] | undefined;
  readonly values?: readonly { readonly path: readonly string[]; readonly value?: unknown }[] | undefined;
  readonly value?: unknown;
  readonly take?: SideChoice | undefined;
}

export interface ResolveRequest {
  readonly id: string;
  readonly resolution: Resolution;
  readonly isDryRun?: boolean;
}

/** Resolves exactly the siblings that the id names. */
export async function resolveConflict(
  local: LocalShard,
  context: Context,
  { id, resolution, isDryRun }: ResolveRequest,
): Promise<Outcome> {
  checkForms(resolution);
  await mustBeReadable(local);
  const conflict = await findConflict(local, context, id);
  context.caller.mustRecord("resolve", conflict.row.bucket, conflict.row.key);
  if (conflict.id !== id) throw changed(conflict.id);
  const planned = await planChoice(local, conflict, await choiceOf(local, conflict, resolution));
  const { bucket, key } = conflict.row;
  if (isDryRun) return { view: { bucket, key, dryRun: true, ...dryRunView(local, context, conflict, planned) } };
  const confirm = defaultLevelOf(local, bucket);
  const result = await writeWithFiles(
    local,
    context,
    settlingRequest(local, context, conflict, planned, context.reason),
  );
  noteAct(local, context, "conflict.settled", { conflicts: [{ id, bucket, key }] });
  await confirm([wroteOf(result)]);
  let recordView = local.writtenViewOf(conflict.row, result);
  if (recordView?.lacksDocument)
    ({ recordView } = await local.loadDocuments(conflict.row, { read: conflict.row, recordView }));
  const view: View = {
    bucket,
    key,
    settled: recordView?.conflict == null,
    shown: recordView && shownView(recordView.shown),
    conflict: recordView?.conflict ?? null,
  };
  return { view, written: { key: conflict.row, result, recordView } };
}

function checkForms({ choose, value, values, take }: Resolution): void {
  const forms = [choose ?? values, value, take].filter((form) => form !== undefined);
  if (forms.length !== 1)
    throw new InputError(
      "bad-resolve",
      'send exactly one of these forms: {"choose": dot or [dots]} and {"values": [{"path", "value"}]}, or {"value": …}, or {"take": "shown"}',
    );
}

function choiceOf(
  local: LocalShard,
  conflict: OpenConflict,
  { choose = [], value, values = [], take }: Resolution,
): Choice | Promise<Choice> {
  if (take !== undefined) return choiceTaken(local, conflict, take);
  if (value !== undefined) return { value: contentFrom(value) };
  return {
    choose: typeof choose === "string" ? [choose] : choose,
    values: values.map((item) => ({ path: item.path, value: contentFrom(item.value) })),
  };
}

function dryRunView(
  local: LocalShard,
  { caller }: Context,
  { row, recordView }: OpenConflict,
  planned: Settling,
): { readonly [name: string]: View } {
  const after = tryJudged(local, row, [planned], judgeOf(local, caller, row, "resolve"));
  return { settled: conflictsOf(after).length === 0, shown: shownIn(local, row, after, recordView.documents) };
}

/** The most conflicts that the audit log names for one page. Each write records its author anyway. */
const NOTED_MAX = 100;

interface Planned {
  readonly found: OpenConflict;
  readonly planned: Settling;
}

/** Says how to resolve the conflicts of a bulk request. */
export interface Rule {
  readonly take: SideChoice;
  readonly reason?: string | undefined;
  readonly isDryRun: boolean;
}

export interface BulkResolution {
  readonly settled: readonly View[];
  /** The conflicts that a user must decide, and those that changed meanwhile. */
  readonly left: readonly View[];
}

/** Resolves the conflicts that another node has listed. */
export async function settleListed(
  local: LocalShard,
  context: Context,
  ids: readonly string[],
  rule: Rule,
): Promise<BulkResolution> {
  await mustBeReadable(local);
  const conflicts: OpenConflict[] = [];
  for (const id of ids)
    try {
      conflicts.push(await findConflict(local, context, id));
    } catch (error) {
      // Somebody else has resolved the conflict since it was listed.
      if (!(error instanceof InputError)) throw error;
    }
  return settleByRule(local, context, conflicts, rule);
}

export async function settleByRule(
  local: LocalShard,
  context: Context,
  open: readonly OpenConflict[],
  { take, reason, isDryRun }: Rule,
): Promise<BulkResolution> {
  const planned: Planned[] = [];
  const settled: View[] = [];
  const left: View[] = [];
  for (const found of open) {
    const { row } = found;
    const plan = context.caller.mayRecord("resolve", row.bucket, row.key)
      ? await planFor(local, found, take)
      : context.caller.lacksRecord("resolve", row.bucket);
    if (plan instanceof Error) left.push(leftView(found, plan));
    else if (!isDryRun) planned.push({ found, planned: plan });
    else
      try {
        settled.push({ ...nameView(found), shown: dryRunView(local, context, found, plan).shown ?? null });
      } catch (error) {
        if (!(error instanceof InputError)) throw error;
        left.push(leftView(found, error));
      }
  }
  const requests = planned.map(({ found, planned }) => settlingRequest(local, context, found, planned, reason));
  const levels = [...new Set(requests.map(({ bucket }) => bucket))].map(
    (bucket) => [bucket, defaultLevelOf(local, bucket)] as const,
  );
  const results = requests.length === 0 ? [] : await local.replica.writeAll(requests);
  for (const [i, { found }] of planned.entries()) {
    const result = results[i];
    if (result instanceof Error) left.push(leftView(found, result));
    else if (result)
      settled.push({ ...nameView(found), shown: shownIn(local, found.row, result.row, found.recordView.documents) });
  }
  const done = planned.filter((_, i) => !(results[i] instanceof Error)).map(({ found }) => nameView(found));
  if (done.length > 0)
    noteAct(local, context, "conflict.settled", { conflicts: done.slice(0, NOTED_MAX), settled: done.length });
  const wroteIn = (bucket: string): PartitionSeen[] =>
    results.flatMap((result, i) => (result instanceof Error || requests[i]?.bucket !== bucket ? [] : wroteOf(result)));
  await Promise.all(levels.map(([bucket, confirm]) => confirm(wroteIn(bucket))));
  return { settled, left };
}

async function planFor(local: LocalShard, found: OpenConflict, take: SideChoice): Promise<Settling | Error> {
  try {
    return await planChoice(local, found, await choiceTaken(local, found, take));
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
