import type { Command } from "commander";
import { TYPE_NAMES } from "../../../crdt/type-names.ts";
import { parseDurationMs } from "../../runtime/config/units.ts";
import type { DotView, SiblingView } from "../records/kv-command.ts";

/** A conflict, as `GET /v1/conflicts` and `/v1/conflicts/{id}` return it. */
export interface ConflictView {
  readonly id: string;
  readonly bucket: string;
  readonly key: string;
  readonly state: string;
  readonly policy: { readonly name: string };
  readonly shown: unknown;
  readonly places: readonly PlaceView[];
  /** Absent in answers of older nodes. */
  readonly openedAt?: string;
  /** The id that was asked for, if the siblings have changed since then. */
  readonly outdated?: string;
}

export interface PlaceView {
  readonly path: readonly string[];
  readonly kind: "siblings" | "clash";
  /** The dot of the value that shows. Null if all values show, or a value that a policy made of them. */
  readonly shown: string | null;
  readonly siblings: readonly SiblingView[];
  /** The value before the conflict, or why it is unknown. Only in the answer for a single conflict. */
  readonly base?: (DotView & { readonly value?: unknown }) | null;
  readonly why?: string;
  readonly proposal?: { readonly value: unknown; readonly contested: readonly (readonly string[])[] } | null;
}

/** Filters that choose the conflicts to list, or to settle together. */
export interface ConflictFilter {
  readonly bucket?: string;
  readonly prefix?: string;
  readonly region?: string;
  readonly author?: string;
  readonly type?: string;
  readonly olderThan?: string;
  readonly order?: string;
}

export function withFilters(command: Command): Command {
  return command
    .option("--bucket <bucket>", "only conflicts in this bucket")
    .option("--prefix <prefix>", "only keys that begin with this text")
    .option("--region <region>", "only conflicts with a value that was written in this region")
    .option("--author <author>", "only conflicts with a value by this author")
    .option("--type <type>", `only conflicts with a value of this type: ${TYPE_NAMES.join(", ")}`)
    .option("--older-than <duration>", "only conflicts that have been open for at least this time, such as 2h or 3d");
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
