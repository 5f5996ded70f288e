import { exec } from "node:child_process";
import { constants } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { promisify } from "node:util";
import { parseAesKey } from "../../../kernel/aead.ts";
import { checkedEncodingOf, withoutBom } from "../../../kernel/text-encoding.ts";
import { HIDDEN_CHILD } from "../../../platform.ts";
import type { WrappingKeys } from "../env.ts";

// Loads the key-encryption keys of buckets, which are kept outside the data directory.

/** The source of wrapping keys: a file with a line `BUCKET KEY` for each key, or a command that prints the keys of the bucket
 *  `$STARLING_BUCKET`. The default key has `*` in the place of a bucket. */
export type KeySource = { readonly file: string } | { readonly command: string };

const FILE_BYTES_MAX = 2 ** 20;
const NEWLINE = 10;
const COMMAND_MS = 30_000;
/** A tombstone that replaces a key, so that a node with a restored old copy of the data doesn't wait for that key. */
const DESTROYED = "destroyed";

export function wrappingKeysFrom(source: KeySource): WrappingKeys {
  return "file" in source ? new KeyFile(source.file) : new KeyCommand(source.command);
}

/** Throws InputError if a text is not an AES key. */
function keysIn(texts: readonly string[]): readonly Uint8Array[] | "destroyed" {
  return texts.includes(DESTROYED) ? DESTROYED : texts.map(parseAesKey);
}

function isGone(keys: readonly Uint8Array[] | "destroyed"): boolean {
  return keys === DESTROYED || keys.length === 0;
}

class KeyFile implements WrappingKeys {
  readonly #path: string;

  constructor(path: string) {
    this.#path = path;
  }

  async find(bucket: string) {
    const file = await this.#open(constants.O_RDONLY);
    try {
      return keysIn((await keysOf(file, bucket)).map(({ text }) => text));
    } finally {
      await file.close();
    }
  }

  /** Overwrites the key in place: writing a new file would leave the old file's bytes on the disk, and may not be permitted. */
  async destroy(bucket: string): Promise<string | null> {
    try {
      if (isGone(await this.find(bucket))) return null;
      const file = await this.#open(constants.O_RDWR);
      try {
        for (const { text, at } of await keysOf(file, bucket))
          if (text !== DESTROYED) await file.write(DESTROYED.padEnd(text.length), at, "latin1");
        await file.sync();
      } finally {
        await file.close();
      }
      return null;
    } catch (error) {
      const why = error instanceof Error ? error.message : String(error);
      return `write "${bucket} ${DESTROYED}" in the place of its key into ${this.#path}: this node can't (${why})`;
    }
  }

  async #open(flags: number): Promise<FileHandle> {
    return open(this.#path, flags).catch((error: NodeJS.ErrnoException) => {
      throw new Error(`cannot open ${this.#path}: ${error.code ?? error.message}`);
    });
  }
}

async function keysOf(file: FileHandle, bucket: string): Promise<{ readonly text: string; readonly at: number }[]> {
  const { buffer, bytesRead } = await file.read(Buffer.alloc(FILE_BYTES_MAX + 1), 0, FILE_BYTES_MAX + 1, 0);
  if (bytesRead > FILE_BYTES_MAX) throw new Error(`the file of keys has more than ${FILE_BYTES_MAX} bytes`);
  const bytes = buffer.subarray(0, bytesRead);
  if (checkedEncodingOf(bytes) !== "utf-8") throw new Error("the file of keys is UTF-16: save it as UTF-8");
  // latin1 has one character per byte, so offsets in the text are offsets in the file. The byte order mark becomes empty lines.
  const lines = bytes
    .fill(NEWLINE, 0, bytesRead - withoutBom(bytes).length)
    .toString("latin1")
    .matchAll(/^([^\s#]\S*)([ \t]+)(\S+)/gm);
  return [...lines].flatMap(({ index, 1: name = "", 2: gap = "", 3: text = "" }) =>
    name === bucket ? [{ text, at: index + name.length + gap.length }] : [],
  );
}

class KeyCommand implements WrappingKeys {
  readonly #command: string;

  constructor(command: string) {
    this.#command = command;
  }

  async find(bucket: string) {
    const env = { ...process.env, STARLING_BUCKET: bucket };
    const options = { ...HIDDEN_CHILD, env, timeout: COMMAND_MS, maxBuffer: FILE_BYTES_MAX };
    const { stdout } = await promisify(exec)(this.#command, options).catch((error: Error) => {
      throw new Error(`security.key_command failed: ${error.message.split("\n")[0]}`);
    });
    return keysIn(stdout.split(/\s+/).filter((text) => text !== ""));
  }

  async destroy(bucket: string): Promise<string | null> {
    const isDone = await this.find(bucket).then(isGone, () => false);
    return isDone
      ? null
      : `destroy the key of ${bucket} where security.key_command takes it from, and have it print "${DESTROYED}"`;
  }
}
