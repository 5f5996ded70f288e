import type { RowKey } from "../../storage/store.ts";

/** What it costs to accept the damaged leaves of a replica as they are. */
export interface Loss {
  /** The leaves that count as sound afterwards. */
  readonly leaves: number;
  /** Records that no owner can read, or of whose document a part is gone. Damage may have changed their names, too. */
  readonly lost: readonly RowKey[];
  /** Records that get values from other owners. These may lack the newest writes, or have been deleted since. */
  readonly fromPeers: readonly RowKey[];
  /** The number of records that have vanished without a trace. */
  readonly unnamed: number;
  /** Why other leaves stay damaged. */
  readonly problems: readonly string[];
}

export function totalLoss(all: readonly Loss[]): Loss {
  return {
    leaves: all.reduce((sum, { leaves }) => sum + leaves, 0),
    lost: all.flatMap(({ lost }) => lost),
    fromPeers: all.flatMap(({ fromPeers }) => fromPeers),
    unnamed: all.reduce((sum, { unnamed }) => sum + unnamed, 0),
    problems: [...new Set(all.flatMap(({ problems }) => problems))],
  };
}
