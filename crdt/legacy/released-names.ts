import { levelWith } from "../../src/kernel/features.ts";

// Names that earlier releases exported from `starlingdb/crdt`. Programs that import them keep working. Our own code
// uses the current names, and asks for features with `hasFeature`.

export type { SeqRange as Run } from "../atomic-group.ts";
export { rowsBeforeDuplicates as rowsBeforeCopies } from "../duplicate-reads.ts";
export {
  splitAtDuplicates as splitAtCopies,
  versionPastDuplicates as versionPastCopies,
} from "../duplicate-rewrites.ts";
export {
  forgetDuplicates as forgetCopies,
  noteDuplicates as noteCopies,
  withoutDuplicates as withoutCopies,
} from "../duplicates.ts";
export type { IdempotencyKey as RequestMark } from "../entry.ts";
export { cutoffOf as lineOf } from "../fold-cutoff.ts";
export { foldIntentsIn as sealsIn, planFoldIntents as planSeals } from "../fold-plan.ts";
export { mustFollowCutoff as mustFollowLine } from "../fold-removal.ts";
export { duplicatedRangesOf as copiedRangesOf } from "../live-counts.ts";
export { withDuplicatesIn as withCopiesIn } from "../names.ts";
export { snapshotHeals as copyHeals, wantsSnapshot as wantsCopy } from "../partition.ts";
export type { DuplicatedChange as CopiedChange, DuplicatedValue as CopiedValue, Duplicates as Copies } from "../row.ts";
export { SEQ_LIMIT as CLOSED } from "../version-vector.ts";
export { expiredSetCells as markCells } from "./dot-expiry.ts";

export const BOUNDS_LEVEL: number = levelWith("boundedCounters");
export const COPIES_LEVEL: number = levelWith("duplicates");
export const EXPIRY_LEVEL: number = levelWith("expiry");
export const IDS_LEVEL: number = levelWith("valueIds");
export const PACKED_VECTORS_LEVEL: number = levelWith("packedVectors");
export const PAST_LEVEL: number = levelWith("pastSums");
