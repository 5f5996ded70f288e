import { assertNever, InputError, present } from "../../src/kernel/assert.ts";
import type { Address, DatagramSocket, Listener } from "../../src/runtime/env/env.ts";
import { formatAddress } from "../../src/runtime/env/env.ts";
import { type LookupSource, parseSeed, type SeedSource } from "../discovery/notation.ts";
import {
  canonicalHost,
  decodePacket,
  type Effect,
  type Envelope,
  encodePacket,
  incarnationOfStart,
  type KeyOperation,
  type Member,
  type MemberEvent,
  roomForMessages,
  Swim,
  type SwimCounts,
  type SwimEvent,
} from "../index.ts";
import { AdvertisedHost } from "./advertised-host.ts";
import { checkConfig, envelopeOf, type GossipOptions, MEMBERS_MAX, startOf, usableAddress } from "./gossip-options.ts";
import { GossipStreams } from "./gossip-streams.ts";
import { LateTimers } from "./late-timers.ts";
import { SeedFinder, type SeedSourceView } from "./seed-finder.ts";

// The driver of the SWIM state machine: it turns packets and timers into events, and carries out the effects.

export type { KeyOperation, Member, MemberEvent } from "../index.ts";
export type { GossipConfig, GossipEnv, GossipOptions } from "./gossip-options.ts";
export type { LookupConfig, SeedSourceView } from "./seed-finder.ts";
export type KeyReport = Pick<Extract<Effect, { kind: "key-report" }>, "members" | "answers">;

export interface GossipHost {
  /** The address that is advertised to other members. */
  readonly local: Address;
  readonly self: Member;
  /** All members that we know, ourselves included. Dead members and those that left stay in the list until they are reclaimed. The
   *  list comes from gossip and is not authoritative (I11). */
  members(): Member[];
  member(name: string): Member | undefined;
  /** Throws InputError above 512 bytes; nothing has changed then. */
  updateMeta(meta: ReadonlyMap<string, string>): void;
  /** This member's keys, the one in use first. Empty if gossip isn't encrypted. */
  ownKeys(): readonly Uint8Array[];
  /** Changes the keys of this member alone. Throws InputError if the keys can't be used, or if gossip isn't encrypted. */
  setOwnKeys(keys: readonly Uint8Array[]): void;
  /** Ends an exception that `verifyIncoming` or `verifyOutgoing` allowed: from now on this member accepts (`taking`) or sends
   *  (`sending`) only encrypted gossip. */
  insist(on: "sending" | "taking"): void;
  /** Changes or lists the keyring of all members. Resolves when all have responded, or with the responses that came in time.
   *  `key` is empty for "list". */
  keys(operation: KeyOperation, key: Uint8Array): Promise<KeyReport>;
  /** Announces that this member leaves. Resolves when the announcement is on its way (≤ 7 s). Call `close` afterwards. */
  leave(): Promise<void>;
  /** Stops everything at once, without notifying other members. */
  close(): Promise<void>;
  figures(): GossipFigures;
  /** The state of the seed sources that need requests. */
  seedSources(): readonly SeedSourceView[];
}

/** Counts since the start, except for values that are marked as current. */
export interface GossipFigures extends SwimCounts {
  /** The number of dropped packets and messages, by reason. */
  readonly rejects: ReadonlyMap<string, number>;
  /** Current values: Lifeguard's local health score (0, healthy, to 8), and the number of membership updates that are still being sent. */
  readonly awareness: number;
  readonly queuedNews: number;
  readonly packetsSent: number;
  readonly packetsReceived: number;
  readonly sentBytes: number;
  readonly receivedBytes: number;
  /** How often this process stalled, and for how long in total. */
  readonly stalls: number;
  readonly stalledMs: number;
  /** Size of the receive buffer that the kernel granted; 4 MiB were requested. The larger it is, the more packets survive a flood. */
  readonly receiveBufferBytes: number;
}

/** How many ports to try: a port that is free for UDP may be taken for TCP. */
const PORT_TRIES = 10;
/** Shorter stalls are normal; longer ones are logged as warnings. */
const STALL_WARN_MS = 500;

/** Starts a member, and keeps trying to join its seeds in the background. Rejects with InputError if an option is unusable or
 *  an address can't be bound. */
export async function startGossip(options: GossipOptions): Promise<GossipHost> {
  const { config, env } = options;
  checkConfig(config);
  const seeds = config.seeds.map(parseSeed);
  const { bind, advertise = bind } = config;
  const advertised = new AdvertisedHost(advertise.host, bind.host, env);
  await advertised.find();
  const host = new Host(options, advertised);
  await host.listen();
  try {
    host.run(seeds, (config.remembered ?? []).flatMap(usableAddress));
  } catch (error) {
    await host.close(); // or the port stays taken
    throw error;
  }
  env.log.info("gossip.started", { name: config.name, local: formatAddress(host.local), seeds: config.seeds });
  return host;
}

class Host implements GossipHost {
  readonly #options: GossipOptions;
  readonly #advertised: AdvertisedHost;
  readonly #envelope: Envelope;
  readonly #rejects = new Map<string, number>();
  readonly #traffic = {
    packetsSent: 0,
    packetsReceived: 0,
    sentBytes: 0,
    receivedBytes: 0,
    stalls: 0,
    stalledMs: 0,
  };
  readonly #timers: LateTimers;
  readonly #streams: GossipStreams;
  #machine: Swim | undefined;
  #finder: SeedFinder | undefined;
  #socket: DatagramSocket | undefined;
  #listener: Listener | undefined;
  #closed = false;
  /** Effects that are still to be carried out. If a host calls back from within an event, the new effects are added at the
   *  end. */
  #effects: Effect[] = [];
  #performing = false;
  #thrown: { readonly error: unknown } | null = null;
  #lastKeyRequestId = 0;
  readonly #keyRequests = new Map<number, (report: KeyReport) => void>();
  readonly #leaveWaiters: (() => void)[] = [];
  #left = false;

  constructor(options: GossipOptions, advertised: AdvertisedHost) {
    this.#options = options;
    this.#advertised = advertised;
    this.#envelope = envelopeOf(options);
    const { env } = options;
    this.#timers = new LateTimers(env, (byMs) => {
      env.log[byMs >= STALL_WARN_MS ? "warn" : "debug"]("gossip.stalled", { byMs });
      this.#traffic.stalls += 1;
      this.#traffic.stalledMs += byMs;
      this.#step({ kind: "stalled", byMs });
    });
    this.#streams = new GossipStreams({
      env,
      timers: this.#timers,
      envelope: this.#envelope,
      nodesMax: MEMBERS_MAX,
      step: (event) => this.#step(event),
      onReject: (reason) => this.#count(reason),
    });
  }

  /** Binds UDP and TCP on one port. */
  async listen(): Promise<void> {
    const { bind } = this.#options.config;
    const { network, log } = this.#options.env;
    for (let attempt = 1; ; attempt++) {
      const socket = await network.bindDatagrams(bind, (bytes, from) => this.#onPacket(bytes, from));
      try {
        const local = { host: bind.host, port: socket.local.port };
        this.#listener = await network.listen(local, (stream) => this.#streams.accept(stream));
        this.#socket = socket;
        log.info("gossip.listening", { local: formatAddress(local), receiveBufferBytes: socket.receiveBufferBytes });
        return;
      } catch (error) {
        socket.close();
        if (bind.port !== 0 || attempt >= PORT_TRIES) throw error;
      }
    }
  }

  run(sources: readonly SeedSource[], remembered: readonly Address[]): void {
    const { config, meta, env } = this.#options;
    const { profile, name } = config;
    const self = { name, address: this.local, meta, incarnation: incarnationOfStart(startOf(meta, env)) };
    const packetBytes = roomForMessages(this.#envelope);
    const swim = {
      profile,
      packetBytes,
      membersMax: MEMBERS_MAX,
      keyring: this.#envelope.keyring,
      sha256: env.sha256,
    };
    this.#machine = new Swim(swim, self, env.rng.fork());
    this.#step({ kind: "start" });
    this.#advertised.watch(() => this.#step({ kind: "update-address", address: this.local }));
    const fixed = sources.flatMap((source) => (source.kind === "static" ? [source.address] : []));
    const join = (seeds: readonly Address[]): void => this.#step({ kind: "join", seeds, remembered });
    join(fixed);
    const lookupSources = sources.filter((source): source is LookupSource => source.kind !== "static");
    if (lookupSources.length === 0) return;
    const { lookups } = config;
    this.#finder = new SeedFinder({ env, lookups, fixed, sources: lookupSources, onSeeds: join });
    this.#finder.start();
  }

  get local(): Address {
    const { bind, advertise } = this.#options.config;
    const boundPort = present(this.#socket, "a host is handed out when it listens").local.port;
    const { port } = advertise ?? bind;
    return { host: this.#advertised.ip, port: port === 0 ? boundPort : port };
  }

  get self(): Member {
    return this.#running().self;
  }

  members(): Member[] {
    return this.#running().members();
  }

  member(name: string): Member | undefined {
    return this.#running().member(name);
  }

  figures(): GossipFigures {
    const machine = this.#running();
    return {
      ...machine.counts,
      ...this.#traffic,
      rejects: this.#rejects,
      awareness: machine.awareness,
      queuedNews: machine.sizes().queued,
      receiveBufferBytes: present(this.#socket, "a host is handed out when it listens").receiveBufferBytes,
    };
  }

  seedSources(): readonly SeedSourceView[] {
    return this.#finder?.views() ?? [];
  }

  updateMeta(meta: ReadonlyMap<string, string>): void {
    this.#step({ kind: "update-meta", meta });
  }

  ownKeys(): readonly Uint8Array[] {
    return this.#envelope.keyring?.keys ?? [];
  }

  setOwnKeys(keys: readonly Uint8Array[]): void {
    const { keyring } = this.#envelope;
    if (!keyring) throw new InputError("gossip-not-encrypted", "this member has no gossip keys");
    keyring.replace(keys);
    this.#notify({ kind: "keys-changed", name: this.#options.config.name });
  }

  insist(on: "sending" | "taking"): void {
    if (on === "sending") this.#envelope.verifyOutgoing = true;
    else this.#envelope.verifyIncoming = true;
  }

  keys(operation: KeyOperation, key: Uint8Array): Promise<KeyReport> {
    if (this.#closed) return Promise.resolve({ members: 0, answers: new Map() });
    this.#lastKeyRequestId += 1;
    const id = this.#lastKeyRequestId;
    return new Promise((resolve) => {
      this.#keyRequests.set(id, resolve);
      this.#step({ kind: "ask-keys", id, operation, key });
    });
  }

  leave(): Promise<void> {
    if (this.#left || this.#closed) return Promise.resolve();
    return new Promise((resolve) => {
      this.#leaveWaiters.push(resolve);
      this.#step({ kind: "leave" });
    });
  }

  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    this.#advertised.close();
    this.#finder?.close();
    this.#timers.close();
    this.#streams.close();
    this.#socket?.close();
    this.#endLeave();
    for (const resolve of this.#keyRequests.values()) resolve({ members: 0, answers: new Map() });
    this.#keyRequests.clear();
    await this.#listener?.close();
  }

  #running(): Swim {
    return present(this.#machine, "a host is handed out when it runs");
  }

  #onPacket(bytes: Uint8Array, from: Address): void {
    if (this.#closed || !this.#machine) return;
    this.#timers.arrived();
    this.#traffic.packetsReceived += 1;
    this.#traffic.receivedBytes += bytes.length;
    const { messages, rejects, sealed = false } = decodePacket(bytes, this.#envelope);
    for (const reason of rejects) this.#count(reason);
    if (messages.length === 0) return;
    const roomBytes = bytes.length - this.#envelope.overheadBytes;
    const sender = { host: canonicalHost(from.host), port: from.port };
    this.#step({ kind: "packet", from: sender, messages, roomBytes, sealed });
  }

  #step(event: SwimEvent): void {
    if (this.#closed) return;
    this.#effects.push(...this.#running().step(event, this.#options.env.clock.monotonicMs()));
    if (this.#performing) return;
    this.#performing = true;
    try {
      while (this.#effects.length > 0 && !this.#closed) {
        const effects = this.#effects;
        this.#effects = [];
        for (const effect of effects) this.#perform(effect);
      }
    } finally {
      this.#performing = false;
    }
    const thrown = this.#thrown;
    this.#thrown = null;
    if (thrown) throw thrown.error;
  }

  #perform(effect: Effect): void {
    const { log } = this.#options.env;
    switch (effect.kind) {
      case "send":
        this.#send(effect);
        break;
      case "open-stream":
        this.#streams.open(effect);
        break;
      case "reply":
        this.#streams.reply(effect.id, effect.message);
        break;
      case "close-stream":
        this.#streams.closeInbound(effect.id);
        break;
      case "set-timer":
        this.#timers.after(effect.delayMs, () => this.#step({ kind: "timer", token: effect.token }));
        break;
      case "notify":
        this.#notify(effect.event);
        break;
      case "joined":
        log.info("gossip.joined", { seed: formatAddress(effect.seed), members: effect.members });
        break;
      case "join-failed":
        log.info("gossip.join-failed", { ...effect, seed: formatAddress(effect.seed) });
        break;
      case "reject":
        this.#count(effect.reason);
        break;
      case "key-report":
        this.#keyRequests.get(effect.id)?.(effect);
        this.#keyRequests.delete(effect.id);
        break;
      case "leave-done":
        this.#endLeave();
        break;
      default:
        assertNever(effect);
    }
  }

  /** Passes an event to `onEvent`. If that throws, the error is rethrown after the machine's other effects are carried out. */
  #notify(event: MemberEvent): void {
    try {
      this.#options.onEvent(event);
    } catch (error) {
      this.#thrown ??= { error };
    }
  }

  #send({ to, messages, crc }: Extract<Effect, { kind: "send" }>): void {
    const bytes = encodePacket(messages, this.#envelope, crc);
    this.#traffic.packetsSent += 1;
    this.#traffic.sentBytes += bytes.length;
    this.#socket?.send(to, bytes);
  }

  #endLeave(): void {
    this.#left = true;
    for (const resolve of this.#leaveWaiters.splice(0)) resolve();
  }

  #count(reason: string): void {
    this.#rejects.set(reason, (this.#rejects.get(reason) ?? 0) + 1);
  }
}
