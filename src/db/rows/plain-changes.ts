import { z } from "zod";
import { dotKey, parseDotKey } from "../../../crdt/index.ts";
import { fromBase64Url, toBase64Url } from "../../kernel/bytes.ts";
import type { RowKey } from "../../storage/store.ts";
import type { SeenDots } from "./rows.ts";

// Gateway writes as plain data, and their encoding for sending to a holder.

export type PlainOp =
  | { readonly path: readonly string[]; readonly removeAll: true }
  | {
      readonly path: readonly string[];
      readonly slot:
        | { readonly op: "enable" }
        | { readonly op: "assign"; readonly contentType: string; readonly bytes: Uint8Array };
    };

/** One write. Without `seen` it replaces the holder's current values. */
export interface PlainChange extends RowKey {
  readonly ops: readonly PlainOp[];
  readonly seen?: SeenDots;
  readonly reason?: string;
  /** Null: the record never expires, whatever its bucket says. */
  readonly life?: { readonly ttlMs: number } | null;
}

const path = z.array(z.string());
const slotSchema = z.union([
  z.object({ op: z.literal("enable") }),
  z.object({
    op: z.literal("assign"),
    contentType: z.string(),
    bytes: z.string().transform((text) => fromBase64Url(text)),
  }),
]);

export const plainChangeSchema: z.ZodType<PlainChange> = z.object({
  bucket: z.string(),
  key: z.string(),
  ops: z.array(z.union([z.object({ path, removeAll: z.literal(true) }), z.object({ path, slot: slotSchema })])),
  seen: z.object({ dots: z.array(z.string().transform((text) => parseDotKey(text))) }).exactOptional(),
  reason: z.string().exactOptional(),
  life: z
    .object({ ttlMs: z.int().min(1) })
    .nullable()
    .exactOptional(),
});

export function jsonOfChange({ bucket, key, ops, seen, reason, life }: PlainChange): unknown {
  const jsonOfOp = (op: PlainOp): unknown =>
    "slot" in op && op.slot.op === "assign" ? { ...op, slot: { ...op.slot, bytes: toBase64Url(op.slot.bytes) } } : op;
  return { bucket, key, ops: ops.map(jsonOfOp), seen: seen && { dots: seen.dots.map(dotKey) }, reason, life };
}
