import { randomBytes } from "node:crypto";
import { appendFileSync, existsSync, mkdtempSync, rmSync } from "node:fs";
import { open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { present } from "../../kernel/assert.ts";
import { EMPTY_BYTES, fromUtf8, utf8 } from "../../kernel/bytes.ts";
import { makeAead } from "../../runtime/env/real/aead.ts";
import { withCleanup } from "./signals.ts";

// Temporary directories and files, which are removed however the command ends.

/** After a signal, a store's thread may still create or delete files while the directory is removed. */
const REMOVAL_RETRIES = 5;
const BLOCK_CHARS = 2 ** 16;

/** Runs `work`, and then removes the directory, also if a signal ends the command. */
export function removingAfter<T>(directory: () => string | null, work: () => Promise<T>): Promise<T> {
  return withCleanup(work, async () => {
    const path = directory();
    for (let tries = 0; path !== null && existsSync(path) && tries < REMOVAL_RETRIES; tries++)
      rmSync(path, { recursive: true, force: true, maxRetries: REMOVAL_RETRIES });
  });
}

/** Calls `use` with an empty directory in `TMPDIR` that only this user can read. */
export function inTemporaryDirectory<T>(prefix: string, use: (directory: string) => Promise<T>): Promise<T> {
  let created: string | null = null;
  return removingAfter(
    () => created,
    async () => {
      // Created here, because the signal handlers are installed only now.
      created = mkdtempSync(join(tmpdir(), prefix));
      return use(created);
    },
  );
}

/** Buffers lines in a temporary file, because there can be millions. They are encrypted with a key that only this process has, so a killed
 *  process leaves nothing readable behind. */
export class EncryptedLines {
  readonly #path: string;
  readonly #key = randomBytes(32);
  readonly #aead = makeAead(() => randomBytes(12));
  /** The sizes of the encrypted blocks in the file. */
  readonly #sizes: number[] = [];
  /** The lines that come after those in the file. */
  #text = "";

  /** @param path a path at which no file exists yet */
  constructor(path: string) {
    this.#path = path;
  }

  get isEmpty(): boolean {
    return this.#sizes.length === 0 && this.#text === "";
  }

  add(line: string): void {
    this.#text += `${line}\n`;
    if (this.#text.length < BLOCK_CHARS) return;
    const encrypted = this.#aead.seal(this.#key, utf8(this.#text), EMPTY_BYTES);
    appendFileSync(this.#path, encrypted, { mode: 0o600 });
    this.#sizes.push(encrypted.length);
    this.#text = "";
  }

  /** Each block has complete lines. The file is closed between blocks, because the lines of hundreds of shards are read concurrently. */
  async *blocks(): AsyncGenerator<Uint8Array> {
    let position = 0;
    for (const size of this.#sizes) {
      const file = await open(this.#path);
      const { buffer } = await file.read(Buffer.alloc(size), 0, size, position).finally(() => file.close());
      position += size;
      yield present(this.#aead.open(this.#key, buffer, EMPTY_BYTES), "nobody else writes to the temporary file");
    }
    if (this.#text !== "") yield utf8(this.#text);
  }

  async *lines(): AsyncGenerator<string> {
    for await (const block of this.blocks()) yield* fromUtf8(block).split("\n").slice(0, -1);
  }
}
