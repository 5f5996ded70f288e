import { z } from "zod";
import { fromUtf8 } from "../../kernel/bytes.ts";
import { parseBody } from "../../runtime/transport/frames.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import { BLOB_NAME } from "../../storage/blobs/blob-store.ts";
import type { ShardOp } from "../router/shard-op.ts";
import { asIs, jsonCodec, type ReceivedReply } from "../router/wire.ts";
import { chunksAt } from "./local-bodies.ts";

// The chunk operations that a holder runs for the node that serves a client. The request's id names the lease. Each operation may be
// retried at another holder.

const nameSchema = z.string().regex(BLOB_NAME);
const NOTHING = asIs(z.null());

function bytesIn({ body }: ReceivedReply): Uint8Array {
  if (body instanceof Uint8Array) return body;
  throw new LinkError("the holder's answer is malformed");
}

/** A chunk that arrives from another node has no claim here yet. */
export const PUT_CHUNK: ShardOp<{ readonly bytes: Uint8Array; readonly isClaimed: boolean }, string> = {
  name: "chunk-put",
  isRead: false,
  codec: {
    request: ({ bytes }) => ({ body: bytes }),
    input: ({ body }) => ({ bytes: body, isClaimed: false }),
    reply: (body) => ({ status: 200, headers: {}, body }),
    output: (reply) => parseBody(nameSchema, fromUtf8(bytesIn(reply))),
  },
  async run(local, { requestId }, { bytes, isClaimed }) {
    const { leases, traffic } = chunksAt(local);
    const put = (): Promise<string> => leases.put(requestId, bytes);
    return isClaimed ? put() : traffic.receive(bytes, put);
  },
};

export const GET_CHUNK: ShardOp<string, Uint8Array> = {
  name: "chunk-get",
  isRead: true,
  codec: {
    request: (named) => ({ named }),
    input: ({ named }) => parseBody(nameSchema, named),
    reply: (body) => ({ status: 200, headers: {}, body }),
    output: bytesIn,
  },
  run: async (local, { requestId }, name) => chunksAt(local).leases.get(requestId, name),
};

export const PIN_CHUNKS: ShardOp<string[], null> = {
  name: "chunks-pin",
  isRead: true,
  codec: jsonCodec(asIs(z.array(nameSchema)), NOTHING),
  async run(local, { requestId }, names) {
    chunksAt(local).leases.pin(requestId, names);
    return null;
  },
};

export const RELEASE_CHUNKS: ShardOp<null, null> = {
  name: "chunks-release",
  isRead: true,
  codec: jsonCodec(NOTHING, NOTHING),
  async run(local, { requestId }) {
    chunksAt(local).leases.release(requestId);
    return null;
  },
};
