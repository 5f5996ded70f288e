import { toHex } from "../../../kernel/bytes.ts";
import type { Config } from "../../../runtime/config/types.ts";
import { hashOf } from "../../../runtime/env/cryptography.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { fail } from "../arguments.ts";

// The text of a script: its digest, its size and its first line.

/** A script is compiled for each run, and sent to the holder with each command. */
export const SOURCE_BYTES_MAX: number = 256 * 2 ** 10;

/** Only `no-writes` has an effect. The others are about states that a node is never in, or can't lift a quota. */
const FLAGS = ["no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"];

export interface Source {
  /** Without a shebang, but with the same line numbers. */
  readonly code: string;
  /** Null if there is no shebang. */
  readonly flags: readonly string[] | null;
}

export function sha1Of({ cryptography }: Pick<Env, "cryptography">, binary: string): string {
  return toHex(hashOf(cryptography, "sha1", Buffer.from(binary, "latin1")));
}

export function mustAllowScripts({ settings }: Pick<Config, "settings">): void {
  if (!settings["redis.scripts"]) fail("scripts are turned off at this node (redis.scripts)");
}

/** Throws ReplyError. */
export function sourceOf(text: string): Source {
  if (text.length > SOURCE_BYTES_MAX) fail(`a script has at most ${SOURCE_BYTES_MAX} bytes`);
  if (!text.startsWith("#!")) return { code: text, flags: null };
  const end = text.indexOf("\n");
  if (end < 0) fail("Invalid script shebang");
  const [engine = "", ...options] = text.slice(2, end).trimEnd().split(/\s+/);
  if (engine.toLowerCase() !== "lua") fail(`Could not find scripting engine '${engine.slice(0, 128)}'`);
  const flags = options.flatMap((option) =>
    option.startsWith("flags=")
      ? option.slice(6).split(",")
      : fail(`Unknown lua shebang option: ${option.slice(0, 128)}`),
  );
  const unknown = flags.find((flag) => flag !== "" && !FLAGS.includes(flag));
  if (unknown !== undefined) fail(`Unexpected flag in script shebang: ${unknown.slice(0, 128)}`);
  return { code: text.slice(end), flags };
}
