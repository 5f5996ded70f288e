import { describe, expect, it } from "vitest";
import { z } from "zod";
import { InputError } from "../../../src/kernel/assert.ts";
import { sleep } from "../../../src/runtime/async/sleep.ts";
import { type Channel, Channels, type Message } from "../../../src/runtime/transport/channels.ts";
import { Dialer } from "../../../src/runtime/transport/dialer.ts";
import { LinkError, RemoteError } from "../../../src/runtime/transport/link.ts";
import { PeerListener } from "../../../src/runtime/transport/listener.ts";
import { ConnectionPool } from "../../../src/runtime/transport/pool.ts";
import { type ChannelLinks, callRpc, defineRpc, RpcService } from "../../../src/runtime/transport/rpc.ts";
import { HELLO } from "../../replica/caller.ts";
import { SimKernel } from "../../sim/env.ts";

const IDLE_MS = 10_000;
const DOUBLE = defineRpc("double", z.number(), z.number());
const CALLS = { greet: { request: z.object({ afterMs: z.number() }), response: z.string() } };

/** A simulated node with a peer port and a pool. Only the address of node `b` is known. */
async function startNode(kernel: SimKernel, name: "a" | "b") {
  const host = name === "a" ? "10.1.0.1" : "10.1.0.2";
  const { env } = kernel.makeEnv({ name, region: name, host });
  const mine = { ...HELLO, node: name };
  const listener = new PeerListener({ env, mine, heartbeatMs: 1_000, attribute: () => {} });
  const pool = new ConnectionPool({
    dialer: new Dialer(env),
    env,
    hello: () => ({ ...mine, traffic: "client" }),
    heartbeatMs: 1_000,
    addressOf: (node) => (node === "b" ? { host: "10.1.0.2", port: 7003 } : null),
    idleMs: IDLE_MS,
  });
  const received: { channel: Channel; first: Message }[] = [];
  const links: ChannelLinks = {
    serve: (_, handler) =>
      listener.serve(["client"], {
        answer: () => Promise.reject(new InputError("unknown-op", "unknown request")),
        linked: (link, { node }) =>
          new Channels(link, async (_, channel) => {
            const first = await channel.next();
            received.push({ channel, first });
            await handler(channel, first, node);
          }),
      }),
    async open(node, kind, first) {
      const channel = (await pool.connect(node)).channels.open(kind);
      channel.send(first);
      return channel;
    },
  };
  const serve = (version?: { own(): number; reach(version: number): Promise<void> }) =>
    new RpcService<typeof CALLS>({
      env,
      self: name,
      links,
      channel: "test",
      calls: CALLS,
      isRefusal: (error) => error instanceof RangeError,
      handlers: {
        async greet({ afterMs }, from) {
          if (afterMs < 0) throw new RangeError("not in the past");
          await sleep(env.timers, afterMs);
          return `${name} greets ${from}`;
        },
      },
      ...(version && { version }),
    });
  await env.network.listen({ host, port: 7003 }, (stream) => listener.accept(stream));
  return { listener, pool, received, serve, service: serve() };
}

type Node = Awaited<ReturnType<typeof startNode>>;

function withNodes(run: (a: Node, b: Node, kernel: SimKernel) => Promise<void>): () => Promise<void> {
  return async () => {
    const kernel = new SimKernel({ seed: 1 });
    await kernel.run(async () => run(await startNode(kernel, "a"), await startNode(kernel, "b"), kernel));
  };
}

describe("a call in a request frame", () => {
  it(
    "is parsed on both sides, and a malformed body leaves the link open",
    withNodes(async (a, b) => {
      b.listener.rpc.handle(DOUBLE, (n) => 2 * n);
      const { link } = await a.pool.connect("b");
      await expect(link.request("double", "two", 1_000)).rejects.toBeInstanceOf(RemoteError);
      await expect(callRpc(link, { ...DOUBLE, response: z.string() }, 2, 1_000)).rejects.toBeInstanceOf(InputError);
      expect(await callRpc(link, DOUBLE, 2, 1_000)).toBe(4);
      expect(() => b.listener.rpc.handle(DOUBLE, (n) => n)).toThrow(/two handlers/);
    }),
  );
});

describe("a call of a service", () => {
  it(
    "reaches another node on a channel, and this node without one",
    withNodes(async (a, b) => {
      expect(await a.service.call("b", "greet", { afterMs: 0 }, 1_000)).toBe("b greets a");
      expect(await b.service.call("b", "greet", { afterMs: 0 }, 1_000)).toBe("b greets b");
      expect(b.received.map(({ first }) => first.head)).toEqual(["greet"]);
    }),
  );

  it(
    "rejects with the text of a refusal",
    withNodes(async (a) => {
      const refused = a.service.call("b", "greet", { afterMs: -1 }, 1_000);
      await expect(refused).rejects.toMatchObject({ slug: "refused", message: "not in the past" });
    }),
  );

  it(
    "times out, also at this node, and closes its channel",
    withNodes(async (a, b, kernel) => {
      await expect(a.service.call("a", "greet", { afterMs: 9_000 }, 1_000)).rejects.toBeInstanceOf(LinkError);
      await expect(a.service.call("b", "greet", { afterMs: 9_000 }, 1_000)).rejects.toBeInstanceOf(LinkError);
      await kernel.sleep(1_000);
      expect(b.received.map(({ channel }) => channel.isEnded)).toEqual([true]);
    }),
  );

  it(
    "carries the caller's version, which the other node must reach first",
    withNodes(async (a, b) => {
      b.serve({ own: () => 1, reach: (version) => Promise.reject(new RangeError(`behind ${version}`)) });
      const service = a.serve({ own: () => 7, reach: async () => {} });
      await expect(service.call("b", "greet", { afterMs: 0 }, 1_000)).rejects.toThrow("behind 7");
      expect(b.received[0]?.first.head).toEqual({ kind: "greet", version: 7 });
    }),
  );
});

describe("a connection pool", () => {
  it(
    "shares one link, dials again after it has closed, and keeps none after a stop",
    withNodes(async (a) => {
      const [one, two] = await Promise.all([a.pool.connect("b"), a.pool.connect("b")]);
      expect(two).toBe(one);
      one.link.close("test");
      const next = await a.pool.connect("b");
      expect(next.link.isClosed).toBe(false);
      a.pool.stop();
      expect(next.link.isClosed).toBe(true);
      await expect(a.pool.connect("b")).rejects.toBeInstanceOf(LinkError);
      await expect(a.pool.connect("c")).rejects.toThrow(/address of c is not known/);
    }),
  );

  it(
    "closes a link when it has not been used for the idle time",
    withNodes(async (a, _, kernel) => {
      const { link } = await a.pool.connect("b");
      await kernel.sleep(IDLE_MS / 2);
      a.pool.use("b");
      await kernel.sleep(IDLE_MS - 100);
      expect(link.isClosed).toBe(false);
      await kernel.sleep(200);
      expect([link.isClosed, a.pool.use("b")]).toEqual([true, undefined]);
    }),
  );

  it(
    "keeps a link that has a channel or a pending request",
    withNodes(async (a, b, kernel) => {
      expect(await a.service.call("b", "greet", { afterMs: 3 * IDLE_MS }, 4 * IDLE_MS)).toBe("b greets a");
      b.listener.rpc.handle(DOUBLE, (n) => kernel.sleep(3 * IDLE_MS).then(() => 2 * n));
      expect(await callRpc((await a.pool.connect("b")).link, DOUBLE, 2, 4 * IDLE_MS)).toBe(4);
    }),
  );
});
