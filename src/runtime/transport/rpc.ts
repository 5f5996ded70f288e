import { z } from "zod";
import { assert, InputError } from "../../kernel/assert.ts";
import { EMPTY_BYTES } from "../../kernel/bytes.ts";
import { withTimeout } from "../async/timeout.ts";
import type { Timers } from "../env/env.ts";
import type { Channel, Message } from "./channels.ts";
import { count, decodeBody, encodeBody, parseBody, text } from "./frames.ts";
import { type Link, LinkError } from "./link.ts";

// Typed calls between nodes. A call is declared once, and both the caller and the handler get their types and their parsing from that
// declaration. A call travels either as a request frame on a link, or on a channel of its own, which has no frame's size limit.

/** A value that is about to be sent. It is only read, so it may be readonly at any depth. */
export type Outgoing<T> = unknown extends T
  ? unknown
  : T extends Uint8Array | string
    ? T
    : { readonly [K in keyof T]: Outgoing<T[K]> };

export interface Schemas<Request = unknown, Response = unknown> {
  readonly request: z.ZodType<Request>;
  readonly response: z.ZodType<Response>;
}
export type RequestOf<S extends Schemas> = z.infer<S["request"]>;
export type ResponseOf<S extends Schemas> = z.infer<S["response"]>;

export type Handler<Request, Response, Caller> = (
  request: Request,
  caller: Caller,
) => Outgoing<Response> | Promise<Outgoing<Response>>;

// ---- calls in request frames

export interface Rpc<Request, Response> extends Schemas<Request, Response> {
  readonly name: string;
}

export function defineRpc<Request, Response>(
  name: string,
  request: z.ZodType<Request>,
  response: z.ZodType<Response>,
): Rpc<Request, Response> {
  return { name, request, response };
}

/** A link, or something that sends requests on its current link. */
export type Requester = Pick<Link, "request">;

/** Rejects with LinkError if the request fails or times out, and with InputError if the response is malformed. */
export async function callRpc<Request, Response>(
  to: Requester,
  rpc: Rpc<Request, Response>,
  request: NoInfer<Outgoing<Request>>,
  timeoutMs: number,
): Promise<Response> {
  return parseBody(rpc.response, await to.request(rpc.name, request, timeoutMs));
}

/** Dispatches requests to their handlers by name. */
export class RpcHandlers<Caller = void> {
  readonly #handlers = new Map<string, (body: unknown, caller: Caller) => unknown>();

  handle<Request, Response>(rpc: Rpc<Request, Response>, handler: NoInfer<Handler<Request, Response, Caller>>): void {
    assert(!this.#handlers.has(rpc.name), `two handlers for ${rpc.name}`);
    this.#handlers.set(rpc.name, (body, caller) => handler(parseBody(rpc.request, body), caller));
  }

  has(name: string): boolean {
    return this.#handlers.has(name);
  }

  /** Rejects with InputError if the request is unknown or malformed. */
  async dispatch(name: string, body: unknown, caller: Caller): Promise<unknown> {
    const handler = this.#handlers.get(name);
    if (!handler) throw new InputError("unknown-op", `unknown request: ${name}`);
    return handler(body, caller);
  }
}

// ---- calls on channels

export interface ChannelLinks {
  serve(kind: string, handler: (channel: Channel, first: Message, from: string) => Promise<void>): void;
  open(node: string, kind: string, first: Message): Promise<Channel>;
}

/** Encodes a value into a channel's message, and decodes it. */
export interface Codec<T> {
  encode(value: Outgoing<T>): Message;
  decode(message: Message): T;
}

export function inHead<T>(schema: z.ZodType<T>): Codec<T> {
  return { encode: (head) => ({ head }), decode: ({ head }) => parseBody(schema, head) };
}

export function inBytes<T>(schema: z.ZodType<T>): Codec<T> {
  return {
    encode: (value) => ({ bytes: encodeBody(value) }),
    decode: ({ bytes = EMPTY_BYTES }) => parseBody(schema, decodeBody(bytes)),
  };
}

/** A call with a kind of channel of its own. It has no timeout: it ends with its link. */
export interface ChannelRpc<Request, Response> {
  readonly channel: string;
  readonly request: Codec<Request>;
  readonly response: Codec<Response>;
}

export function serveOnChannel<Request, Response>(
  links: Pick<ChannelLinks, "serve">,
  rpc: ChannelRpc<Request, Response>,
  handler: NoInfer<Handler<Request, Response, string>>,
): void {
  links.serve(rpc.channel, async (channel, first, from) => {
    channel.send({ ...rpc.response.encode(await handler(rpc.request.decode(first), from)), isLast: true });
  });
}

/** Rejects with LinkError if the channel ends early, and with InputError if the response is malformed. */
export async function callOnChannel<Request, Response>(
  links: Pick<ChannelLinks, "open">,
  node: string,
  rpc: ChannelRpc<Request, Response>,
  request: NoInfer<Outgoing<Request>>,
): Promise<Response> {
  const channel = await links.open(node, rpc.channel, { ...rpc.request.encode(request), isLast: true });
  return rpc.response.decode(await channel.next());
}

export type ServiceHandlers<Calls extends Record<string, Schemas>> = {
  readonly [Name in keyof Calls]: (request: RequestOf<Calls[Name]>, from: string) => Promise<ResponseOf<Calls[Name]>>;
};

export interface RpcServiceOptions<Calls extends Record<string, Schemas>> {
  readonly env: { readonly timers: Timers };
  readonly self: string;
  readonly links: ChannelLinks;
  /** The kind of channel that the calls share. */
  readonly channel: string;
  readonly calls: Calls;
  readonly handlers: ServiceHandlers<Calls>;
  /** True for errors of a handler that the caller gets as a refusal. Any other error closes the channel. */
  readonly isRefusal: (error: unknown) => error is Error;
  /** If given, each request carries the version of the caller's state, and its handler runs once `reach` has resolved. */
  readonly version?: { own(): number; reach(version: number, from: string): Promise<void> };
}

const TIMED_OUT = "no answer in time";
const responseHead = z.object({ refusal: text.nullable() });

/** A group of calls that share a kind of channel. Each node both serves and sends them. */
export class RpcService<Calls extends Record<string, Schemas>> {
  readonly #options: RpcServiceOptions<Calls>;

  constructor(options: RpcServiceOptions<Calls>) {
    this.#options = options;
    const { links, calls, handlers, isRefusal, version } = options;
    const name = z.enum(Object.keys(calls));
    const requestHead = version ? z.object({ kind: name, version: count }) : name.transform((kind) => ({ kind }));
    links.serve(options.channel, async (channel, first, from) => {
      const head = parseBody<{ kind: keyof Calls; version?: number }>(requestHead, first.head);
      try {
        if (version) await version.reach(head.version ?? 0, from);
        const { request, response } = calls[head.kind] as Schemas;
        const result = await handlers[head.kind](inBytes(request).decode(first) as never, from);
        channel.send({ head: { refusal: null }, ...inBytes(response).encode(result), isLast: true });
      } catch (error) {
        if (!isRefusal(error)) throw error;
        channel.send({ head: { refusal: error.message.slice(0, 1_000) }, isLast: true });
      }
    });
  }

  /** Calls any node. If that is this node, the handler is called directly, and its errors pass unchanged. Rejects with LinkError if the
   *  node is unreachable or the call times out, and with InputError if the node refuses. */
  async call<Name extends keyof Calls>(
    node: string,
    name: Name,
    request: RequestOf<Calls[Name]>,
    timeoutMs: number,
  ): Promise<ResponseOf<Calls[Name]>> {
    const { env, self, links, channel, calls, handlers, version } = this.#options;
    const schemas = calls[name] as Schemas;
    let opening: Promise<Channel> | undefined;
    const send = async (): Promise<ResponseOf<Calls[Name]>> => {
      const head = version ? { kind: name, version: version.own() } : name;
      opening = links.open(node, channel, { head, ...inBytes(schemas.request).encode(request), isLast: true });
      const response = await (await opening).next();
      const { refusal } = parseBody(responseHead, response.head);
      if (refusal !== null) throw new InputError("refused", refusal);
      return inBytes(schemas.response).decode(response) as ResponseOf<Calls[Name]>;
    };
    return withTimeout(env.timers, timeoutMs, node === self ? handlers[name](request, self) : send(), () => {
      opening?.then((opened) => opened.close(TIMED_OUT)).catch(() => {});
      throw new LinkError(TIMED_OUT);
    });
  }
}
