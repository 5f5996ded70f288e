import { z } from "zod";
import { Moved } from "../../cluster/placement/rpc/shard-rpc.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import type { Context } from "../context.ts";
import { type LocalShard, livesHere } from "../local-shard.ts";
import type { ShardOp } from "../router/shard-op.ts";
import { asIs, jsonCodec } from "../router/wire.ts";
import {
  chunksOfFiles,
  hashOfPart,
  type Part,
  type PartialPart,
  partialSchema,
  partSchema,
  Staging,
  type Upload,
} from "./staging.ts";

// The upload operations that a holder runs for the node that serves the client. Each operation may be retried at another holder.

const uploadSchema = z.object({ bucket: z.string(), key: z.string(), upload: z.string() });
const NOTHING = asIs(z.null());

function stagingAt(local: LocalShard, context: Context, upload: Upload): Staging {
  context.caller.mustRecord("write", upload.bucket, upload.key);
  if (!livesHere(local, upload.bucket)) throw new Moved();
  return new Staging(local, context, upload);
}

/** Returns the key to encrypt the part with, if there is one. */
export const ADMIT_PART: ShardOp<Upload & { readonly part: number; readonly size: number }, string | null> = {
  name: "upload-admit",
  isRead: false,
  codec: jsonCodec(asIs(uploadSchema.extend({ part: z.int(), size: z.int() })), asIs(z.string().nullable())),
  run: async (local, context, input) => (await stagingAt(local, context, input).admit(input.part, input.size)) ?? null,
};

export const ADD_PART: ShardOp<Upload & { readonly added: Part }, null> = {
  name: "upload-add",
  isRead: false,
  codec: jsonCodec(asIs(uploadSchema.extend({ added: partSchema })), NOTHING),
  async run(local, context, input) {
    await stagingAt(local, context, input).add(input.added);
    return null;
  },
};

export const ADD_PARTIAL: ShardOp<Upload & { readonly added: PartialPart }, null> = {
  name: "upload-add-partial",
  isRead: false,
  codec: jsonCodec(asIs(uploadSchema.extend({ added: partialSchema })), NOTHING),
  async run(local, context, input) {
    await stagingAt(local, context, input).add(input.added);
    return null;
  },
};

export const GET_PARTIAL: ShardOp<Upload, PartialPart | null> = {
  name: "upload-partial",
  isRead: false,
  codec: jsonCodec(asIs<Upload>(uploadSchema), asIs(partialSchema.nullable())),
  run: async (local, context, input) => stagingAt(local, context, input).usablePartial(),
};

const detailsSchema = z.object({ part: z.int(), size: z.int(), hash: z.string() });
export type PartDetails = z.infer<typeof detailsSchema>;

export const DESCRIBE_PARTS: ShardOp<Upload, PartDetails[]> = {
  name: "upload-part-details",
  // It needs the right to write, and must go to the holder that receives the writes.
  isRead: false,
  codec: jsonCodec(asIs<Upload>(uploadSchema), asIs(z.array(detailsSchema))),
  async run(local, context, input) {
    const staging = stagingAt(local, context, input);
    const row = await staging.read();
    const usable = await chunksOfFiles(local).chunkStore.pinning((pins) => staging.usableParts(row, pins));
    return [...usable.values()].map((stored) => ({
      part: stored.part,
      size: stored.body.size,
      hash: hashOfPart(stored),
    }));
  },
};

export const END_UPLOAD: ShardOp<Upload, null> = {
  name: "upload-end",
  isRead: false,
  codec: jsonCodec(asIs<Upload>(uploadSchema), NOTHING),
  async run(local, context, input) {
    const staging = stagingAt(local, context, input);
    await mustBeReadable(local);
    await staging.end(await staging.read());
    return null;
  },
};
