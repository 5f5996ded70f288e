import { Command } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { isJsonType, isTextType } from "../../kernel/content-types.ts";
import { contextOf, withExamples } from "../framework/context.ts";
import { parseExact, sendable } from "../framework/exact-json.ts";
import { refuseTogether } from "../framework/exclusive-options.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";
import { type Consent, requireConsent, YES } from "../output/consent.ts";
import { formatCount } from "../output/format.ts";
import type { Output } from "../output/output.ts";
import { valueText } from "../records/kv-command.ts";
import { type ConflictFilter, noteAuthorForm, queryOf, withFilters } from "./conflict-views.ts";
import { describeGaps, type Gaps, joinGaps } from "./gaps.ts";

// The commands that resolve conflicts, one or many at a time, and that undo a resolution.

interface ResolveOptions extends ConflictFilter, Consent {
  readonly choose?: string[];
  readonly value?: string;
  readonly set?: string[];
  readonly take?: string;
  readonly all?: boolean;
  readonly reason?: string;
  readonly dryRun?: boolean;
}

export function resolveCommand(): Command {
  const command = withFilters(new Command("resolve"))
    .description("resolve a conflict with a write that replaces exactly the values of this conflict")
    .argument(
      "[id]",
      "the conflict's id, which must match the filters if there are any; or use --all with filters such as --bucket and --region",
    )
    .option(
      "--choose <dots...>",
      "the value to keep, named by its dot (see `conflicts show`); one for each field in conflict",
    )
    .option(
      "--value <value>",
      "a new value that replaces the others, of the same type; in a map, the new value of the field in conflict",
    )
    .option("--set <field=value...>", "new values for several fields of a map")
    .option(
      "--take <rule>",
      "what to keep. shown: the current winners; proposal: a merge of the changes that only one side made; a region's name: the values that were written there",
    )
    .option("--all", "resolve all conflicts that match the filters")
    .option("--reason <text>", "the reason for the write, which is stored with it")
    .option("--dry-run", "only show the result, without changing anything")
    .option(...YES)
    .action(async (id: string | undefined, options: ResolveOptions, self: Command) => {
      const { out, client } = contextOf(self);
      if ((id === undefined) === (options.all !== true))
        throw new CliError(EXIT.usage, "say what to resolve: either the id of one conflict, or --all with filters");
      if (id === undefined) await resolveAll(out, client, options);
      else await resolveOne(out, client, id, options);
    });
  refuseTogether(command, ["choose", "value", "set"], ["all"]);
  return withExamples(
    command,
    ["keep one side", "conflicts resolve ID --choose us@lx2k3f9a.01c0ffee:7 --reason 'the later order'"],
    ["write something else", "conflicts resolve ID --value 'both' --dry-run"],
    ["several fields of a map", "conflicts resolve ID --set 'name=\"Ann\"' --set age=41"],
    ["all conflicts in which nobody disagrees", "conflicts resolve --all --bucket demo --take proposal --dry-run"],
  );
}

async function resolveOne(out: Output, client: NodeClient, id: string, options: ResolveOptions): Promise<void> {
  const body = await resolveBody(client, id, options);
  await mustMatch(client, id, options);
  const response = await client.json(
    "POST",
    `/v1/conflicts/${encodeURIComponent(id)}/resolve${options.dryRun ? "?dryRun=true" : ""}`,
    body,
  );
  out.result(response, () => {
    const state = response.settled ? out.color.green("settled") : out.color.yellow("still in conflict");
    out.line(
      `${response.bucket}/${response.key} ${options.dryRun ? "would be " : ""}${state}; it shows ${valueText(response.shown)}`,
    );
  });
}

/** Filters that are given together with an id are preconditions on that conflict. */
async function mustMatch(client: NodeClient, id: string, filter: ConflictFilter): Promise<void> {
  if (queryOf(filter).size === 0) return;
  const { bucket, key } = await client.get(`/v1/conflicts/${encodeURIComponent(id)}`);
  if (bucket === (filter.bucket ?? bucket) && key.startsWith(filter.prefix ?? "")) {
    // A key sorts first among the keys that have it as their prefix.
    const { conflicts } = await client.get(`/v1/conflicts?${queryOf({ ...filter, bucket, prefix: key })}&limit=1`);
    if (conflicts[0]?.key === key) return;
  }
  throw new CliError(
    EXIT.failed,
    `the conflict of ${bucket}/${key} doesn't match the filters, so nothing was resolved`,
  );
}

async function resolveBody(
  client: NodeClient,
  id: string,
  { choose, value, set, take, reason }: ResolveOptions,
): Promise<Record<string, unknown>> {
  const forms = [choose ?? set, value, take].filter((form) => form !== undefined);
  if (forms.length > 1)
    throw new CliError(EXIT.usage, "resolve it in only one way: with --choose and --set, with --value, or with --take");
  if (forms.length === 0)
    throw new CliError(
      EXIT.usage,
      "say which value stays: --choose DOT (as `conflicts show` lists them) or --set FIELD=VALUE, --value VALUE, or --take",
    );
  const reasonField = reason === undefined ? {} : { reason };
  if (take !== undefined) return { take: ruleOf(take), ...reasonField };
  if (value === undefined) return { choose, values: set?.map(fieldValue), ...reasonField };
  const { places } = await client.get(`/v1/conflicts/${encodeURIComponent(id)}`);
  const types = new Set(places.flatMap(({ siblings }) => siblings.map(({ contentType }) => contentType)));
  return { value: valueLike(value, types.size === 1 ? [...types][0] : undefined), ...reasonField };
}

function ruleOf(take: string): unknown {
  return take === "shown" || take === "proposal" ? take : { region: take };
}

/** Reads `--set` options. `a.b=1` sets field b of the map in field a. */
function fieldValue(text: string): { path: string[]; value: unknown } {
  const at = text.indexOf("=");
  if (at < 1) throw new CliError(EXIT.usage, `--set needs FIELD=VALUE, not ${JSON.stringify(text)}`);
  return { path: text.slice(0, at).split("."), value: valueLike(text.slice(at + 1), undefined) };
}

type BulkResponse = ResponseOf<"POST /v1/conflicts/resolve">;

interface BulkResult extends Gaps {
  readonly settled: BulkResponse["settled"][number][];
  readonly left: BulkResponse["left"][number][];
}

/** Applies the rule page by page.
 *  @returns `failure` is the error of a page after the first */
async function applyRule(
  client: NodeClient,
  options: ResolveOptions,
  take: string,
): Promise<{ readonly result: BulkResult; readonly failure?: CliError }> {
  const { reason, dryRun } = options;
  const lists: Pick<BulkResult, "settled" | "left"> = { settled: [], left: [] };
  let gaps: Gaps = {};
  const query = queryOf(options);
  query.set("limit", "500");
  if (dryRun) query.set("dryRun", "true");
  const body = { take: ruleOf(take), ...(reason !== undefined && { reason }) };
  for (let cursor: string | undefined = ""; cursor !== undefined;) {
    if (cursor !== "") query.set("cursor", cursor);
    try {
      const page: BulkResponse = await client.json("POST", `/v1/conflicts/resolve?${query}`, body);
      lists.settled.push(...page.settled);
      lists.left.push(...page.left);
      gaps = joinGaps(gaps, page);
      cursor = page.cursor;
    } catch (error) {
      if (!(error instanceof CliError) || dryRun || cursor === "") throw error;
      return { result: { ...lists, ...gaps }, failure: error };
    }
  }
  return { result: { ...lists, ...gaps } };
}

async function resolveAll(out: Output, client: NodeClient, options: ResolveOptions): Promise<void> {
  const { take, dryRun, yes } = options;
  if (take === undefined)
    throw new CliError(EXIT.usage, "--all needs a rule: --take shown, --take proposal or --take REGION");
  const trial = dryRun || !yes ? await applyRule(client, { ...options, dryRun: true }, take) : null;
  const count = trial?.result.settled.length ?? 0;
  if (!dryRun && count > 0)
    await requireConsent(options, `this resolves ${formatCount(count)} conflicts, and removes their other values`);
  // If the trial has found nothing to resolve, the user has agreed to nothing.
  const { result, failure } = trial && (dryRun || count === 0) ? trial : await applyRule(client, options, take);
  const gaps = describeGaps(result);
  const missing = [
    ...gaps,
    ...(result.left.length > 0 ? [`the rule leaves ${formatCount(result.left.length)} conflicts open`] : []),
    ...(failure ? [...failure.lines, "the remaining conflicts were not resolved: repeat the command"] : []),
  ];
  const print = (): void => printBulkResult(out, result, options);
  out.outcome(result, missing, print, failure?.exitCode ?? (gaps.length > 0 ? EXIT.unavailable : EXIT.failed));
}

function printBulkResult(out: Output, { settled, left }: BulkResult, options: ResolveOptions): void {
  const { dryRun } = options;
  if (dryRun)
    out.table(
      ["bucket", "key", "would show"],
      settled.map(({ bucket, key, shown }) => [bucket, key, valueText(shown)]),
    );
  if (left.length > 0)
    out.table(
      ["left to you", "bucket", "key", "why"],
      left.map(({ id, bucket, key, detail }) => [id, bucket, key, detail]),
    );
  out.line(`${formatCount(settled.length)} ${dryRun ? "would be " : ""}settled, ${formatCount(left.length)} left`);
  if (settled.length + left.length === 0) noteAuthorForm(out, options);
}

export function undoCommand(): Command {
  const command = new Command("undo")
    .description("bring back the values that were removed when a conflict was resolved; possible for 7 days")
    .argument("<id>", "the id of the resolved conflict")
    .option("--reason <text>", "the reason for the write, which is stored with it")
    .option("--dry-run", "only show the result, without changing anything")
    .action(async (id: string, { reason, dryRun }: { reason?: string; dryRun?: boolean }, self: Command) => {
      const { out, client } = contextOf(self);
      const path = `/v1/conflicts/${encodeURIComponent(id)}/undo${dryRun ? "?dryRun=true" : ""}` as const;
      const response = await client.json("POST", path, reason === undefined ? {} : { reason });
      out.result(response, () => {
        const { bucket, key, values, place, conflict } = response;
        const where = place === "instead" ? "in place of what settled it" : "beside what was written since";
        out.line(`${bucket}/${key}: ${values} values ${dryRun ? "would be" : "are"} back, ${where}`);
        if (conflict) out.line(`conflict ${conflict}`);
      });
    });
  return withExamples(command, [
    "after a wrong choice",
    "conflicts undo ID --reason 'the customer meant the other one'",
  ]);
}

/** Returns the new value with the content type of the values in conflict, if all have the same, so that programs can still read it.
 *  Otherwise, JSON is stored as JSON, and any other text as text. */
function valueLike(value: string, type: string | undefined): unknown {
  const text = (contentType: string) => ({ $b64: Buffer.from(value).toString("base64"), contentType });
  if (type !== undefined && isTextType(type)) return text(type);
  try {
    return sendable(parseExact(value));
  } catch {
    return type !== undefined && isJsonType(type) ? value : text("text/plain; charset=utf-8");
  }
}
