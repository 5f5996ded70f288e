import { z } from "zod";
import { copyBytes, EMPTY_BYTES } from "../../../core/kernel/bytes.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { Unavailable } from "../../../replica/api.ts";
import { isTransient } from "../../../replica/types/transient-errors.ts";
import { within } from "../../../runtime/async/timeout.ts";
import type { Env, Timer } from "../../../runtime/env/env.ts";
import type { Channel, Message } from "../../../runtime/transport/channels.ts";
import { count, decodeBody, encodeBody, parseBody, text } from "../../../runtime/transport/frames.ts";
import { LinkError } from "../../../runtime/transport/link.ts";
import type { ClientLinks } from "../rpc/client-links.ts";
import { type Kind, type MigrationRequest, type MigrationResponse, QUESTIONS } from "./rpc-messages.ts";

// The client side of the migration RPC.

const CHANNEL = "move";
/** How long a node that is asked waits for the newer state of the node that asks. */
const LEARN_MS = 1_000;
/** For questions that read or write a page of records. */
const PAGE_MS = 20_000;
/** For questions that a healthy node answers at once. */
export const SHORT_MS = 2_500;

const questionHead = z.object({ kind: z.enum(Object.keys(QUESTIONS) as [Kind, ...Kind[]]), version: count });
const answerHead = z.object({ refusal: text.nullable() });

export type MigrationRpcHandlers = {
  readonly [K in Kind]: (ask: MigrationRequest<K>) => Promise<MigrationResponse<K>>;
};

export interface MigrationRpcClientOptions {
  readonly env: Env;
  readonly self: string;
  readonly plane: { readonly state: ControlState | null; learnFrom(node: string): Promise<boolean> };
  readonly links: ClientLinks;
  readonly handlers: MigrationRpcHandlers;
}

/** Asks any node, this one included, about a move. The node answers by a state that is at least as new as this node's. */
export class MigrationRpcClient {
  readonly #o: MigrationRpcClientOptions;

  constructor(options: MigrationRpcClientOptions) {
    this.#o = options;
    options.links.serve(CHANNEL, (channel, first, from) => this.#take(channel, first, from));
  }

  /** Rejects with Unavailable, whose message names the node. */
  async ask<K extends Kind>(
    node: string,
    kind: K,
    ask: MigrationRequest<K>,
    timeoutMs: number = PAGE_MS,
  ): Promise<MigrationResponse<K>> {
    const { env, self, handlers } = this.#o;
    const asked: Asked = { channel: null, isLate: false };
    let timer: Timer | undefined;
    const late = new Promise<never>((_, reject) => {
      timer = env.timers.after(timeoutMs, () => {
        asked.isLate = true;
        reject(new LinkError("no answer in time"));
        asked.channel?.close("no answer in time");
      });
    });
    try {
      return await Promise.race([node === self ? handlers[kind](ask) : this.#send(node, kind, ask, asked), late]);
    } catch (error) {
      if (!isTransient(error)) throw error;
      const why = error instanceof LinkError ? `${node} can't be reached` : `${node}: ${error.message}`;
      throw new Unavailable("move-waits", why);
    } finally {
      timer?.cancel();
    }
  }

  async #send<K extends Kind>(
    node: string,
    kind: K,
    ask: MigrationRequest<K>,
    asked: Asked,
  ): Promise<MigrationResponse<K>> {
    const { links, plane } = this.#o;
    const head = { kind, version: plane.state?.version ?? 0 };
    const channel = await links.open(node, CHANNEL, { head, bytes: copyBytes(encodeBody(ask)), isLast: true });
    asked.channel = channel;
    if (asked.isLate) channel.close("no answer in time");
    const answer = await channel.next();
    const { refusal } = parseBody(answerHead, answer.head);
    if (refusal !== null) throw new Unavailable("move-waits", refusal);
    return parseBody<unknown>(QUESTIONS[kind].answer, decodeBody(answer.bytes ?? EMPTY_BYTES)) as MigrationResponse<K>;
  }

  async #take(channel: Channel, first: Message, from: string): Promise<void> {
    const { env, plane, handlers } = this.#o;
    const { kind, version } = parseBody(questionHead, first.head);
    const isBehind = (): boolean => version > (plane.state?.version ?? 0);
    try {
      if (isBehind()) await within(env, LEARN_MS, plane.learnFrom(from));
      if (isBehind()) throw new Unavailable("move-waits", "it lacks the newest configuration");
      const ask = parseBody<unknown>(QUESTIONS[kind].ask, decodeBody(first.bytes ?? EMPTY_BYTES));
      const answer = await handlers[kind](ask as never);
      channel.send({ head: { refusal: null }, bytes: copyBytes(encodeBody(answer)), isLast: true });
    } catch (error) {
      if (!isTransient(error)) throw error;
      channel.send({ head: { refusal: error.message.slice(0, 1_000) }, isLast: true });
    }
  }
}

interface Asked {
  channel: Channel | null;
  isLate: boolean;
}

/** Like `Promise.all`, but it lets all work end first, and its error names the first few nodes that failed. */
export async function allOf<T>(work: readonly Promise<T>[]): Promise<T[]> {
  const results = await Promise.allSettled(work);
  const errors: unknown[] = results.flatMap((one) => (one.status === "rejected" ? [one.reason] : []));
  if (errors.length === 0) return results.flatMap((one) => (one.status === "fulfilled" ? [one.value] : []));
  const other = errors.find((error) => !(error instanceof Unavailable));
  if (other) throw other;
  const reasons = new Set(errors.map((error) => (error as Unavailable).message));
  throw new Unavailable("move-waits", [...reasons].slice(0, 3).join("; "));
}
