import type { Layout } from "../../../../crdt/index.ts";
import { decodeState } from "../../../core/metadata/codec.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { InputError, present } from "../../../kernel/assert.ts";
import { fromHex } from "../../../kernel/bytes.ts";
import { LEVEL_KNOWN } from "../../../kernel/features.ts";
import { LAYOUT } from "../../../replica/replica.ts";
import type { Archive } from "../archive/archive.ts";
import { type Chain, chainFor } from "../archive/chain.ts";
import { decodeControl } from "../archive/contents.ts";

// Plans a restore, so that a time that the backups don't cover is refused before anything is written.

export type RestoreSource = Pick<Archive, "get" | "getChunk" | "chunkName">;

/** What a restore reads, determined before anything is written. */
export interface Plan {
  readonly archive: RestoreSource;
  /** True if some backup has chunks of objects. */
  readonly hasChunks?: boolean;
  /** The regions of the nodes that the backups name, by their ids. */
  readonly regions?: ReadonlyMap<string, string>;
  readonly chain: Chain;
  /** Entries that were written later are left out; Infinity: none. */
  readonly atMs: number;
  readonly salt: Uint8Array;
  readonly layout: Layout;
  /** The configuration at that time. */
  readonly state: ControlState;
  /** The newest configuration. Bucket keys come from here: a rewrapped key opens only with the new wrapping key, and a destroyed key
   *  stays destroyed. */
  readonly newest: ControlState;
  /** The wrapped keys of buckets, as a node saves them. */
  readonly bucketKeys: string | null;
}

/** A plan, and when the newest backup was made. What was written after it isn't in the archive. */
export type DatedPlan = Plan & { readonly newestMs: number };

/** Throws InputError if these backups can't be restored as of that time. @param atMs Infinity: with everything that is in the backups */
export async function planRestore(
  archive: RestoreSource & Pick<Archive, "manifests">,
  atMs: number,
): Promise<DatedPlan> {
  const manifests = await archive.manifests(atMs);
  const plan = await planOf(archive, chainFor(manifests, atMs), atMs);
  const hasChunks = manifests.some(({ chunks }) => chunks);
  // Backups of earlier releases name only the other owners.
  const regions = new Map(
    manifests.flatMap(({ owners, regions: all = {} }) => [
      ...owners.map(({ node, region }) => [node, region] as const),
      ...Object.entries(all),
    ]),
  );
  return { ...plan, hasChunks, regions, newestMs: present(manifests.at(-1), "a chain is of backups").atMs };
}

/** Like `planRestore`, for files that are known already. */
export async function planOf(archive: RestoreSource, chain: Chain, atMs = Number.POSITIVE_INFINITY): Promise<Plan> {
  const then = decodeControl(await archive.get(chain.control));
  const now = decodeControl(await archive.get(chain.newestControl));
  const [state, newest] = [stateIn(then.state), stateIn(now.state)];
  const layout = { ...LAYOUT, partitionBits: state.partitionBits };
  return { archive, chain, atMs, salt: fromHex(then.salt), layout, state, newest, bucketKeys: now.bucketKeys };
}

export function stateIn(bytes: Uint8Array): ControlState {
  try {
    return decodeState(bytes);
  } catch (error) {
    if (!(error instanceof InputError && error.slug === "unknown-level")) throw error;
    throw new InputError(
      "backup-level",
      `these backups have a later feature level than ${LEVEL_KNOWN}, the last one that this version of starling knows: restore them with ` +
        "the version that made them, or with a later one",
    );
  }
}
