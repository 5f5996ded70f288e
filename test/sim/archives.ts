import { gunzipSync, gzipSync } from "node:zlib";
import type { Archives, Target } from "../../src/runtime/env/backup-target.ts";

interface MemoryFile {
  readonly bytes: Uint8Array;
  readonly changedMs: number;
}

/** Places for backups by their names, each with its files. They outlive all processes. */
export type Places = Map<string, Map<string, MemoryFile>>;

/** Places for backups in memory.
 *  @param turn what each call waits for */
export function memoryArchives(
  places: Places,
  nowMs: () => number,
  turn: () => Promise<void> = () => Promise.resolve(),
): Archives {
  return {
    open(place) {
      const files = places.get(place) ?? new Map<string, MemoryFile>();
      places.set(place, files);
      return targetOf(files, nowMs, turn);
    },
    async compress(bytes) {
      await turn();
      return new Uint8Array(gzipSync(bytes, { level: 1 }));
    },
    async expand(bytes, bytesMax) {
      await turn();
      return new Uint8Array(gunzipSync(bytes, { maxOutputLength: bytesMax }));
    },
  };
}

function targetOf(files: Map<string, MemoryFile>, nowMs: () => number, turn: () => Promise<void>): Target {
  return {
    async put(name, bytes) {
      await turn();
      files.set(name, { bytes: bytes.slice(), changedMs: nowMs() });
    },
    async get(name) {
      await turn();
      return files.get(name)?.bytes.slice() ?? null;
    },
    async *list(folder) {
      await turn();
      for (const [name, { bytes, changedMs }] of [...files])
        if (folder === "" || name.startsWith(`${folder}/`)) yield { name, sizeBytes: bytes.length, changedMs };
    },
    async remove(name) {
      await turn();
      files.delete(name);
    },
  };
}
