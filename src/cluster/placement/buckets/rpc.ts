import { z } from "zod";
import { SHARDS_MAX } from "../../../core/metadata/homes.ts";
import { bucketName, MANY_MAX } from "../../../core/metadata/schemas.ts";
import { isTransient } from "../../../replica/types/transient-errors.ts";
import { count } from "../../../runtime/transport/frames.ts";
import { LinkError } from "../../../runtime/transport/link.ts";
import {
  type RequestOf,
  type ResponseOf,
  RpcService,
  type RpcServiceOptions,
  type ServiceHandlers,
} from "../../../runtime/transport/rpc.ts";

// RPC between nodes about whole buckets. No key and no value is sent, so these calls may leave a home's regions.

const CALLS = {
  /** The bytes of buckets in these shards, or null for a shard that the node doesn't serve. The response has the buckets with a quota that
   *  were counted, and those in `count`, which are counted now if needed. `marks` has a hash of the last report that the caller got for
   *  each shard; if that report is still current, the list may be empty. */
  bytes: {
    request: z.object({
      shards: z.array(count).max(SHARDS_MAX),
      count: z.array(bucketName).max(MANY_MAX),
      marks: z.array(count.nullable()).max(SHARDS_MAX).exactOptional(),
    }),
    response: z.array(z.array(z.tuple([bucketName, count])).nullable()),
  },
  /** The replicas of the node that have records of the bucket. With `since`, the node has stopped writing for that drop. */
  left: {
    request: z.object({ bucket: bucketName, since: count.nullable() }),
    response: z.array(z.object({ shard: count, records: count, mayClear: z.boolean() })),
  },
  /** Deletes records of the bucket in one replica, for some seconds. */
  clear: { request: z.object({ bucket: bucketName, since: count, shard: count }), response: z.null() },
} as const;

type Calls = typeof CALLS;
export type BucketRequest<K extends keyof Calls> = RequestOf<Calls[K]>;
export type BucketResponse<K extends keyof Calls> = ResponseOf<Calls[K]>;
export type BucketRpcHandlers = ServiceHandlers<Calls>;

/** Calls any member, this node included. */
export class BucketRpc {
  readonly #service: RpcService<Calls>;

  constructor(options: Pick<RpcServiceOptions<Calls>, "env" | "self" | "links" | "handlers">) {
    this.#service = new RpcService({ ...options, channel: "buckets", calls: CALLS, isRefusal: isTransient });
  }

  /** Resolves with the response, or with an error whose message names the node and says why there is none. */
  call<K extends keyof Calls>(
    node: string,
    kind: K,
    request: BucketRequest<K>,
    timeoutMs: number,
  ): Promise<BucketResponse<K> | Error> {
    return this.#service.call(node, kind, request, timeoutMs).catch((error: unknown) => {
      if (!isTransient(error)) throw error;
      return new Error(error instanceof LinkError ? `${node} doesn't answer` : `${node}: ${error.message}`);
    });
  }
}
