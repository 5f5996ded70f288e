import { fail } from "../arguments.ts";
import type { Words } from "../command-reader.ts";
import { HASH_COMMANDS } from "./hashes.ts";
import { GENERIC_COMMANDS } from "./keys.ts";
import { SET_COMMANDS } from "./sets.ts";
import type { KeyCommand, Step } from "./step.ts";
import { STRING_COMMANDS } from "./strings.ts";

/** All commands on one key, by their names in lower case. */
export const KEY_COMMANDS: ReadonlyMap<string, KeyCommand> = new Map(
  Object.entries({ ...STRING_COMMANDS, ...GENERIC_COMMANDS, ...HASH_COMMANDS, ...SET_COMMANDS }),
);

/** Throws ReplyError. */
export function stepOf({ name, args }: { readonly name: string; readonly args: Words }): Step {
  return (KEY_COMMANDS.get(name) ?? fail(`the node that has this key doesn't know ${name}`)).parse(args, name);
}
