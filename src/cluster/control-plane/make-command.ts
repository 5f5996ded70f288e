import { InputError } from "../../core/kernel/assert.ts";
import { toHex } from "../../core/kernel/bytes.ts";
import { type Command, commandSchema, levelNeeded } from "../../core/metadata/commands.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { CommandRequest } from "./api.ts";

// Wraps a proposal in a command with an id, so that retries are applied only once.

/** Makes a command from a wish. Call it once and use the command for all tries, so that they share one id. Throws InputError if
 *  the command would be invalid.
 *  @param basis version of the state that the proposer has */
export function commandOf(wish: CommandRequest, basis: number, { clock, rng }: Pick<Env, "clock" | "rng">): Command {
  const id = toHex(Uint8Array.from({ length: 12 }, () => rng.below(256)));
  const envelope = { id, basis, level: levelNeeded(wish), atMs: Math.max(0, Math.floor(clock.wallMs())) };
  const parsed = commandSchema.safeParse({ ...envelope, ...wish });
  if (parsed.success) return parsed.data;
  const issue = parsed.error.issues[0];
  throw new InputError("bad-command", `${issue?.path.join(".") ?? ""}: ${issue?.message ?? "malformed"}`);
}
