import { z } from "zod";
import { MAX_DEPTH } from "../../../../crdt/index.ts";
import { DEVICE } from "../device-marks.ts";
import { BATCHES_MAX, RANGES_MAX } from "./marks.ts";
import { type EditsOfDevice, NAMES_MAX, type NamedEdit } from "./types.ts";

// The schemas of the members `edit` and `edits`, for requests of clients and between nodes. types.ts explains each field.

const whole = z.int().min(0);
const pair = z.tuple([whole, whole]);
const path = z.array(z.string()).max(MAX_DEPTH);
const name = z.string();
const names = z.array(name).max(NAMES_MAX);

export const editSchema: z.ZodType<NamedEdit> = z.strictObject({
  id: whole,
  n: z.int().min(1),
  names: z.array(names).optional(),
  own: z.array(pair).max(NAMES_MAX).optional(),
  namesMissing: z.boolean().optional(),
  shown: names.optional(),
  incarnations: z.array(whole).max(NAMES_MAX).optional(),
  unseen: z
    .array(z.strictObject({ path, elements: z.array(z.unknown()).optional() }))
    .max(NAMES_MAX)
    .optional(),
  beforeLoss: z.boolean().optional(),
  counts: z
    .array(z.tuple([path, name]))
    .max(NAMES_MAX)
    .optional(),
} satisfies Record<keyof NamedEdit, z.ZodType>);

const knownMark = z.strictObject({
  upTo: whole,
  has: z.array(pair).max(2 * RANGES_MAX),
  heard: z.array(whole).max(4 * BATCHES_MAX),
});

export const editsSchema: z.ZodType<EditsOfDevice> = z.strictObject({
  device: z.string().regex(DEVICE, { error: "must be 1 to 64 of A-Z a-z 0-9 _ -" }),
  marks: z.record(z.string().regex(/^\d{1,5}$/), knownMark),
  inDoubt: whole.optional(),
  retryAgeMs: whole.optional(),
} satisfies Record<keyof EditsOfDevice, z.ZodType>);
