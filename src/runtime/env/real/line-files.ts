import { constants } from "node:fs";
import { mkdir, open, readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { removeFile } from "../../../platform.ts";
import type { LineFiles } from "../env.ts";

// Append-only text files, for the audit log.

const OPEN_OR_CREATE = constants.O_RDWR | constants.O_CREAT;

export function realLineFiles(folder: string): LineFiles {
  return {
    list: () =>
      readdir(folder).catch((error: NodeJS.ErrnoException) => {
        if (error.code === "ENOENT") return [];
        throw error;
      }),
    read: (name) => readFile(join(folder, name), "utf8"),
    async write(name, at, bytes) {
      if (at === 0) await mkdir(folder, { recursive: true, mode: 0o700 });
      const file = await open(join(folder, name), OPEN_OR_CREATE, 0o600);
      try {
        // This also removes a partial write that failed on a full disk.
        await file.truncate(at);
        for (let done = 0; done < bytes.length;)
          done += (await file.write(bytes, done, bytes.length - done, at + done)).bytesWritten;
        await file.datasync();
      } finally {
        await file.close();
      }
    },
    remove: (name) => removeFile(join(folder, name)),
  };
}
