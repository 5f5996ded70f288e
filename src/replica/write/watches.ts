import type { Entry, Row } from "../../../crdt/index.ts";
import type { Policies, Policy } from "../../core/conflicts/policy.ts";
import { project } from "../../core/conflicts/projection.ts";
import { POLICY_AUTHOR } from "../../core/conflicts/settled.ts";
import { isSame, shownExpiryOf } from "../../core/conflicts/shown-expiry.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { RowKey } from "../../storage/store.ts";
import type { ExpiryFilter, Shown } from "../expiry/expiry-filter.ts";
import { rowId } from "../rows/row-ids.ts";

// Optimistic locking: says whether a record has changed at this replica since somebody began to watch it.
//
// A row can't tell that it was created and deleted again. So a watched record gets a random version in memory, which
// the writer forgets when it plans a change of the record. A version that is missing for any other reason, such as a
// restart, another holder or the limit on memory, also counts as a change. Watchers therefore need not sign off.

/** For the versions at all replicas of a node: those of some 30,000 short keys. */
export const BYTES_MAX: number = 8 * 2 ** 20;
const VERSION_BYTES = 256;

interface Version {
  readonly id: string;
  readonly owner: Watches;
  /** When the value expires (wall ms). */
  readonly untilMs: number;
}

const versionsOfNodes = new WeakMap<Env["timers"], LruMap<string, Version>>();

interface Options {
  readonly env: Pick<Env, "rng" | "timers">;
  readonly expiryFilter: ExpiryFilter;
  readonly policies: Pick<Policies, "of">;
}

/** A row of a transaction. */
interface WorkingRow {
  readonly id: string;
  readonly place: RowKey;
  readonly row: Row;
}

/** Only the single writer calls this, so no write comes between a check and the writes that depend on it. */
export class Watches {
  readonly #options: Options;
  readonly #versions: LruMap<string, Version>;

  constructor(options: Options) {
    this.#options = options;
    this.#versions = versionsOfNodes.get(options.env.timers) ?? new LruMap(BYTES_MAX);
    versionsOfNodes.set(options.env.timers, this.#versions);
  }

  /** Returns the record's version. */
  watch({ id: row, place, row: stored }: WorkingRow, nowMs: number): string {
    const known = this.versionOf(place, nowMs);
    if (known !== undefined) return known;
    const { env, expiryFilter, policies } = this.#options;
    const id = `${env.rng.u32()}-${env.rng.u32()}`;
    const expiresMs = shownExpiryOf(expiryFilter.show(stored, nowMs), policies.of(place.bucket, place.key));
    const version = { id, owner: this, untilMs: expiresMs ?? Number.POSITIVE_INFINITY };
    this.#versions.set(row, version, VERSION_BYTES + 2 * row.length);
    return id;
  }

  /** Undefined if the record has changed since it was last watched. */
  versionOf(key: RowKey, nowMs: number): string | undefined {
    const version = this.#versions.get(rowId(key));
    return version?.owner === this && nowMs < version.untilMs ? version.id : undefined;
  }

  /** @param entry what has changed the row; null for a snapshot or a repair */
  noteChange({ id, place, row }: WorkingRow, before: Row, entry: Entry | null): void {
    if (this.#versions.size === 0 || !this.#versions.has(id)) return;
    const { expiryFilter, policies } = this.#options;
    const [was, is] = [expiryFilter.show(before), expiryFilter.show(row)];
    const isUnchanged = entry
      ? mayBeHousekeeping(entry) && looksAlike(was, is, policies.of(place.bucket, place.key))
      : was.row.cells.size + is.row.cells.size === 0;
    if (!isUnchanged) this.#versions.delete(id);
  }
}

/** True for the folding of a counter, or the resolution of a conflict by a policy. Also true for any removal, because a
 *  write removes hidden values in its author's name even if it changes nothing else. */
function mayBeHousekeeping({ stamp, adds }: Entry): boolean {
  return adds.length === 0 || stamp.author === "starling" || stamp.author.startsWith(POLICY_AUTHOR);
}

function looksAlike(was: Shown, is: Shown, policy: Policy): boolean {
  const [a, b] = [project(was.row, policy), project(is.row, policy)];
  if (!a || !b) return a === b;
  return isSame(a, b) && isSame(b, a) && shownExpiryOf(was, policy) === shownExpiryOf(is, policy);
}
