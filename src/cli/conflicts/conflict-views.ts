import type { Command } from "commander";
import { TYPE_NAMES } from "../../../crdt/type-names.ts";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { parseDurationMs } from "../../runtime/config/units.ts";
import type { Output } from "../output/output.ts";

// What the commands about conflicts share: the type of a conflict, and the filters that select some.

type Listed = ResponseOf<"GET /v1/conflicts">["conflicts"][number];
type Single = ResponseOf<"GET /v1/conflicts/{id}">;

/** A conflict from a list, or one that was fetched by its id, which has more fields. */
export interface ConflictView extends Omit<Listed, "places">, Pick<Single, "outdated"> {
  readonly places: readonly PlaceView[];
}

export type PlaceView = Listed["places"][number] & Partial<Single["places"][number]>;

/** Filters that select the conflicts to list, or to resolve together. */
export interface ConflictFilter {
  readonly bucket?: string;
  readonly prefix?: string;
  readonly region?: string;
  readonly author?: string;
  readonly type?: string;
  readonly olderThan?: string;
  readonly order?: string;
}

export function withKeyFilters(command: Command): Command {
  return command
    .option("--bucket <bucket>", "only conflicts in this bucket")
    .option("--prefix <prefix>", "only keys that begin with this text");
}

export function withFilters(command: Command): Command {
  return withKeyFilters(command)
    .option("--region <region>", "only conflicts with a value that was written in this region")
    .option("--author <author>", "only conflicts with a value by this author")
    .option("--type <type>", `only conflicts with a value of this type: ${TYPE_NAMES.join(", ")}`)
    .option("--older-than <duration>", "only conflicts that have been open for at least this time, such as 2h or 3d");
}

/** A hint for an empty result. Sets and rules identify a user by the subject alone, so operators try that form here too. */
export function noteAuthorForm(out: Output, { author }: ConflictFilter): void {
  if (author !== undefined && !author.includes(":"))
    out.note(`for a signed-in user, put the issuer's name in front: --author ISSUER:${author}`);
}

/** Converts the filters to the query parameters of the API. */
export function queryOf(filter: ConflictFilter): URLSearchParams {
  const query = new URLSearchParams();
  for (const name of ["bucket", "prefix", "region", "author", "type", "order"] as const) {
    const value = filter[name];
    if (value !== undefined) query.set(name, value);
  }
  if (filter.olderThan !== undefined) query.set("olderThanMs", String(parseDurationMs(filter.olderThan)));
  return query;
}
