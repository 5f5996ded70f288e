// The batch sizes of snapshot transfer, which bound its memory.

const MIB = 2 ** 20;

/** How much of a copy is handled at a time. */
export interface SnapshotSizes {
  /** The size of one part on the sender's disk. More: the part stays there for longer; less: more snapshots. */
  readonly partBytes: number;
  /** The most bytes in one answer. A larger row comes in several answers. */
  readonly answerBytes: number;
  /** How much is staged, or adopted, in one transaction; at least one leaf. More: writers wait longer; less: more commits. */
  readonly stepBytes: number;
}

export const SNAPSHOT_SIZES: SnapshotSizes = { partBytes: 64 * MIB, answerBytes: 8 * MIB, stepBytes: MIB / 4 };
