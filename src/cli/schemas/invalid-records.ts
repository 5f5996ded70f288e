import type { ResponseOf } from "../../api/http/response-types.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";
import { formatCount } from "../output/format.ts";
import type { Output } from "../output/output.ts";

// Pages through a scan for records that fail their schema, and prints the result.

export type InvalidPage = ResponseOf<"GET /v1/invalid-records">;

export interface ScanResult {
  readonly invalid: InvalidPage["items"];
  readonly checked: number;
  /** False if the scan stopped early. */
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

/** Reads pages until the scan ends, has found `limit` records, or has read `pagesMax` pages. */
export async function findInvalid(
  fetchPage: (query: URLSearchParams) => Promise<InvalidPage>,
  query: URLSearchParams,
  { limit, pagesMax = Infinity }: { readonly limit: number; readonly pagesMax?: number },
): Promise<ScanResult> {
  const invalid: InvalidPage["items"][number][] = [];
  // A shard may fail for one page only.
  const missing = new Set<string>();
  let checked = 0;
  for (let pages = 1; ; pages++) {
    query.set("limit", String(Math.min(1_000, limit - invalid.length)));
    const { items, cursor, leftOut, ...page } = await fetchPage(query);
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

/** Prints the invalid records. Throws unless all records were checked and are valid, so that a script can stop. */
export function report(out: Output, scan: ScanResult): void {
  const { invalid, checked, complete } = scan;
  const show = (): void => {
    if (invalid.length > 0)
      out.table(
        ["bucket", "key", "schema", "why"],
        invalid.map(({ bucket, key, schema, detail }) => [bucket, key, schema, detail]),
      );
    else out.line(`${records(checked)} checked, none is invalid`);
  };
  const summary = `${records(checked)} checked, ${formatCount(invalid.length)} invalid`;
  const gaps = [...uncheckedOf(scan), ...(complete ? [] : [`${summary}; a larger --limit checks the others`])];
  out.outcome(scan, gaps, show, invalid.length > 0 ? EXIT.failed : EXIT.unavailable);
  if (invalid.length > 0) throw new CliError(EXIT.failed, summary);
}

function records(count: number): string {
  return count === 1 ? "1 record" : `${formatCount(count)} records`;
}

function uncheckedOf({ missing, leftOut }: ScanResult): string[] {
  return [
    ...(missing ? [`the records of shard ${missing.join(", ")} were not checked: no holder responds`] : []),
    ...(leftOut ? [`the records of home ${leftOut.join(", ")} were not checked: use a node in its regions`] : []),
  ];
}

// ---- invalid records in the list of conflicts

/** Conflicts are indexed, but finding invalid records takes a scan. So the list of conflicts scans at most this many pages. */
const PAGES_BESIDE_CONFLICTS = 10;

/** Returns null if no record has a schema. A failure only prints a note, because the conflicts are still worth showing. */
export async function findBesideConflicts(
  { out, client }: { readonly out: Output; readonly client: NodeClient },
  keys: Keys,
  limit: number,
): Promise<ScanResult | null> {
  const query = queryOfKeys(keys);
  query.set("partial", "true");
  try {
    const fetchPage = (pageQuery: URLSearchParams): Promise<InvalidPage> =>
      client.get(`/v1/invalid-records?${pageQuery}`);
    const scan = await findInvalid(fetchPage, query, { limit, pagesMax: PAGES_BESIDE_CONFLICTS });
    return scan.checked === 0 && scan.complete && !scan.missing && !scan.leftOut ? null : scan;
  } catch (error) {
    if (!(error instanceof CliError)) throw error;
    out.note(`invalid records are left out: ${error.message}`);
    return null;
  }
}

/** Prints the invalid records as notes, because scripts read each line of standard output as a conflict. */
export function noteInvalid(out: Output, scan: ScanResult): void {
  for (const { bucket, key, detail, schema } of scan.invalid)
    out.note(`${out.color.yellow("invalid")}  ${bucket}/${key}: ${detail} (schema ${schema})`);
  if (!scan.complete)
    out.note(`only ${records(scan.checked)} were checked against their schemas: run \`starling schema invalid\``);
  for (const gap of uncheckedOf(scan)) out.note(gap);
}
