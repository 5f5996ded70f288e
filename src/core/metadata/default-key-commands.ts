import { compareText } from "../../kernel/bytes.ts";
import type { CommandOf } from "./commands.ts";
import { isEncrypted, whyTooMany } from "./default-key.ts";
import { dropOf } from "./drops.ts";
import { refuse } from "./refusals.ts";
import type { ControlState } from "./state.ts";

// Commands that change the default key. An encrypted bucket never becomes plain or gets another key: its values would be unreadable.

/** Turns on encryption by default. A later command only rewraps the key. */
export function setDefaultKey(state: ControlState, command: CommandOf<"set-default-key">): ControlState {
  const { fingerprint, wrapped, existing } = command;
  const old = state.defaultKey;
  if (old && old.fingerprint !== fingerprint)
    refuse("wrong-key", "new buckets already have another default key: try again");
  if (old) return { ...state, defaultKey: { ...old, wrapped } };
  const tooMany = whyTooMany(existing);
  if (tooMany !== null) refuse("table-full", tooMany);
  const staying = existing.filter((bucket) => !dropOf(state, bucket));
  const exempt = [...new Set([...staying, ...state.bucketKeys.keys(), ...bucketsOfTables(state)])].sort(compareText);
  return { ...state, defaultKey: { fingerprint, wrapped, exempt, revision: 1 } };
}

/** A bucket that reuses a dropped bucket's name is a new bucket. The name loses its exemption when the drop begins, so that all members
 *  know this before any of them accepts a write again. A table outlasts the drop, and needs a plain bucket. */
export function withoutExemption(state: ControlState, bucket: string): ControlState {
  const old = state.defaultKey;
  if (!old || isEncrypted(state, bucket) || bucketsOfTables(state).includes(bucket)) return state;
  const exempt = old.exempt.filter((name) => name !== bucket);
  return { ...state, defaultKey: { ...old, exempt, revision: old.revision + 1 } };
}

function bucketsOfTables({ tables }: ControlState): string[] {
  return [...tables.values()].map(({ declaration }) => declaration.bucket);
}
