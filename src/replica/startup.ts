import type { Layout } from "../../crdt/index.ts";
import type { StoreState } from "../storage/store.ts";
import { restoreOpenings } from "./gc/conflict-index-rebuild.ts";
import { restoreSums } from "./repair/digest-recovery.ts";
import { loadRepairing } from "./repair/log-repair.ts";
import type { Partition } from "./rows/partitions.ts";
import { ignorePassing } from "./types/transient-errors.ts";
import type { Parts, ReplicaOptions } from "./wiring.ts";

export interface Opened {
  readonly saved: StoreState;
  readonly partitions: readonly Partition[];
  /** To be called once the replica's parts are made: it hands them the damage that was found. */
  readonly noteDamage: (parts: Parts) => void;
}

/** Reads what a replica needs in memory, and works out anew what its disk has lost of that. */
export async function openStored(options: ReplicaOptions, layout: Layout): Promise<Opened> {
  const { saved, partitions, unchecked } = await loadRepairing(options, await options.store.load(), layout);
  const unsaved = await restoreSums(options, layout, partitions, saved);
  await restoreOpenings(options);
  const noteDamage = ({ pipeline, repair }: Parts): void => {
    for (const { partition, leaf, vector } of unsaved) pipeline.noteDamage(partition, leaf, vector);
    for (const partition of unchecked) void repair.scrub(partition).catch(ignorePassing);
  };
  return { saved, partitions, noteDamage };
}
