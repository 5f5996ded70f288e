import type { Row } from "../../../crdt/index.ts";
import { onceOf, valuesOf } from "../../../crdt/index.ts";
import { project } from "../../../src/core/conflicts/projection.ts";
import { toHex } from "../../../src/kernel/bytes.ts";
import { EVERY } from "../../core/conflicts/rows.ts";
import type { KeyId, Violations } from "./history.ts";

/** Nodes with equal data show equal values, whatever policy somebody sets.
 *  @param rows of one key, a node each */
export function checkPolicies(id: KeyId, rows: readonly Row[], violations: Violations): void {
  for (const policy of EVERY) {
    const shown = new Set(rows.map((row) => JSON.stringify(project(valuesOf(onceOf(row)), policy), plain)));
    if (shown.size > 1) violations.add("policies show the same", `${id} by ${policy.name}: ${[...shown].join(" or ")}`);
  }
}

function plain(name: string, value: unknown): unknown {
  // In any order. What a document's edits make is another checker's.
  if (name === "stamp" || name === "cells") return undefined;
  if (typeof value === "bigint") return String(value);
  if (value instanceof Map) return [...value];
  return value instanceof Uint8Array ? toHex(value) : value;
}
