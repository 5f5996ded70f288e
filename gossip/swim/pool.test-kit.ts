import { present } from "../../src/kernel/assert.ts";
import { EMPTY_BYTES } from "../../src/kernel/bytes.ts";
import { fnv1a, type Sha256 } from "../../src/kernel/hashing.ts";
import { type Rng, seededRng } from "../../src/kernel/rng.ts";
import type { Endpoint } from "../wire/address.ts";
import type { Message, NodeState } from "../wire/messages.ts";
import { PACKET_BYTES } from "../wire/packet.ts";
import type { PushPull, StreamMessage } from "../wire/stream.ts";
import { Agenda, Order } from "./agenda.test-kit.ts";
import { Swim } from "./machine.ts";
import { incarnationOfStart, LAN, type Profile } from "./profile.ts";
import type { Effect, MemberEvent, MemberState, SwimEvent, TimerToken } from "./protocol.ts";

// A deterministic simulator of a gossip pool, for tests and benchmarks.

export interface PoolOptions {
  readonly seed: number;
  readonly profile?: Partial<Profile>;
  /** Share of datagrams that are lost, in each direction. */
  readonly lossPercent?: number;
  /** Tags besides the actor. */
  readonly metaOf?: (name: string) => Readonly<Record<string, string>>;
  /** The messages of a packet that really leave the sender; by default all of them. */
  readonly sends?: (messages: readonly Message[], from: string, to: string) => readonly Message[];
  /** Sees everything that is sent, lost or not. */
  readonly meter?: PoolMeter;
  /** Hash function for tables. Null: members know no hashes, like serf agents. */
  readonly sha256?: Sha256 | null;
}

export interface PoolMeter {
  packet(from: string, messages: readonly Message[], crc: boolean): void;
  stream(from: string, message: StreamMessage): void;
}

export interface StartOptions {
  readonly seeds?: readonly string[];
  readonly address?: Endpoint;
  readonly meta?: Readonly<Record<string, string>>;
  /** What differs from the pool's profile. */
  readonly profile?: Partial<Profile>;
  readonly membersMax?: number;
  readonly sha256?: Sha256 | null;
}

interface Instance {
  readonly name: string;
  readonly address: Endpoint;
  readonly swim: Swim;
  up: boolean;
  stalledUntilMs: number;
  /** Until this time nothing gets in or out, though the member's timers fire. */
  cloggedUntilMs: number;
}

type OpenStream = Extract<Effect, { kind: "open-stream" }>;
type Send = Extract<Effect, { kind: "send" }>;

/** 2027-01-01T00:00Z. */
const WALL_AT_START_MS = 1_798_761_600_000;
const NOTHING_KNOWN: PushPull = { type: "push-pull", join: false, nodes: [], userState: EMPTY_BYTES };
/** An id that no stream of the pool has. */
const NO_STREAM = 0;

/** Replaces SHA-256, which pure folders don't have: nobody forges hashes here. */
export const kitHash: Sha256 = (bytes) => {
  const hash = new Uint8Array(32);
  new DataView(hash.buffer).setUint32(0, fnv1a(bytes));
  return hash;
};

/** Runs many machines in virtual time, with losses, network partitions, crashes and stalls. The same seed gives the same run. */
export class Pool {
  nowMs = 0;
  steps = 0;
  /** False: no stream connects, so neither TCP pings nor push/pull help anybody. */
  streams = true;
  readonly log: { readonly atMs: number; readonly by: string; readonly event: MemberEvent }[] = [];
  readonly #options: PoolOptions;
  readonly #profile: { -readonly [Knob in keyof Profile]: Profile[Knob] };
  readonly #rng: Rng;
  readonly #agenda = new Agenda();
  readonly #instances = new Map<string, Instance>();
  /** Keys are hosts without ports: no two members share a host here, and building the whole address for each packet would cost
   *  time. */
  readonly #byHost = new Map<string, Instance>();
  #lossPercent: number;
  #filling = false;
  #isCut: ((a: string, b: string) => boolean) | undefined;
  #lastStream = NO_STREAM;
  readonly #openStreams = new Map<number, (reply: SwimEvent) => void>();

  constructor(options: PoolOptions) {
    this.#options = options;
    this.#profile = { ...LAN, ...options.profile };
    this.#lossPercent = options.lossPercent ?? 0;
    this.#rng = seededRng(options.seed);
  }

  /** Starts a member, or restarts it. */
  start(name: string, options: StartOptions = {}): void {
    const previous = this.#instances.get(name);
    const address = options.address ?? previous?.address ?? addressOf(this.#instances.size + 1);
    const startMs = WALL_AT_START_MS + this.nowMs;
    const actor = `${name}@${startMs.toString(36)}.00000000`;
    const meta = new Map(Object.entries({ actor, ...this.#options.metaOf?.(name), ...options.meta }));
    const profile = options.profile ? { ...this.#profile, ...options.profile } : this.#profile;
    const config = { profile, packetBytes: 1390, membersMax: options.membersMax ?? 8192 };
    const standard = this.#options.sha256 === undefined ? kitHash : this.#options.sha256;
    const hash = options.sha256 === undefined ? standard : options.sha256;
    const self = { name, address, meta, incarnation: incarnationOfStart(startMs) };
    const swim = new Swim(hash ? { ...config, sha256: hash } : config, self, this.#rng.fork());
    const instance = { name, address, swim, up: true, stalledUntilMs: 0, cloggedUntilMs: 0 };
    this.#instances.set(name, instance);
    this.#byHost.set(address.host, instance);
    this.#step(instance, { kind: "start" });
    const seeds = (options.seeds ?? []).map((seed) => this.addressOf(seed));
    this.#step(instance, { kind: "join", seeds });
  }

  /** Starts members `n0`, `n1` … that join `n0` and each other. Returns once all members know all others. */
  static settled(count: number, options: PoolOptions, seeds: readonly string[] = ["n0"]): Pool {
    const pool = new Pool(options);
    for (let i = 0; i < count; i++) pool.start(`n${i}`, { seeds: seeds.slice(0, i) });
    pool.until(() => pool.everyoneSees("alive"), 60_000, "all know all");
    return pool;
  }

  /** Like `settled`, for many members: nobody joins; each gets the whole table. */
  static full(count: number, options: PoolOptions, seeds: readonly string[] = ["n0"]): Pool {
    const pool = new Pool(options);
    for (let i = 0; i < count; i++) pool.start(`n${i}`);
    const { names } = pool;
    pool.fill(() => names);
    for (const instance of pool.#instances.values())
      pool.#step(instance, { kind: "join", seeds: seeds.map((seed) => pool.addressOf(seed)) });
    return pool;
  }

  /** Gives each member the rows of the members that it should know, and waits until all queues are empty. Meanwhile no packet is lost,
   *  and each update is sent once and dropped. Otherwise the updates about so many arrivals, which all members know already, would keep a
   *  large pool busy for minutes. */
  fill(known: (name: string) => readonly string[]): void {
    const { retransmitMultiplier } = this.#profile;
    const lossPercent = this.#lossPercent;
    this.#filling = true;
    this.#profile.retransmitMultiplier = 0;
    this.#lossPercent = 0;
    const rows = new Map([...this.#instances.values()].map((instance) => [instance.name, this.#rowOf(instance)]));
    for (const instance of this.#instances.values()) {
      const nodes = known(instance.name).map((name) => present(rows.get(name), `${name} was started`));
      this.#step(instance, { kind: "stream-request", id: NO_STREAM, message: { ...NOTHING_KNOWN, nodes } });
    }
    const isQuiet = (instance: Instance): boolean => instance.swim.sizes().queued === 0;
    this.until(() => [...this.#instances.values()].every(isQuiet), 300_000, "nobody has news left");
    this.#profile.retransmitMultiplier = retransmitMultiplier;
    this.#lossPercent = lossPercent;
    this.#filling = false;
    this.log.length = 0;
  }

  addressOf(name: string): Endpoint {
    return this.#instance(name).address;
  }

  swim(name: string): Swim {
    return this.#instance(name).swim;
  }

  get names(): string[] {
    return [...this.#instances.keys()];
  }

  get upNames(): string[] {
    return this.names.filter((name) => this.#instance(name).up);
  }

  crash(name: string): void {
    const instance = this.#instance(name);
    instance.up = false;
    if (this.#byHost.get(instance.address.host) === instance) this.#byHost.delete(instance.address.host);
  }

  leave(name: string): void {
    this.#step(this.#instance(name), { kind: "leave" });
  }

  /** Stops the member's event loop for this long. Afterwards the member acts as the driver does (LateTimers). */
  stall(name: string, ms: number): void {
    this.#instance(name).stalledUntilMs = this.nowMs + ms;
  }

  /** Delays everything that the member sends and receives for this long, while its timers fire on time. Lifeguard was made for
   *  such slow message processing, which no late timer reveals. */
  clog(name: string, ms: number): void {
    this.#instance(name).cloggedUntilMs = this.nowMs + ms;
  }

  cut(isCut: (a: string, b: string) => boolean): void {
    this.#isCut = isCut;
  }

  heal(): void {
    this.#isCut = undefined;
  }

  run(ms: number): void {
    const endMs = this.nowMs + ms;
    for (let next = this.#agenda.next(endMs); next; next = this.#agenda.next(endMs)) {
      this.nowMs = next.atMs;
      next.call();
    }
    this.nowMs = endMs;
  }

  /** Runs until the condition is met. Returns how many ms that took. */
  until(isMet: () => boolean, withinMs: number, what: string): number {
    const startMs = this.nowMs;
    while (!isMet()) {
      if (this.nowMs - startMs > withinMs)
        throw new Error(`seed ${this.#options.seed}: not within ${withinMs} ms: ${what}`);
      this.run(100);
    }
    return this.nowMs - startMs;
  }

  /** True if all running members see all of `whom` (by default everybody) in this state. */
  everyoneSees(state: MemberState, whom: readonly string[] = this.names): boolean {
    return this.upNames.every((by) => whom.every((name) => this.swim(by).member(name)?.state === state));
  }

  events(kind: MemberEvent["kind"], about?: string): typeof this.log {
    return this.log.filter(({ event }) => event.kind === kind && (about === undefined || event.name === about));
  }

  #instance(name: string): Instance {
    return present(this.#instances.get(name), `${name} was started`);
  }

  /** The row that the member sends about itself to a joining member. */
  #rowOf(instance: Instance): NodeState {
    const request = { kind: "stream-request", id: NO_STREAM, message: NOTHING_KNOWN } as const;
    const [response] = instance.swim.step(request, this.nowMs);
    const nodes = response?.kind === "reply" && response.message.type === "push-pull" ? response.message.nodes : [];
    return present(
      nodes.find(({ node }) => node === instance.name),
      "a member's table has its own row",
    );
  }

  #step(instance: Instance, event: SwimEvent): void {
    if (!instance.up) return;
    this.steps += 1;
    for (const effect of instance.swim.step(event, this.nowMs)) this.#perform(instance, effect);
  }

  #perform(instance: Instance, effect: Effect): void {
    if (effect.kind === "set-timer") this.#setTimer(instance, effect.token, effect.delayMs);
    else if (effect.kind === "send") this.#send(instance, effect);
    else if (effect.kind === "open-stream") this.#openStream(instance, effect);
    else if (effect.kind === "notify") this.log.push({ atMs: this.nowMs, by: instance.name, event: effect.event });
    else if (effect.kind === "reply") {
      const { id, message } = effect;
      if (id === NO_STREAM) return;
      this.#options.meter?.stream(instance.name, message);
      this.#openStreams.get(id)?.({ kind: "stream-reply", id, remote: instance.address, message });
    } else if (effect.kind === "close-stream") {
      this.#openStreams.get(effect.id)?.({ kind: "stream-failed", id: effect.id, reason: "closed" });
    }
  }

  /** A timer that becomes due during a stall fires late: the machine is notified of the stall, then gets the packets that waited in its
   *  sockets, then the timer fires. */
  #setTimer(instance: Instance, token: TimerToken, delayMs: number): void {
    const dueMs = this.nowMs + delayMs;
    this.#agenda.at(dueMs, () => {
      if (instance.stalledUntilMs <= this.nowMs) this.#step(instance, { kind: "timer", token });
      else this.#wakeLate(instance, dueMs, token);
    });
  }

  readonly #stallReported = new Map<Instance, number>();

  #wakeLate(instance: Instance, dueMs: number, token: TimerToken): void {
    const wakeMs = instance.stalledUntilMs;
    if (this.#stallReported.get(instance) !== wakeMs) {
      this.#stallReported.set(instance, wakeMs);
      this.#agenda.at(wakeMs, () => this.#step(instance, { kind: "stalled", byMs: wakeMs - dueMs }), Order.stalled);
    }
    this.#agenda.at(wakeMs, () => this.#step(instance, { kind: "timer", token }), Order.lateTimer);
  }

  #arrive(to: Endpoint, event: SwimEvent): void {
    const instance = this.#byHost.get(to.host);
    if (!instance) return;
    const readsFromMs = Math.max(instance.stalledUntilMs, instance.cloggedUntilMs);
    if (readsFromMs <= this.nowMs) this.#step(instance, event);
    else this.#agenda.at(readsFromMs, () => this.#step(instance, event), Order.latePacket);
  }

  #send(instance: Instance, { to, messages, crc }: Send): void {
    const { sends, meter } = this.#options;
    const target = this.#byHost.get(to.host);
    if (this.#filling && messages[0]?.type === "alive") return;
    const sent = sends && target ? sends(messages, instance.name, target.name) : messages;
    meter?.packet(instance.name, sent, crc);
    if (this.#rng.unit() * 100 < this.#lossPercent || !target || this.#isCut?.(instance.name, target.name)) return;
    const roomBytes = PACKET_BYTES; // nobody forges senders here
    const event = { kind: "packet", from: instance.address, messages: sent, roomBytes } as const;
    this.#agenda.at(this.#leavesAtMs(instance) + this.#delayMs(), () => this.#arrive(to, event));
  }

  #leavesAtMs(instance: Instance): number {
    return Math.max(this.nowMs, instance.cloggedUntilMs);
  }

  #delayMs(): number {
    return 0.2 + this.#rng.unit() * 5;
  }

  #openStream(instance: Instance, { id: ownId, to, message, timeoutMs }: OpenStream): void {
    this.#lastStream += 1;
    const id = this.#lastStream;
    const end = (event: SwimEvent): void => {
      if (this.#openStreams.delete(id)) this.#arrive(instance.address, { ...event, id: ownId } as SwimEvent);
    };
    this.#openStreams.set(id, end);
    this.#agenda.at(this.nowMs + timeoutMs, () => end({ kind: "stream-failed", id, reason: "no answer in time" }));
    const target = this.#byHost.get(to.host);
    if (!this.streams || (target && this.#isCut?.(instance.name, target.name))) return;
    this.#options.meter?.stream(instance.name, message);
    this.#agenda.at(this.#leavesAtMs(instance) + 2 * this.#delayMs(), () => {
      if (target?.up) this.#arrive(to, { kind: "stream-request", id, message });
      else end({ kind: "stream-failed", id, reason: "refused" });
    });
  }
}

function addressOf(n: number): Endpoint {
  return { host: `10.${n >> 16}.${(n >> 8) & 255}.${n & 255}`, port: 7946 };
}
