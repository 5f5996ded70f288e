import { assert, assertNever } from "../../src/kernel/assert.ts";
import { EMPTY_BYTES } from "../../src/kernel/bytes.ts";
import type { Rng } from "../../src/kernel/rng.ts";
import type { Endpoint } from "../wire/address.ts";
import type { Message } from "../wire/messages.ts";
import type { StreamMessage } from "../wire/stream.ts";
import { type Purpose, readsCrc, SwimContext } from "./context.ts";
import { type MemberRecord, memberOf } from "./member-table.ts";
import { MembershipUpdates } from "./membership-updates.ts";
import { Prober } from "./prober.ts";
import type { Effect, Member, StreamId, SwimConfig, SwimCounts, SwimEvent, SwimSelf } from "./protocol.ts";
import { PushPullSync } from "./push-pull.ts";
import { SerfLayer } from "./serf.ts";

// The entry point of the SWIM membership protocol. It does no I/O, so a simulator can drive whole pools.

/** The longest time that a leave takes. It ends earlier once its announcement was sent as often as any other update. */
const LEAVE_MS_MAX = 5000;
/** How long serf's leave message is sent before our own: enough for a few hops, because small pools send it only a few times. */
const LEAVE_INTENT_ROUNDS = 5;
const LEAVE_INTENT_MS_MAX = 2000;

/** SWIM as a state machine: it knows who is a member, and which members are alive. It has no clock, sockets or promises: events
 *  go in and effects come out, and it is given time and random numbers. An old timer token causes no effects. */
export class Swim {
  readonly #context: SwimContext;
  readonly #updates: MembershipUpdates;
  readonly #prober: Prober;
  readonly #serf: SerfLayer;
  readonly #sync: PushPullSync;
  #started = false;
  #leaving: "no" | "intended" | "announced" | "done" = "no";

  /** Throws InputError if the metadata take more than 512 bytes. */
  constructor(config: SwimConfig, self: SwimSelf, rng: Rng) {
    this.#context = new SwimContext(config, self, rng);
    this.#updates = new MembershipUpdates(this.#context);
    this.#prober = new Prober(this.#context, this.#updates);
    this.#serf = new SerfLayer(this.#context, this.#updates);
    this.#sync = new PushPullSync(this.#context, this.#updates, this.#serf);
  }

  /** Handles an event. Throws InputError for metadata that are too large; nothing has changed then.
   *  @param nowMs monotonic time, never earlier than in the step before */
  step(event: SwimEvent, nowMs: number): Effect[] {
    this.#context.nowMs = nowMs;
    switch (event.kind) {
      case "start":
        this.#start();
        break;
      case "join":
        this.#sync.join(event.seeds, event.remembered ?? []);
        break;
      case "packet":
        // Check the sender before the packet is processed, because the packet may introduce its own sender.
        if (!this.#context.table.at(event.from)) this.#context.markFromStranger(event.roomBytes);
        this.#packet(event.messages, event.from, event.sealed === true);
        break;
      case "stream-request":
        this.#streamRequest(event.id, event.message);
        break;
      case "stream-reply":
        if (!this.#prober.streamEnded(event.id, event.message.type === "ack" ? event.message.seq : undefined))
          this.#sync.streamReply(event.id, event.remote, event.message);
        break;
      case "stream-failed":
        if (!this.#prober.streamEnded(event.id, undefined)) this.#sync.streamFailed(event.id, event.reason);
        break;
      case "timer": {
        const purpose = this.#context.takeTimer(event.token);
        if (purpose) this.#timer(purpose);
        break;
      }
      case "stalled":
        this.#context.awareness.change(1);
        this.#prober.postpone(event.byMs);
        this.#updates.postpone(event.byMs);
        break;
      case "update-meta":
        this.#updates.updateMeta(this.#context.tagsOf(event.meta));
        break;
      case "update-address":
        this.#updates.updateAddress(event.address);
        break;
      case "leave":
        this.#leave();
        break;
      case "ask-keys":
        this.#serf.askKeys(event.id, event.operation, event.key);
        break;
      default:
        assertNever(event);
    }
    return this.#context.takeEffects();
  }

  get self(): Member {
    return this.#view(this.#context.self);
  }

  /** Lifeguard's local health multiplier, from 0 (healthy) to 8. */
  get awareness(): number {
    return this.#context.awareness.score;
  }

  get counts(): Readonly<SwimCounts> {
    return this.#context.counts;
  }

  /** All members that we know, ourselves first. Dead members and those that left stay until they are reclaimed. */
  members(): Member[] {
    return [...this.#context.table.records()].map((record) => this.#view(record));
  }

  member(name: string): Member | undefined {
    const record = this.#context.table.get(name);
    return record && this.#view(record);
  }

  #view(record: MemberRecord): Member {
    return memberOf(record, this.#context.self.name);
  }

  /** The sizes of everything that has a limit, for metrics and checks. `queued` and `measured` are at most the number of rows,
   *  and `deaths` at most 2 · rows + 1. `toProbe` includes members that died since the round began. */
  sizes(): Record<"members" | "queued" | "deaths" | "relays" | "claims" | "timers" | "measured" | "toProbe", number> {
    const { table, broadcasts, timerCount, vivaldi } = this.#context;
    return {
      members: table.size,
      queued: broadcasts.size,
      deaths: table.deathCount,
      relays: this.#prober.relayCount,
      claims: this.#updates.claims.size,
      timers: timerCount,
      measured: vivaldi.size,
      toProbe: table.probeOrderSize,
    };
  }

  #start(): void {
    assert(!this.#started, "start is the first event and comes once");
    this.#started = true;
    this.#context.self.stateChangedMs = this.#context.nowMs;
    this.#context.broadcast(this.#context.self.name, this.#context.aliveAboutSelf());
    this.#prober.start();
    this.#sync.start();
  }

  /** Handles updates first and pings second, so that the refutation of a suspicion is sent before the ack to the ping that came
   *  with it. */
  #packet(messages: readonly Message[], from: Endpoint, isEncrypted: boolean): void {
    const { self, fromStranger, leaving } = this.#context;
    const { incarnation } = self;
    for (const message of messages) {
      if (message.type === "alive") this.#updates.alive(message);
      else if (message.type === "suspect") this.#updates.suspect(message, from);
      else if (message.type === "dead") this.#updates.dead(message, from);
    }
    // An accuser is the first to learn that we are alive, even if we have refuted the accusation before. It may have missed the
    // refutation and consider us dead, and then our gossip doesn't reach it.
    const accused = self.incarnation !== incarnation || messages.some((message) => isAccusation(message, self.name));
    if (accused && !leaving && !fromStranger) this.#updates.defend(from);
    this.#handleProbes(messages, from);
    for (const message of messages) if (message.type === "user") this.#serf.receive(message.payload, isEncrypted);
  }

  /** Responds to only one ping in each packet of a stranger: otherwise one packet with a hundred pings would send a hundred
   *  packets to the address that it names as its sender. */
  #handleProbes(messages: readonly Message[], from: Endpoint): void {
    let allowed = this.#context.fromStranger ? 1 : messages.length;
    for (const message of messages) {
      const isPing = message.type === "ping" || message.type === "indirect-ping";
      if (isPing && allowed-- <= 0) {
        this.#context.emit({ kind: "reject", reason: "stranger" });
        continue;
      }
      if (message.type === "ping") this.#prober.ping(message, from);
      else if (message.type === "ack") this.#prober.ack(message, from);
      else if (message.type === "nack") this.#prober.nack(message, from);
      else if (message.type === "indirect-ping") this.#prober.relay(message, from);
    }
  }

  #streamRequest(id: StreamId, message: StreamMessage): void {
    const { self } = this.#context;
    if (message.type === "push-pull") this.#sync.answer(id, message);
    else if (message.type === "ping" && (message.node === "" || message.node === self.name))
      this.#context.emit({ kind: "reply", id, message: { type: "ack", seq: message.seq, payload: EMPTY_BYTES } });
    else this.#sync.answerDigest(id, message);
  }

  #timer(purpose: Purpose): void {
    switch (purpose.kind) {
      case "probe-tick":
        this.#prober.tick();
        break;
      case "probe-timeout":
        this.#prober.timeout(purpose.seq);
        break;
      case "suspicion":
        this.#updates.suspicionTimer(purpose.name);
        break;
      case "gossip":
        this.#gossip();
        break;
      case "push-pull":
        this.#sync.pushPullTimer();
        break;
      case "seeds":
        this.#sync.trySeeds();
        break;
      case "reconnect":
        this.#sync.reconnectTimer();
        break;
      case "relay":
        this.#prober.relayTimer(purpose.seq);
        break;
      case "claim":
        this.#updates.claims.timer(purpose.name);
        break;
      case "leave-intent":
        this.#announceLeave();
        break;
      case "leave":
        this.#endLeave();
        break;
      case "key-query":
        this.#serf.keyQueryTimer(purpose.query);
        break;
      default:
        assertNever(purpose);
    }
  }

  #gossip(): void {
    const { profile, config, broadcasts } = this.#context;
    this.#context.gossipFired();
    for (const record of this.#gossipTargets()) {
      const messages = this.#context.takeNews(config.packetBytes);
      if (messages.length === 0) break;
      this.#context.emit({ kind: "send", to: record.contact, messages, crc: readsCrc(record) });
    }
    if (this.#context.hasNews) this.#context.armGossip(profile.gossipIntervalMs);
    // If members leave together, the last one has nobody left to notify.
    const isAnnounced = !broadcasts.has(this.#context.self.name) || this.#context.table.liveCount === 0;
    if (this.#leaving === "announced" && isAnnounced) this.#endLeave();
  }

  /** Chooses the members to send updates to. Members that died recently are included, so that one that is still alive can refute. If
   *  the profile is region-aware, one target is outside our region. */
  #gossipTargets(): MemberRecord[] {
    const { table, profile, nowMs, self } = this.#context;
    const targets = table.sampleForGossip(profile.gossipFanOut, nowMs - profile.gossipToTheDeadMs);
    const region = this.#context.regionOf(self);
    if (!profile.regionAware || region === undefined) return targets;
    const isFar = (record: MemberRecord): boolean => this.#context.regionOf(record) !== region;
    if (targets.some(isFar)) return targets;
    const far = table.findLive(isFar);
    return far ? [far, ...targets].slice(0, profile.gossipFanOut) : targets;
  }

  /** Leaves by sending a "dead" message signed by ourselves. A second process with our name must not sign it. */
  #leave(): void {
    const { self, table, nowMs } = this.#context;
    if (this.#context.leaving) return;
    this.#context.leaving = true;
    table.setState(self, "left", nowMs);
    if (table.liveCount === 0 || this.#context.isSecond) {
      this.#endLeave();
    } else if (this.#serf.hasAgents) {
      // Serf's agents count a leave as a failure, unless they have received a leave intent first.
      this.#leaving = "intended";
      this.#serf.announceLeave();
      const { gossipIntervalMs } = this.#context.profile;
      this.#context.setTimer(
        { kind: "leave-intent" },
        Math.min(LEAVE_INTENT_MS_MAX, LEAVE_INTENT_ROUNDS * gossipIntervalMs),
      );
    } else this.#announceLeave();
  }

  #announceLeave(): void {
    if (this.#leaving === "announced" || this.#leaving === "done") return;
    this.#leaving = "announced";
    const { name, incarnation } = this.#context.self;
    this.#context.broadcast(name, { type: "dead", node: name, incarnation, from: name });
    this.#context.setTimer({ kind: "leave" }, LEAVE_MS_MAX);
  }

  #endLeave(): void {
    if (this.#leaving === "done") return;
    this.#leaving = "done";
    this.#context.emit({ kind: "leave-done" });
  }
}

function isAccusation(message: Message, name: string): boolean {
  return (message.type === "suspect" || message.type === "dead") && message.node === name;
}
