import { writeSync } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { checksum } from "../checksum.ts";
import { isNoRoom } from "../disk-space.ts";
import { sizeOf } from "./files.ts";

// Detects a truncated WAL, by which a Raft member would forget what it has acknowledged.

const MARK_BYTES = 12;

/** Counts the writes of the Raft log in a small file beside the database. If the end of a WAL is damaged, SQLite reads it as if it had
 *  never been written, and acknowledged transactions are silently gone. This number shows that they are missing. A write doesn't sync it:
 *  the kernel still has it, or has written it back since. After a loss of power it may be too low, but never too high. */
export class RaftWriteCounter {
  readonly #file: FileHandle;
  /** The last number written; null if there is no sound one. */
  generation: number | null;

  static async open(path: string): Promise<RaftWriteCounter> {
    const file = (await sizeOf(path)) !== null ? await open(path, "r+") : await open(path, "w+", 0o600);
    const bytes = Buffer.alloc(MARK_BYTES);
    const { bytesRead } = await file.read(bytes, 0, MARK_BYTES, 0);
    const generation = bytes.readDoubleLE(0);
    const isSound = bytesRead === MARK_BYTES && bytes.readUInt32LE(8) === checksum(["mark", generation]);
    return new RaftWriteCounter(file, isSound ? generation : null);
  }

  private constructor(file: FileHandle, generation: number | null) {
    this.#file = file;
    this.generation = generation;
  }

  /** Writes synchronously. Twelve bytes go no further than the kernel's memory, and the way to another thread and back took longer than
   *  all else that a durable write does without the disk. Returns false if the file system has no room even to overwrite them: the number
   *  then stays too low. */
  write(generation: number): boolean {
    const bytes = Buffer.alloc(MARK_BYTES);
    bytes.writeDoubleLE(generation, 0);
    bytes.writeUInt32LE(checksum(["mark", generation]), 8);
    try {
      writeSync(this.#file.fd, bytes, 0, MARK_BYTES, 0);
    } catch (error) {
      if (!isNoRoom(error)) throw error;
      return false;
    }
    this.generation = generation;
    return true;
  }

  /** Makes the number survive even a loss of power. */
  sync(): Promise<void> {
    return this.#file.sync();
  }

  close(): Promise<void> {
    return this.#file.close();
  }
}
