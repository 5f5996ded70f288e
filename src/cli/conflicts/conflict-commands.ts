import { Command } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { positive } from "../framework/arguments.ts";
import { contextOf, withExamples } from "../framework/context.ts";
import { EXIT } from "../framework/exit.ts";
import { keyPath, type NodeClient } from "../framework/http-client.ts";
import { formatCount } from "../output/format.ts";
import type { Output } from "../output/output.ts";
import type { DotView } from "../records/kv-command.ts";
import { noteTruncation, valueText } from "../records/kv-command.ts";
import { findBesideConflicts, noteInvalid } from "../schemas/invalid-records.ts";
import {
  type ConflictFilter,
  type ConflictView,
  noteAuthorForm,
  type PlaceView,
  queryOf,
  withFilters,
} from "./conflict-views.ts";
import { describeGaps, type Gaps, joinGaps } from "./gaps.ts";
import { fieldsText } from "./policy-change.ts";
import { resolveCommand, undoCommand } from "./resolve-commands.ts";
import { summaryCommand } from "./summary-command.ts";

// `starling conflicts` and `starling explain`: show concurrent values, and why one of them is the winner.

export function conflictsCommand(): Command {
  const command = new Command("conflicts").description(
    "list, resolve and undo conflicts, which are concurrent values of one record",
  );
  for (const make of [listCommand, summaryCommand, showCommand, resolveCommand, undoCommand])
    command.addCommand(make());
  return withExamples(
    command,
    ["what is in conflict", "conflicts ls"],
    ["which fields have the most conflicts", "conflicts summary"],
    ["all sides of one", "conflicts show ID"],
    ["resolve it", "conflicts resolve ID --choose DOT --reason 'asked the customer'"],
    ["undo the resolution", "conflicts undo ID"],
  );
}

function listCommand(): Command {
  const command = withFilters(new Command("ls"))
    .description("list the conflicts that this node knows, by bucket and key, and the records that fail their schema")
    .option("--order <order>", "sort by key, or by age with the oldest first")
    .option("--limit <n>", "the largest number of lines to print", "100")
    .action(async (options: ConflictFilter & { limit: string }, self: Command) => {
      const { out, client } = contextOf(self);
      const limit = positive(options.limit, "--limit", 1_000_000);
      const { conflicts, more, ...gaps } = await listConflicts(client, options, limit);
      const schemas = filtersByValues(options) ? null : await findBesideConflicts({ out, client }, options, limit);
      const result = { conflicts, more, ...gaps, ...(schemas && { schemas }) };
      const print = (): void => {
        out.table(
          ["id", "bucket", "key", "shown", "beside it", "field", "open since"],
          conflicts.map(({ id, bucket, key, shown, places, openedAt }) => [
            id,
            bucket,
            key,
            valueText(shown),
            valueText(losingValues(places)),
            places.map(fieldOf).join(", "),
            openedAt,
          ]),
        );
        if (conflicts.length === 0) noteAuthorForm(out, options);
        if (more) out.note("there are more conflicts: use a larger --limit");
        if (schemas) noteInvalid(out, schemas);
      };
      const missing = describeGaps(gaps);
      out.outcome(result, missing, print, EXIT.unavailable);
    });
  return withExamples(
    command,
    ["of one bucket", "conflicts ls --bucket demo"],
    ["open for at least a day, the oldest first", "conflicts ls --older-than 1d --order age"],
  );
}

/** True if a filter selects by concurrent values, which a record that fails its schema need not have. */
function filtersByValues({ region, author, type, olderThan }: ConflictFilter): boolean {
  return [region, author, type, olderThan].some((filter) => filter !== undefined);
}

export async function listConflicts(
  client: NodeClient,
  filter: ConflictFilter,
  limit: number,
): Promise<{ conflicts: ConflictView[]; more: boolean } & Gaps> {
  let gaps: Gaps = {};
  const conflicts: ConflictView[] = [];
  const query = queryOf(filter);
  do {
    query.set("limit", String(Math.min(1000, limit - conflicts.length)));
    const page: ResponseOf<"GET /v1/conflicts"> = await client.get(`/v1/conflicts?${query}`);
    conflicts.push(...page.conflicts);
    gaps = joinGaps(gaps, page);
    if (page.cursor === undefined) return { conflicts, more: false, ...gaps };
    query.set("cursor", page.cursor);
  } while (conflicts.length < limit);
  return { conflicts, more: true, ...gaps };
}

/** Returns the path of a field in a map; a dash for the record itself. */
function fieldOf({ path }: Pick<PlaceView, "path">): string {
  return path.join(".") || "–";
}

/** Returns the siblings that are not the winner. */
function losingValues(places: readonly PlaceView[]): unknown {
  const values = places.flatMap(({ siblings, shown }) =>
    siblings.filter(({ dots }) => !dots.some(({ dot }) => dot === shown)).map(({ value }) => value),
  );
  return values.length === 1 ? values[0] : values;
}

function showCommand(): Command {
  const command = new Command("show")
    .description("show a conflict with all its values: who wrote them, where and when")
    .argument("<id>")
    .action(async (id: string, _options, self: Command) => {
      const { out, client } = contextOf(self);
      const conflict = await client.get(`/v1/conflicts/${encodeURIComponent(id)}`);
      out.result(conflict, () => showConflict(out, conflict));
    });
  return withExamples(command, ["all sides", "conflicts show AbC…"]);
}

export function showConflict(out: Output, conflict: ConflictView): void {
  const { outdated, id, bucket, key, policy, places } = conflict;
  if (outdated !== undefined)
    out.note(out.color.yellow(`the values have changed since; the conflict's id is now ${id}`));
  out.line(`${bucket}/${key}  conflict ${id}  shown by policy ${policy.name}${fieldsText(policy.fields)}`);
  out.table(
    ["field", "value", "shows", "region", "author", "time", "dot"],
    places.flatMap(({ path, shown, siblings, base }) => [
      ...(base ? [beforeRow(path, base)] : []),
      ...siblings.map(({ value, dots, deleted }) => [
        fieldOf({ path }),
        deleted ? "(deleted)" : valueText(value),
        dots.some(({ dot }) => dot === shown) ? out.color.green("yes") : "",
        distinct(dots, ({ region, node }) => region ?? node),
        distinct(dots, ({ author }) => author),
        distinct(dots, ({ time }) => time),
        distinct(dots, ({ dot }) => dot),
      ]),
    ]),
  );
  for (const { path, proposal } of places) if (proposal) showProposal(out, path, proposal);
  noteTruncation(
    out,
    places.flatMap(({ siblings }) => siblings.map(({ value }) => value)),
  );
}

function beforeRow(path: readonly string[], base: NonNullable<PlaceView["base"]>): string[] {
  const { value, region, node, author, time, dot } = base;
  return [fieldOf({ path }), valueText(value), "before", region ?? node, author, time, dot];
}

function showProposal(
  out: Output,
  path: readonly string[],
  { value, contested }: NonNullable<PlaceView["proposal"]>,
): void {
  const where = path.length === 0 ? "" : ` of ${path.join(".")}`;
  if (contested.length === 0)
    out.line(`the sides changed different parts${where}: --take proposal writes ${valueText(value)}`);
  else if (!contested.some((fields) => fields.length === 0))
    out.line(`changed by several${where}: ${contested.map((fields) => fields.join(".")).join(", ")}`);
}

function distinct(dots: readonly DotView[], of: (dot: DotView) => string): string {
  return [...new Set(dots.map(of))].join(", ");
}

export type ExplainResponse = ResponseOf<"GET /v1/explain/{bucket}/{key}">;

export function explainCommand(): Command {
  const command = new Command("explain")
    .description(
      "explain a key's current value on this node: all values that it has, and what happened to earlier ones",
    )
    .argument("<bucket>")
    .argument("<key>")
    .action(async (bucket: string, key: string, _options, self: Command) => {
      const { out, client } = contextOf(self);
      const response = await client.get(keyPath("/v1/explain", bucket, key));
      out.result(response, () => showExplanation(out, response));
    });
  return withExamples(command, ["who wrote what", "explain demo greeting"]);
}

export function showExplanation(out: Output, response: ExplainResponse): void {
  const { bucket, key, type, shown, policy, partition, dots, deletion, journal } = response;
  if (type === null)
    out.line(
      deletion
        ? `${bucket}/${key} was deleted by ${deletion.author} through ${deletion.node} at ${deletion.time}`
        : `${bucket}/${key} is unknown at ${response.node}`,
    );
  else
    out.line(
      `${bucket}/${key} is a ${type} in partition ${partition}; policy ${policy.name}${fieldsText(policy.fields)} shows ${valueText(shown)}`,
    );
  if (response.conflict !== null) out.line(`conflict ${response.conflict}`);
  out.table(
    ["value", "shows", "region", "author", "time", "why", "dot"],
    dots.map((dot) => [
      `${dot.path ? `${dot.path.join(".")} = ` : ""}${valueText(dot.value)}`,
      dot.shown ? out.color.green("yes") : "",
      dot.region,
      dot.reason === undefined ? dot.author : `${dot.author} (${dot.reason})`,
      dot.time,
      dot.why,
      dot.dot,
    ]),
  );
  for (const { path, node, down, up, unopened } of response.held) {
    const directions = [down === null ? "" : `${down} down`, up === null ? "" : `${up} up`].filter(
      (direction) => direction !== "",
    );
    out.line(
      `${[...path, node].join(".")} may go ${directions.join(" and ")} by itself${unopened ? ", once the counter is opened" : ""}`,
    );
  }
  for (const { path, creations } of response.createdTwice ?? [])
    out.line(
      `${path.join(".") || "the counter"} was created ${creations} times concurrently, and the initial stocks add up`,
    );
  for (const { path, by } of response.overdrawn ?? [])
    out.line(`${path.join(".") || "the counter"} is overdrawn by ${by}, and shows its bound until that is covered`);
  if (journal.length === 0) return;
  out.line(`history (${formatCount(journal.length)} last):`);
  for (const { time, event, by, lost, taken } of journal) {
    const who = by ? ` by ${by.author}${by.reason === undefined ? "" : `: ${by.reason}`}` : "";
    const gone = lost.filter(({ value }) => value !== undefined).map(({ value }) => valueText(value));
    if (taken) out.line(`  ${time}  taken with the delete${who}; ${takenText(taken)}`);
    else out.line(`  ${time}  ${event}${who}${gone.length === 0 ? "" : `; gone: ${gone.join(", ")}`}`);
  }
}

/** Describes the concurrent changes that went with a deleted bounded counter. */
function takenText({ path, amount, seen, changes }: NonNullable<ExplainResponse["journal"][number]["taken"]>): string {
  const counter = path.length === 0 ? "the counter" : path.join(".");
  const writers = changes.map(({ author, node }) => `${author === undefined ? "" : `by ${author} `}through ${node}`);
  const last = writers.length === 0 ? "" : `, last ${writers.join(" and ")}`;
  return `it saw ${counter} at ${seen}, and missed changes of ${Number(amount) > 0 ? "+" : ""}${amount} in total${last}`;
}
