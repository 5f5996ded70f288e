import { compareText } from "../kernel/bytes.ts";
import type { CommandOf } from "./commands.ts";
import { isEncrypted, whyTooMany } from "./default-key.ts";
import { dropOf } from "./drops.ts";
import { refuse } from "./refusals.ts";
import type { ControlState } from "./state.ts";

// The changes of the default key. An encrypted bucket never becomes plain or gets another key, because its values couldn't be read then.

/** Turns encryption by default on. A later command only wraps the key anew. */
export function setDefaultKey(state: ControlState, command: CommandOf<"set-default-key">): ControlState {
  const { fingerprint, wrapped, existing } = command;
  const old = state.defaultKey;
  if (old && old.fingerprint !== fingerprint) refuse("wrong-key", "new buckets have another key already: ask again");
  if (old) return { ...state, defaultKey: { ...old, wrapped } };
  const tooMany = whyTooMany(existing);
  if (tooMany !== null) refuse("table-full", tooMany);
  const staying = existing.filter((bucket) => !dropOf(state, bucket));
  const exempt = [...new Set([...staying, ...state.bucketKeys.keys(), ...bucketsOfTables(state)])].sort(compareText);
  return { ...state, defaultKey: { fingerprint, wrapped, exempt, revision: 1 } };
}

/** A later bucket with the name of a dropped one is a new bucket. The name loses its exemption when the drop begins, so that all members
 *  know of that before any of them takes a write again. A table outlasts the drop, and needs a plain bucket. */
export function withoutExemption(state: ControlState, bucket: string): ControlState {
  const old = state.defaultKey;
  if (!old || isEncrypted(state, bucket) || bucketsOfTables(state).includes(bucket)) return state;
  const exempt = old.exempt.filter((one) => one !== bucket);
  return { ...state, defaultKey: { ...old, exempt, revision: old.revision + 1 } };
}

function bucketsOfTables({ tables }: ControlState): string[] {
  return [...tables.values()].map(({ declaration }) => declaration.bucket);
}
