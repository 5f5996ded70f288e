import { assert, InputError, present } from "../../kernel/assert.ts";
import { equalBytes } from "../../kernel/bytes.ts";
import type { Env, Stream } from "../env/env.ts";
import { Dialer } from "./dialer.ts";
import { FRAME, type Frame, type Hello, helloBody, MAX_HELLO_BYTES, parseBody, type Traffic } from "./frames.ts";
import { PROTOCOL, USUAL_LEAF_BITS } from "./handshake.ts";
import { Link, type LinkHandlers } from "./link.ts";
import { RpcHandlers } from "./rpc.ts";

// The server side of the peer handshake, so that all protocols between nodes share one port.

/** Serves the links of one or more kinds of traffic. */
export interface PeerService {
  /** The version vectors that a caller gets when its link is accepted. */
  runs?(caller: Hello): Uint8Array;
  /** Handles a request. The caller gets the message of a rejection. */
  answer(op: string, body: unknown, caller: Hello): Promise<unknown>;
  /** Handles a one-way message. If it throws InputError, the link ends with that reason. */
  note?(body: unknown, caller: Hello): void;
  /** Takes a message that may be lost without harm. */
  hint?(body: unknown, caller: Hello): void;
  /** Returns the function that makes the watermarks of a new link; undefined if its caller gets none. */
  watermarks?(caller: Hello): (() => Uint8Array | undefined) | undefined;
  /** For a service that sends on the caller's link by itself. The result takes that link's notes instead of `note`. */
  linked?(link: Link, caller: Hello): LinkUser | undefined;
}

export interface LinkUser {
  note(body: unknown): void;
  closed(reason: string): void;
}

/** A caller that was accepted by this listener or by a shard's listener. */
interface Caller {
  readonly peerListener: PeerListener;
  readonly hello: Hello;
  readonly service: PeerService;
}

const SHARD_TRAFFIC: Partial<Record<Traffic, Traffic>> = { "shard-delta": "delta", "shard-bulk": "bulk" };

export interface PeerListenerOptions {
  readonly env: Env;
  /** How this node introduces itself. */
  readonly mine: Omit<Hello, "traffic">;
  readonly heartbeatMs: number;
  /** A shard passes the dialer of its node. */
  readonly dialer?: Dialer;
  /** Tells a development network shaper which region an accepted stream comes from. */
  readonly attribute: (stream: Stream, region: string) => void;
}

/** Slug for a caller whose certificate isn't that of the member that it claims to be. (A removed member with a valid certificate
 *  can still learn on control links what was committed.) */
const STRANGER = "stranger";
const NOT_OPEN = "shard-not-open";
const FIRST_FRAME_MS = 5_000;
/** The most links that have sent no hello yet. If there are more, the oldest is closed: real nodes send their hello at once, and silent
 *  callers must not keep others out. */
const MAX_UNAUTHENTICATED = 128;
/** Most links of known callers. Each of 128 owners and 512 followers has one for each kind of traffic, and may open a new one before
 *  the old one is found to be dead. */
const MAX_LINKS = 4_096;

/** The peer port. It accepts links of this cluster's members, refuses others at the first frame with a reason, and passes each
 *  link to the service for its kind of traffic. */
export class PeerListener {
  readonly #options: PeerListenerOptions;
  readonly #unauthenticated = new Set<Link>();
  readonly #links = new Map<Link, Hello>();
  readonly #services = new Map<Traffic, PeerService>();
  /** The handlers of calls that may come on any kind of link. They take precedence over the link's service. */
  readonly rpc: RpcHandlers<Hello> = new RpcHandlers();
  /** The listeners of this node's shards, by number. Their links come through this port, too. */
  readonly #shards = new Map<number, PeerListener>();
  /** The handlers of calls that may also come on links that this node has opened. Nobody can dial a follower. */
  readonly reverseRpc: RpcHandlers = new RpcHandlers();
  /** Opens the links in the other direction. */
  readonly dialer: Dialer;
  refused = 0;
  /** Why a caller is refused although its hello matches this cluster; null if it is accepted. */
  whyRefused: (caller: Hello) => string | null = () => null;
  /** Called for each caller that was accepted. */
  onCaller: (caller: Hello) => void = () => {};
  /** Version of the control state that callers are checked against. A caller with a newer state needn't accept the refusal. */
  stateVersion: () => number = () => 0;
  /** How many buckets have keys. */
  agreedKeys: () => number = () => 0;
  hasHomes = false;
  /** Null unless this node is a follower: the version of its state. */
  follows: (() => number) | null = null;

  constructor(options: PeerListenerOptions) {
    this.#options = options;
    this.dialer = options.dialer ?? new Dialer(options.env);
  }

  /** How this node introduces itself on links. */
  get ownHello(): PeerListenerOptions["mine"] {
    return this.#options.mine;
  }

  get heartbeatMs(): number {
    return this.#options.heartbeatMs;
  }

  /** Sets the service for these kinds of traffic. Links of a kind without a service are refused. */
  serve(traffic: readonly Traffic[], service: PeerService): void {
    for (const kind of traffic) this.#services.set(kind, service);
  }

  /** The part of the control state that a hello or a welcome announces. A node must know this much before it accepts data. */
  agreed(): Pick<Hello, "keys" | "hasHomes" | "follows"> {
    return {
      keys: this.agreedKeys(),
      ...(this.hasHomes && { hasHomes: true }),
      ...(this.follows && { follows: this.follows() }),
    };
  }

  /** Passes the links for a shard to the shard's listener, until the returned function is called. */
  passTo(shard: number, peerListener: PeerListener): () => void {
    assert(!this.#shards.has(shard), "a node opens a shard once");
    this.#shards.set(shard, peerListener);
    return () => void this.#shards.delete(shard);
  }

  accept(stream: Stream): void {
    const { env, heartbeatMs } = this.#options;
    const timer = env.timers.after(FIRST_FRAME_MS, () => link.close("no hello in time"));
    let caller: Caller | null = null;
    let user: LinkUser | undefined;
    let watermark: (() => Uint8Array | undefined) | undefined;
    const handlers: LinkHandlers = {
      firstBytesMax: MAX_HELLO_BYTES,
      onFirst: (_, frame) => {
        timer.cancel();
        caller = this.#onHello(link, stream, frame);
        if (caller === null) return false;
        this.#unauthenticated.delete(link);
        const { peerListener, hello, service } = caller;
        peerListener.#links.set(link, hello);
        user = service.linked?.(link, hello);
        watermark = service.watermarks?.(hello);
        peerListener.onCaller(hello);
        return true;
      },
      onRequest: (op, body) => {
        const { peerListener, service, hello } = present(caller, "requests come after the hello");
        // A node that returns with an expired certificate may only renew it, so security links don't get the shared calls.
        const isShared = hello.traffic !== "security" && peerListener.rpc.has(op);
        return isShared ? peerListener.rpc.dispatch(op, body, hello) : service.answer(op, body, hello);
      },
      watermark: () => watermark?.(),
      onNote: (body) => {
        const { service, hello } = present(caller, "notes come after the hello");
        if (user) return user.note(body);
        if (!service.note) throw new InputError("bad-frame", `no notes are taken on ${hello.traffic} links`);
        service.note(body, hello);
      },
      onHint: (body) => {
        const { service, hello } = present(caller, "hints come after the hello");
        service.hint?.(body, hello);
      },
      onClose: (reason) => {
        timer.cancel();
        this.#unauthenticated.delete(link);
        if (caller) caller.peerListener.#links.delete(link);
        user?.closed(reason);
        env.log.debug("peer.link-closed", { reason });
      },
    };
    const link: Link = new Link(env, stream, handlers, heartbeatMs);
    const [oldest] = this.#unauthenticated;
    if (oldest && this.#unauthenticated.size >= MAX_UNAUTHENTICATED) oldest.close("too many links that say nothing");
    this.#unauthenticated.add(link);
  }

  /** Whether this node has an incoming link of that kind from `node`. */
  isCalledBy(node: string, traffic: Traffic): boolean {
    return this.linkFrom(node, traffic) !== undefined;
  }

  /** The newest such link. It is the only way to call a follower. */
  linkFrom(node: string, traffic: Traffic): Link | undefined {
    let newest: Link | undefined;
    for (const [link, hello] of this.#links) if (hello.node === node && hello.traffic === traffic) newest = link;
    return newest;
  }

  /** Ends the links of callers that would be refused now. */
  review(): void {
    for (const [link, hello] of [this, ...this.#shards.values()].flatMap((peerListener) => [...peerListener.#links])) {
      const reason = this.whyRefused(hello);
      if (reason === null) continue;
      this.#options.env.log.warn("peer.refused", { peer: hello.node, reason });
      link.refuse(reason);
    }
  }

  stop(): void {
    for (const link of [...this.#unauthenticated, ...this.#links.keys()]) link.close("this node is stopping");
  }

  #onHello(link: Link, stream: Stream, frame: Frame): Caller | null {
    const { mine, env, attribute } = this.#options;
    try {
      if (frame.type !== FRAME.hello) throw new InputError("bad-frame", "expected a hello");
      const received = parseBody(helloBody, frame.body);
      const hello = { ...received, traffic: SHARD_TRAFFIC[received.traffic] ?? received.traffic };
      const whyNot = stream.whyNot?.(hello.node, hello.traffic === "security") ?? null;
      if (whyNot !== null) throw new InputError(STRANGER, `the caller isn't ${hello.node}: ${whyNot}`);
      const peerListener = this.#peerListenerOf(received);
      const service = peerListener.#serviceOf(hello, this.whyRefused);
      if (peerListener.#links.size >= MAX_LINKS) throw new InputError("refused", "this node has too many links");
      attribute(stream, hello.region);
      const { node, region, features } = mine;
      const runs = service.runs?.(hello);
      link.send(FRAME.welcome, {
        node,
        region,
        protocol: PROTOCOL.max,
        vectors: [],
        ...(runs && { runs }),
        ...peerListener.agreed(),
        features,
      });
      return { peerListener, hello, service };
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      // Holders learn of a new shard at different times, so this refusal is no fault.
      const isEarly = error.slug === NOT_OPEN;
      if (!isEarly) this.refused += 1;
      env.log[isEarly ? "debug" : "warn"]("peer.refused", { from: stream.remote, reason: error.message });
      link.refuse(error.message, error.slug === STRANGER ? this.stateVersion() : undefined);
      return null;
    }
  }

  #peerListenerOf({ traffic, shard }: Hello): PeerListener {
    if ((shard === undefined) !== (SHARD_TRAFFIC[traffic] === undefined))
      throw new InputError("bad-frame", "a link names a shard if it is of a shard's kind, and only then");
    const peerListener = shard === undefined ? this : this.#shards.get(shard);
    if (!peerListener) throw new InputError(NOT_OPEN, "this node has not opened that shard");
    return peerListener;
  }

  /** Throws InputError with the reason if the caller is refused. */
  #serviceOf(hello: Hello, whyRefused: PeerListener["whyRefused"]): PeerService {
    const reason = this.#whyNot(hello) ?? whyRefused(hello);
    if (reason !== null) throw new InputError("refused", reason);
    const service = this.#services.get(hello.traffic);
    if (!service) throw new InputError("refused", `this node takes no ${hello.traffic} links`);
    return service;
  }

  #whyNot(hello: Hello): string | null {
    const { mine } = this.#options;
    if (hello.cluster !== mine.cluster) return `this node belongs to cluster ${mine.cluster}, not to ${hello.cluster}`;
    if (!equalBytes(hello.proof, mine.proof)) return "the cluster's salt differs: check cluster.salt on both sides";
    if (hello.partitionBits !== mine.partitionBits)
      return `this cluster has 2^${mine.partitionBits} partitions, the caller 2^${hello.partitionBits}`;
    if (leafBitsOf(hello) !== leafBitsOf(mine))
      return `this cluster has 2^${leafBitsOf(mine)} leaves a partition, the caller 2^${leafBitsOf(hello)}`;
    if (hello.protocol.min > PROTOCOL.max || hello.protocol.max < PROTOCOL.min)
      return `no common protocol: this node speaks ${PROTOCOL.min} to ${PROTOCOL.max}`;
    if (hello.node === mine.node) return `two nodes are called ${mine.node}`;
    return null;
  }
}

function leafBitsOf({ leafBits = USUAL_LEAF_BITS }: Pick<Hello, "leafBits">): number {
  return leafBits;
}
