import { type Dot, decodeElement, encodeElement, type Row } from "../../../../crdt/index.ts";
import { InputError } from "../../../kernel/assert.ts";
import { markKey } from "../../../kernel/device-mark-keys.ts";
import type { ClientWrite } from "../../../replica/api.ts";
import type { Context } from "../../context.ts";
import type { LocalShard } from "../../local-shard.ts";
import { elementFrom } from "../../values/values.ts";
import { MARK_TTL_MS } from "../device-marks.ts";

// The mark of an old device names only its last batch. It is a set, so names that two nodes write concurrently don't conflict.

/** The mark already has this name, so the batch has already been applied. */
export class HasCounted extends InputError {
  constructor() {
    super("has-counted", "this batch has counted before");
  }
}

/** The write of a mark. Its guard throws HasCounted if the batch was applied, and only the mark still remembers that. */
export function markRequest(
  local: LocalShard,
  context: Context,
  bucket: string,
  marks: string,
  name: string,
): ClientWrite {
  return {
    bucket,
    key: markKey(marks, local.shard.index),
    seen: "blind",
    author: context.caller.name,
    requestId: context.requestId,
    life: { ttlMs: MARK_TTL_MS },
    ops: [
      { path: [], slot: { op: "clear" } },
      { path: [], slot: { op: "add", elements: [encodeElement(elementFrom(name))] } },
    ],
    guard: (row) => {
      if (namesIn(row).includes(name)) throw new HasCounted();
    },
  };
}

export function namesIn(mark: Row): string[] {
  return [...new Set(batchesIn(mark).map(({ name }) => name))];
}

/** A batch that two nodes have accepted is listed twice. */
export function batchesIn({ cells }: Row): { readonly name: string; readonly dot: Dot }[] {
  return [...cells.values()].flatMap(({ content, dot }) =>
    content.kind === "element" ? [{ name: String(decodeElement(content.element)), dot }] : [],
  );
}
