import { readFileSync } from "node:fs";

// Parses the trace of file operations that disk-recorder.c writes.

const KINDS = ["create", "mkdir", "remove", "rename", "write", "truncate", "allocate", "sync", "sync-write"] as const;
const HEAD_BYTES = 32;

/** A moment is a size of the trace: an operation has happened at each moment from its `end` on. */
export interface Operation {
  /** `sync-write` ends a write to a file that was opened with O_DSYNC. */
  readonly kind: (typeof KINDS)[number];
  readonly start: number;
  readonly end: number;
  /** Below the recorded directory, with a slash before each name. */
  readonly path: string;
  readonly inode: bigint;
  /** The offset of a write, the new size of a file, or the moment at which a sync began. */
  readonly at: number;
  /** What was written, or the new path of a rename. */
  readonly bytes: Buffer;
}

export function readTrace(file: string): Operation[] {
  const trace = readFileSync(file);
  const operations: Operation[] = [];
  for (let start = 0; start < trace.length;) {
    const kind = KINDS[trace.readUInt32LE(start)];
    const pathEnd = start + HEAD_BYTES + trace.readUInt32LE(start + 4);
    const end = pathEnd + Number(trace.readBigUInt64LE(start + 24));
    if (kind === undefined || end > trace.length) throw new Error(`${file} has no whole operation at byte ${start}`);
    operations.push({
      kind,
      start,
      end,
      path: trace.toString("utf8", start + HEAD_BYTES, pathEnd),
      inode: trace.readBigUInt64LE(start + 8),
      at: Number(trace.readBigUInt64LE(start + 16)),
      bytes: trace.subarray(pathEnd, end),
    });
    start = end;
  }
  return operations;
}
