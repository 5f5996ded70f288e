import type { ResponseOf } from "../../api/http/response-types.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";
import { formatCount } from "../output/format.ts";
import type { Output } from "../output/output.ts";

// Follows the pages of a scan for invalid records, and prints what it has found.

export type InvalidPage = ResponseOf<"GET /v1/invalid-records">;

export interface Found {
  readonly invalid: InvalidPage["items"];
  readonly checked: number;
  /** False if the scan has stopped before its end. */
  readonly complete: boolean;
  readonly missing?: readonly string[];
  readonly leftOut?: readonly string[];
}

export interface Keys {
  readonly bucket?: string | undefined;
  readonly prefix?: string | undefined;
}

export function queryOfKeys({ bucket, prefix }: Keys): URLSearchParams {
  return new URLSearchParams({ ...(bucket !== undefined && { bucket }), ...(prefix !== undefined && { prefix }) });
}

/** Reads pages until the scan ends, or has found `limit` records, or has taken `pagesMax` pages. */
export async function findInvalid(
  ask: (query: URLSearchParams) => Promise<InvalidPage>,
  query: URLSearchParams,
  { limit, pagesMax = Infinity }: { readonly limit: number; readonly pagesMax?: number },
): Promise<Found> {
  const invalid: InvalidPage["items"][number][] = [];
  // A shard may fail for one page only.
  const missing = new Set<string>();
  let checked = 0;
  for (let pages = 1; ; pages++) {
    query.set("limit", String(Math.min(1_000, limit - invalid.length)));
    const { items, cursor, leftOut, ...page } = await ask(query);
    invalid.push(...items);
    checked += page.checked;
    for (const shard of page.missing ?? []) missing.add(shard);
    if (cursor === undefined || invalid.length >= limit || pages >= pagesMax) {
      const gaps = { ...(missing.size > 0 && { missing: [...missing] }), ...(leftOut && { leftOut }) };
      return { invalid, checked, complete: cursor === undefined, ...gaps };
    }
    query.set("cursor", cursor);
  }
}

/** Prints the records, and throws unless all were checked and are valid, so that a script can stop. */
export function report(out: Output, found: Found): void {
  const { invalid, checked, complete, missing, leftOut } = found;
  out.result(found, () => {
    if (invalid.length > 0)
      out.table(
        ["bucket", "key", "schema", "why"],
        invalid.map(({ bucket, key, schema, detail }) => [bucket, key, schema, detail]),
      );
    else out.line(`${records(checked)} checked, none is invalid`);
  });
  noteUnchecked(out, found);
  if (invalid.length > 0) {
    const more = complete ? "" : "; a larger --limit checks the others";
    throw new CliError(EXIT.failed, `${records(checked)} checked, ${formatCount(invalid.length)} invalid${more}`);
  }
  if (missing || leftOut) throw new CliError(EXIT.unavailable, "not all records could be checked");
}

function records(count: number): string {
  return count === 1 ? "1 record" : `${formatCount(count)} records`;
}

function noteUnchecked(out: Output, { missing, leftOut }: Found): void {
  if (missing) out.note(`the records of shard ${missing.join(", ")} were not checked: no holder answers`);
  if (leftOut) out.note(`the records of home ${leftOut.join(", ")} were not checked: ask a node in its regions`);
}

// ---- beside the conflicts

/** Conflicts have an index, and invalid records have none. So a list of conflicts reads only so many pages of records. */
const PAGES_BESIDE_CONFLICTS = 10;

/** Null if no record has a schema. A failure becomes a note, because the conflicts are worth showing without these. */
export async function findBesideConflicts(
  { out, client }: { readonly out: Output; readonly client: NodeClient },
  keys: Keys,
  limit: number,
): Promise<Found | null> {
  const query = queryOfKeys(keys);
  query.set("partial", "true");
  try {
    const ask = (asked: URLSearchParams): Promise<InvalidPage> => client.get(`/v1/invalid-records?${asked}`);
    const found = await findInvalid(ask, query, { limit, pagesMax: PAGES_BESIDE_CONFLICTS });
    return found.checked === 0 && found.complete && !found.missing && !found.leftOut ? null : found;
  } catch (error) {
    if (!(error instanceof CliError)) throw error;
    // A node of an earlier release doesn't know the call, and its cluster has no schemas.
    if (error.exitCode !== EXIT.notFound) out.note(`invalid records are left out: ${error.message}`);
    return null;
  }
}

/** Prints notes, because scripts read each line of standard output as a conflict. */
export function noteInvalid(out: Output, found: Found): void {
  for (const { bucket, key, detail, schema } of found.invalid)
    out.note(`${out.color.yellow("invalid")}  ${bucket}/${key}: ${detail} (schema ${schema})`);
  if (!found.complete)
    out.note(`only ${records(found.checked)} were checked against their schemas: run \`starling schema invalid\``);
  noteUnchecked(out, found);
}
