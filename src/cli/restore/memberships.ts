import { setSegmentsOf } from "../../core/metadata/key-patterns.ts";
import { formatCount } from "../output/format.ts";
import { type Output, preview } from "../output/output.ts";
import { type Difference, type ExportLine, hasExpired } from "./export-diff.ts";

// Roles can grant rights through sets in the database, so restoring records can restore rights. A deliberate removal can't be told apart
// from the accident that the restore should undo. So removed members aren't left out: they are listed, and the operator decides.

/** The sets directly under this prefix grant rights. */
export interface NamedSets {
  readonly bucket: string;
  readonly prefix: string;
}

export interface Membership {
  readonly bucket: string;
  readonly key: string;
  readonly member: string;
}

/** The memberships that a restore brings back: their number, and the first of them. */
export interface Returning {
  readonly count: number;
  readonly first: readonly Membership[];
}

interface Role {
  readonly grants: readonly { readonly bucketPrefix: string; readonly keyPattern?: string | null | undefined }[];
}

export const MEMBERSHIPS_NAMED = 100;
const NAME_CHARS = 300;

export function setsNamedBy(roles: Iterable<Role>): NamedSets[] {
  const named = new Map<string, NamedSets>();
  for (const { grants } of roles)
    for (const { bucketPrefix: bucket, keyPattern } of grants)
      for (const { prefix } of setSegmentsOf(keyPattern ?? "")) named.set(`${bucket}/${prefix}`, { bucket, prefix });
  return [...named.values()];
}

/** Collects the members that sets had at the restored point in time, and no longer have. */
export class ReturningMembers implements Returning {
  count = 0;
  readonly first: Membership[] = [];
  readonly #named: readonly NamedSets[] | null;

  /** @param named null if the roles are unknown; every set that a role could name is then included */
  constructor(named: readonly NamedSets[] | null) {
    this.#named = named;
  }

  add(bucket: string, { key, was, now }: Difference): void {
    const prefix = key.slice(0, key.lastIndexOf("/") + 1);
    if (was?.type !== "set" || prefix === "" || prefix === key) return;
    if (this.#named?.some((sets) => sets.bucket === bucket && sets.prefix === prefix) === false) return;
    // A set gives no right while its key also has a value of another type.
    const staying = membersOf(now?.mayClash ? null : now);
    for (const member of membersOf(was)) {
      if (staying.has(member)) continue;
      this.count += 1;
      if (this.first.length < MEMBERSHIPS_NAMED) this.first.push({ bucket, key, member });
    }
  }
}

/** The elements that a claim can equal. */
function membersOf(line: ExportLine | null): Set<string> {
  if (line?.type !== "set" || !Array.isArray(line.value) || hasExpired(line)) return new Set();
  return new Set(line.value.filter((element) => typeof element === "string"));
}

/** Lists the memberships on standard error. */
export function noteReturning(out: Pick<Output, "note">, { count, first }: Returning, heading: string): void {
  if (count === 0) return;
  out.note(`${heading} (${formatCount(count)}):`);
  for (const { bucket, key, member } of first)
    out.note(`  ${preview(JSON.stringify(member), NAME_CHARS)} in ${preview(`${bucket}/${key}`, NAME_CHARS)}`);
  if (count > first.length) out.note(`  and ${formatCount(count - first.length)} more`);
}

/** The effect for `confirmEffects`. */
export const RETURNS_RIGHTS = "can give rights back to members who were removed from sets (above)";
