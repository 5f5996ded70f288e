import { closeSync, fstatSync, ftruncateSync, openSync, readdirSync, readFileSync, readSync, writeSync } from "node:fs";
import { join } from "node:path";
import type { Rng } from "../../src/kernel/rng.ts";

const PAGE_BYTES = 4_096;
const WAL_HEADER_BYTES = 32;
const FRAME_BYTES = 24 + PAGE_BYTES;
/** A frame of the commit log begins with its segment's secret, the length of its entries and their checksum. */
const SECRET_BYTES = 6;
const COMMIT_HEAD_BYTES = SECRET_BYTES + 4 + 4;

function withFile<T>(path: string, use: (file: number) => T): T {
  const file = openSync(path, "r+");
  try {
    return use(file);
  } finally {
    closeSync(file);
  }
}

function bytesAt(file: number, position: number, length: number): Buffer {
  const bytes = Buffer.alloc(length);
  return bytes.subarray(0, readSync(file, bytes, 0, length, position));
}

/** Where the frames of the present run of the log end: what lies behind them is left over from earlier ones. */
function walEnd(file: number): number {
  const salts = bytesAt(file, 16, 8);
  let end = WAL_HEADER_BYTES;
  while (end + FRAME_BYTES <= fstatSync(file).size && bytesAt(file, end + 8, 8).equals(salts)) end += FRAME_BYTES;
  return end;
}

export function hasWalFrames(path: string): boolean {
  return withFile(path, walEnd) > WAL_HEADER_BYTES;
}

/** Tears the last frame or two of SQLite's write-ahead log as a disk might that lied about what it had written. */
export function tearWal(path: string, rng: Rng): string {
  return withFile(path, (file) => {
    const end = walEnd(file);
    const from = Math.max(WAL_HEADER_BYTES, end - 2 * FRAME_BYTES);
    return tearEnd(file, { from, end }, rng, (at) => ftruncateSync(file, at));
  });
}

/** Tears the last frame or two of a node's commit log in the same way. A segment's first frame stays whole: the node has removed
 *  older segments in trust of it, and would refuse to start. If it is the only one, the tear comes after it. A segment is
 *  preallocated, so bytes that were never written are zeros. A shorter file would be damage. */
export function tearCommitLog(dataDir: string, rng: Rng): string {
  const { path, bounds } = newestSegment(dataDir, 1);
  const from = bounds[Math.max(1, bounds.length - 3)] ?? 0;
  const end = Math.max(bounds.at(-1) ?? 0, from + COMMIT_HEAD_BYTES);
  return withFile(path, (file) =>
    tearEnd(file, { from, end }, rng, (at) => writeSync(file, Buffer.alloc(end - at), 0, end - at, at)),
  );
}

/** Changes a byte in a frame of a node's commit log that other frames follow. */
export function damageCommitLog(dataDir: string, rng: Rng): string {
  const { path, bounds } = newestSegment(dataDir, 2);
  const at = rng.below(bounds.at(-2) ?? 0);
  withFile(path, (file) => writeSync(file, Buffer.of(bytesAt(file, at, 1).readUInt8() ^ 0xff), 0, 1, at));
  return `byte ${at} of ${bounds.at(-1)} changed`;
}

/** The newest segment with at least so many frames. `bounds` has the start of each frame, and the end of the last. */
function newestSegment(dataDir: string, framesMin: number): { path: string; bounds: number[] } {
  const folder = join(dataDir, "commits");
  const names = readdirSync(folder).filter((name) => name.endsWith(".seg"));
  for (const name of names.sort().reverse()) {
    const bytes = readFileSync(join(folder, name));
    const secret = Number.parseInt(name.split("-")[1] ?? "", 16);
    const bounds = [0];
    for (let at = 0; at + COMMIT_HEAD_BYTES <= bytes.length && bytes.readUIntLE(at, SECRET_BYTES) === secret;) {
      at += COMMIT_HEAD_BYTES + bytes.readUInt32LE(at + SECRET_BYTES);
      bounds.push(at);
    }
    if (bounds.length > framesMin) return { path: join(folder, name), bounds };
  }
  throw new Error(`no segment in ${folder} has ${framesMin} frames`);
}

/** Spoils a file from some byte at or after `from` up to `end`.
 *  @param loseFrom leaves the file as if nothing had been written from this byte on */
function tearEnd(
  file: number,
  { from, end }: { from: number; end: number },
  rng: Rng,
  loseFrom: (at: number) => void,
): string {
  const back = 1 + rng.below(end - from);
  switch (rng.below(3)) {
    case 0:
      loseFrom(end - back);
      return `${end - back} of ${end} bytes left`;
    case 1: {
      const zeros = Buffer.alloc(Math.min(2_048, end - from));
      writeSync(file, zeros, 0, zeros.length, end - zeros.length);
      return `the last ${zeros.length} bytes of ${end} zeroed`;
    }
    default:
      writeSync(file, noise(back, rng), 0, back, end - back);
      return `the last ${back} bytes of ${end} are noise`;
  }
}

/** Damages a page of a database: a few bytes, its second half, or all of it. The first one tells what the file is. */
export function tearPage(path: string, rng: Rng): string {
  return withFile(path, (file) => {
    const pages = Math.floor(fstatSync(file).size / PAGE_BYTES);
    const page = rng.below(pages);
    const start = page * PAGE_BYTES;
    const kind = rng.below(3);
    if (kind === 0) for (let n = 0; n < 8; n++) writeSync(file, noise(1, rng), 0, 1, start + rng.below(PAGE_BYTES));
    else if (kind === 1) writeSync(file, Buffer.alloc(PAGE_BYTES / 2), 0, PAGE_BYTES / 2, start + PAGE_BYTES / 2);
    else writeSync(file, noise(PAGE_BYTES, rng), 0, PAGE_BYTES, start);
    return `page ${page + 1} of ${pages}: ${["eight bytes", "second half zeroed", "noise"][kind]}`;
  });
}

function noise(length: number, rng: Rng): Buffer {
  return Buffer.from(Uint8Array.from({ length }, () => rng.below(256)));
}
