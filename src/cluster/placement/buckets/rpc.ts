import { z } from "zod";
import { copyBytes, EMPTY_BYTES } from "../../../core/kernel/bytes.ts";
import { SHARDS_MAX } from "../../../core/metadata/homes.ts";
import { bucketName, MANY_MAX } from "../../../core/metadata/schemas.ts";
import { Unavailable } from "../../../replica/api.ts";
import { isTransient } from "../../../replica/types/transient-errors.ts";
import type { Env, Timer } from "../../../runtime/env/env.ts";
import type { Channel, Message } from "../../../runtime/transport/channels.ts";
import { count, decodeBody, encodeBody, parseBody, text } from "../../../runtime/transport/frames.ts";
import { LinkError } from "../../../runtime/transport/link.ts";
import type { ClientLinks } from "../rpc/client-links.ts";

// RPC between nodes about whole buckets. No key and no value travels, so these questions may leave a home's regions.

const CHANNEL = "buckets";

const QUESTIONS = {
  /** The bytes of buckets in these shards, or null for a shard that the node doesn't serve. The answer has the buckets with a quota that
   *  were counted, and those in `count`, which are counted now if need be. `marks` says for each shard what the asking node was
   *  told last; if that still holds, the list may be empty. Earlier versions ignore it. */
  bytes: {
    ask: z.object({
      shards: z.array(count).max(SHARDS_MAX),
      count: z.array(bucketName).max(MANY_MAX),
      marks: z.array(count.nullable()).max(SHARDS_MAX).exactOptional(),
    }),
    answer: z.array(z.array(z.tuple([bucketName, count])).nullable()),
  },
  /** The replicas of the node that have records of the bucket. With `since`, the node has stopped writing for that drop. */
  left: {
    ask: z.object({ bucket: bucketName, since: count.nullable() }),
    answer: z.array(z.object({ shard: count, records: count, mayClear: z.boolean() })),
  },
  /** Deletes records of the bucket in one replica, for some seconds. */
  clear: { ask: z.object({ bucket: bucketName, since: count, shard: count }), answer: z.null() },
} as const;

type Kind = keyof typeof QUESTIONS;
export type BucketRequest<K extends Kind> = z.infer<(typeof QUESTIONS)[K]["ask"]>;
export type BucketResponse<K extends Kind> = z.infer<(typeof QUESTIONS)[K]["answer"]>;
export type BucketRpcHandlers = {
  readonly [K in Kind]: (ask: BucketRequest<K>, from: string) => Promise<BucketResponse<K>>;
};

const questionHead = z.enum(Object.keys(QUESTIONS) as [Kind, ...Kind[]]);
const refusalHead = z.object({ refusal: text.nullable() });

export interface BucketRpcOptions {
  readonly env: Env;
  readonly self: string;
  readonly links: ClientLinks;
  readonly handlers: BucketRpcHandlers;
}

/** Asks any member, this node included. */
export class BucketRpc {
  readonly #o: BucketRpcOptions;

  constructor(options: BucketRpcOptions) {
    this.#o = options;
    options.links.serve(CHANNEL, (channel, first, from) => this.#take(channel, first, from));
  }

  /** Resolves with the answer, or with an error whose message names the node and says why there is none. */
  async ask<K extends Kind>(
    node: string,
    kind: K,
    ask: BucketRequest<K>,
    timeoutMs: number,
  ): Promise<BucketResponse<K> | Error> {
    const { env, self, handlers, links } = this.#o;
    let timer: Timer | undefined;
    const late = new Promise<never>((_, reject) => {
      timer = env.timers.after(timeoutMs, () => reject(new LinkError("no answer in time")));
    });
    const send = async (): Promise<BucketResponse<K>> => {
      const channel = await links.open(node, CHANNEL, { head: kind, bytes: copyBytes(encodeBody(ask)), isLast: true });
      late.catch(() => channel.close("no answer in time"));
      const { head, bytes = EMPTY_BYTES } = await channel.next();
      const { refusal } = parseBody(refusalHead, head);
      if (refusal !== null) throw new Unavailable("refused", refusal);
      return parseBody<unknown>(QUESTIONS[kind].answer, decodeBody(bytes)) as BucketResponse<K>;
    };
    try {
      return await Promise.race([node === self ? handlers[kind](ask, self) : send(), late]);
    } catch (error) {
      if (!isTransient(error)) throw error;
      return new Error(error instanceof LinkError ? `${node} doesn't answer` : `${node}: ${error.message}`);
    } finally {
      timer?.cancel();
    }
  }

  async #take(channel: Channel, first: Message, from: string): Promise<void> {
    const kind = parseBody(questionHead, first.head);
    try {
      const ask = parseBody<unknown>(QUESTIONS[kind].ask, decodeBody(first.bytes ?? EMPTY_BYTES));
      const answer = await this.#o.handlers[kind](ask as never, from);
      channel.send({ head: { refusal: null }, bytes: copyBytes(encodeBody(answer)), isLast: true });
    } catch (error) {
      if (!isTransient(error)) throw error;
      channel.send({ head: { refusal: error.message.slice(0, 1_000) }, isLast: true });
    }
  }
}
