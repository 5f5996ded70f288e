import {
  closeSync,
  fstatSync,
  ftruncateSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  statSync,
  writeSync,
} from "node:fs";
import { basename, dirname, join } from "node:path";
import type { Rng } from "../../src/kernel/rng.ts";
import type { Operation } from "./disk-trace.ts";

// A simulated disk that replays a trace and loses power, to build the directories that a node may find afterwards (Pillai et al.,
// All File Systems Are Not Created Equal, 2014). It keeps only what POSIX promises. A sync keeps what was written to its file before
// it began, a write with O_DSYNC keeps its own bytes, and a name is kept by a sync of its directory. Sectors and renames are atomic.

const SECTOR_BYTES = 512;

/** What becomes of the changes of one file or directory that were not synced. With `cut`, those up to some sector stay. With
 *  `reordered`, each change stays or not, and with `torn` each sector. */
const FATES = ["lost", "lost", "kept", "cut", "reordered", "torn"] as const;
export type Fate = (typeof FATES)[number];

interface Change {
  readonly operation: Operation;
  /** The moment from which no loss of power undoes it. */
  durableAt: number;
}

interface NameChange extends Change {
  readonly removed?: string;
  readonly added?: readonly [string, Inode];
}

class File {
  readonly changes: Change[] = [];
  /** The bytes after the first `#folded` changes, followed by zeros. */
  #bytes: Buffer;
  #size: number;
  #folded = 0;

  constructor(bytes: Buffer = Buffer.alloc(0)) {
    this.#bytes = bytes;
    this.#size = bytes.length;
  }

  /** Returns the bytes that are certain at a moment, and the changes after them. Moments must not decrease. */
  at(moment: number): { readonly bytes: Buffer; readonly later: readonly Change[] } {
    for (let next = this.changes[this.#folded]; next && next.durableAt <= moment; next = this.changes[++this.#folded])
      this.#fold(next.operation);
    const later = this.changes.slice(this.#folded).filter(({ operation }) => operation.end <= moment);
    return { bytes: this.#bytes.subarray(0, this.#size), later };
  }

  #fold({ kind, at, bytes }: Operation): void {
    const end = at + bytes.length;
    if (end > this.#bytes.length) this.#bytes = Buffer.concat([this.#bytes], 2 * end);
    if (kind === "truncate" && at < this.#size) this.#bytes.fill(0, at, this.#size);
    this.#bytes.set(bytes, at);
    this.#size = kind === "truncate" ? at : Math.max(this.#size, end);
  }
}

class Directory {
  readonly changes: NameChange[] = [];
  readonly atStart = new Map<string, Inode>();
  /** The names that the process saw after the last operation that was replayed. */
  readonly visible = new Map<string, Inode>();
}

type Inode = File | Directory;

export class SimulatedDisk {
  readonly #inodes = new Map<bigint, Inode>();
  readonly #unsynced = new Map<Inode, Change[]>();
  readonly #root: Directory;
  #lastMoment = 0;

  /** All that the directory contains now is on the disk. The trace of what happens next names its files by their inodes. */
  constructor(dir: string) {
    this.#root = this.#read(dir);
  }

  #read(dir: string): Directory {
    const directory = new Directory();
    this.#inodes.set(statSync(dir, { bigint: true }).ino, directory);
    for (const name of readdirSync(dir)) {
      const path = join(dir, name);
      const found = statSync(path, { bigint: true });
      const inode = found.isDirectory() ? this.#read(path) : new File(readFileSync(path));
      this.#inodes.set(found.ino, inode);
      directory.atStart.set(name, inode);
      directory.visible.set(name, inode);
    }
    return directory;
  }

  replay(operations: readonly Operation[]): void {
    for (const operation of operations) {
      const { kind, path, inode, bytes } = operation;
      if (kind === "create" || kind === "mkdir") {
        this.#inodes.set(inode, kind === "create" ? new File() : new Directory());
        this.#changeName(path, { operation, added: [basename(path), this.#inodeOf(operation)] });
      } else if (kind === "remove") this.#changeName(path, { operation, removed: basename(path) });
      else if (kind === "rename") this.#rename(operation, bytes.toString());
      else if (kind === "sync" || kind === "sync-write") this.#sync(operation);
      else this.#note(this.#inodeOf(operation), { operation, durableAt: Infinity });
    }
  }

  #inodeOf({ inode, kind, path }: Operation): Inode {
    const found = this.#inodes.get(inode);
    if (!found) throw new Error(`the trace has a ${kind} of ${path}, but not its creation`);
    return found;
  }

  #parentOf(path: string): Directory {
    let directory = this.#root;
    for (const name of dirname(path).split("/").filter(Boolean)) {
      const next = directory.visible.get(name);
      if (!(next instanceof Directory)) throw new Error(`the trace has ${path}, but not its directory`);
      directory = next;
    }
    return directory;
  }

  #note(inode: Inode, change: Change): void {
    inode.changes.push(change);
    const unsynced = this.#unsynced.get(inode) ?? [];
    unsynced.push(change);
    this.#unsynced.set(inode, unsynced);
  }

  #changeName(path: string, change: Omit<NameChange, "durableAt">): void {
    const directory = this.#parentOf(path);
    applyTo(directory.visible, change);
    this.#note(directory, { ...change, durableAt: Infinity });
  }

  #rename(operation: Operation, to: string): void {
    const removed = basename(operation.path);
    const inode = this.#parentOf(operation.path).visible.get(removed);
    if (!inode) throw new Error(`the trace has a rename of ${operation.path}, but not its creation`);
    if (dirname(to) !== dirname(operation.path)) throw new Error(`this disk can't rename to another directory: ${to}`);
    this.#changeName(to, { operation, removed, added: [basename(to), inode] });
  }

  #sync(sync: Operation): void {
    const inode = this.#inodeOf(sync);
    const left: Change[] = [];
    for (const change of this.#unsynced.get(inode) ?? []) {
      const { kind, start } = change.operation;
      // A write with O_DSYNC also syncs the file's size, without which it could not be read.
      const isCovered = sync.kind === "sync" || kind !== "write" ? start < sync.at : start === sync.at;
      if (isCovered) change.durableAt = sync.end;
      else left.push(change);
    }
    this.#unsynced.set(inode, left);
  }

  /** Makes `dir` as a loss of power at this moment may leave it. Moments must not decrease from call to call.
   *  @param fate of all unsynced changes; by default it is drawn for each file and directory
   *  @returns a line for each file or directory that had unsynced changes */
  losePower(moment: number, dir: string, rng: Rng, fate?: Fate): string[] {
    if (moment < this.#lastMoment) throw new Error(`the disk is past the moment ${moment}`);
    this.#lastMoment = moment;
    const lines: string[] = [];
    const build = (inode: Inode, path: string): void => {
      const drawn = fate ?? FATES[rng.below(FATES.length)] ?? "lost";
      const loss = { moment, rng, fate: drawn };
      const unsynced = inode.changes.filter(
        ({ operation, durableAt }) => operation.end <= moment && moment < durableAt,
      );
      if (unsynced.length > 0) lines.push(`${path || "/"}: ${unsynced.length} unsynced changes, ${drawn}`);
      const survives = survival(loss, unsynced);
      if (inode instanceof File) {
        writeFile(dir + path, inode.at(moment), loss, survives);
        return;
      }
      mkdirSync(dir + path, { mode: 0o700 });
      const names = new Map(inode.atStart);
      for (const change of inode.changes)
        if (change.operation.end <= moment && survives(change) !== "none") applyTo(names, change);
      for (const [name, child] of names) build(child, `${path}/${name}`);
    };
    build(this.#root, "");
    return lines;
  }
}

interface Loss {
  readonly moment: number;
  readonly rng: Rng;
  readonly fate: Fate;
}

/** How much of a change reaches the disk. */
type Survives = (change: Change) => "all" | "none" | "first sectors" | "some sectors";

function survival({ moment, rng, fate }: Loss, unsynced: readonly Change[]): Survives {
  const cutAt = unsynced[rng.below(unsynced.length)]?.operation.end ?? 0;
  // Few missing changes are harder to notice than many.
  const share = rng.below(2) === 0 ? 0.5 : 0.9;
  return ({ operation, durableAt }) => {
    if (durableAt <= moment || fate === "kept") return "all";
    if (fate === "lost") return "none";
    if (fate === "cut") return operation.end === cutAt ? "first sectors" : operation.end < cutAt ? "all" : "none";
    if (fate === "torn" && operation.kind === "write") return "some sectors";
    return rng.unit() < share ? "all" : "none";
  };
}

function writeFile(path: string, { bytes, later }: ReturnType<File["at"]>, { rng }: Loss, survives: Survives): void {
  const file = openSync(path, "wx", 0o600);
  writeSync(file, bytes);
  for (const change of later) {
    const { kind, at, bytes: written } = change.operation;
    const part = survives(change);
    if (part === "none") continue;
    const end = at + written.length;
    // A file may have its new size although the bytes never arrived.
    const grows = kind === "allocate" || (part !== "all" && rng.below(2) === 0);
    if (kind === "truncate" || (grows && fstatSync(file).size < end)) ftruncateSync(file, end);
    if (kind !== "write") continue;
    for (const [from, to] of rangesOf(at, end, part, rng)) writeSync(file, written, from - at, to - from, from);
  }
  closeSync(file);
}

/** The ranges of a write that reach the disk. They are cut where sectors of the file end. */
function rangesOf(at: number, end: number, part: ReturnType<Survives>, rng: Rng): (readonly [number, number])[] {
  if (part === "all") return [[at, end]];
  const sectors: (readonly [number, number])[] = [];
  for (let from = at - (at % SECTOR_BYTES); from < end; from += SECTOR_BYTES)
    sectors.push([Math.max(from, at), Math.min(from + SECTOR_BYTES, end)]);
  if (part === "first sectors") return sectors.slice(0, rng.below(sectors.length + 1));
  return sectors.filter(() => rng.below(4) > 0);
}

function applyTo(names: Map<string, Inode>, { removed, added }: Pick<NameChange, "removed" | "added">): void {
  if (removed !== undefined) names.delete(removed);
  if (added) names.set(...added);
}
