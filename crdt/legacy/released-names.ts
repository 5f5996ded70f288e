import { levelWith } from "../../src/core/kernel/features.ts";

// Names that earlier releases exported from `starlingdb/crdt`. Programs that import them keep working. Our own code uses
// the current names, and asks for features with `hasFeature`.

export const BOUNDS_LEVEL: number = levelWith("boundedCounters");
export const COPIES_LEVEL: number = levelWith("duplicates");
export const EXPIRY_LEVEL: number = levelWith("expiry");
export const IDS_LEVEL: number = levelWith("valueIds");
export const PACKED_VECTORS_LEVEL: number = levelWith("packedVectors");
export const PAST_LEVEL: number = levelWith("pastSums");
