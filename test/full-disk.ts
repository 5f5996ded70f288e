import { closeSync, openSync, writeSync } from "node:fs";

/** Takes all the room there is, to the last byte. */
export function fillDisk(path: string): void {
  const file = openSync(path, "w");
  try {
    for (let bytes = 2 ** 20; bytes >= 1;)
      try {
        if (writeSync(file, Buffer.alloc(bytes)) < bytes) bytes = Math.floor(bytes / 2);
      } catch (error) {
        if (!(error instanceof Error && "code" in error && error.code === "ENOSPC")) throw error;
        bytes = Math.floor(bytes / 2);
      }
  } finally {
    closeSync(file);
  }
}
