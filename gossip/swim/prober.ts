import { EMPTY_BYTES } from "../../src/kernel/bytes.ts";
import { type Endpoint, endpointKey, sameEndpoint } from "../wire/address.ts";
import type { Ack, IndirectPing, Message, Nack, Ping } from "../wire/messages.ts";
import { decodeCoordinate } from "../wire/serf.ts";
import { answersOnTcp, readsCrc, type SwimContext, sendsNacks, verdictOn } from "./context.ts";
import type { MemberRecord } from "./member-table.ts";
import type { MembershipUpdates } from "./membership-updates.ts";
import { probeTimeoutMs } from "./profile.ts";
import type { StreamId } from "./protocol.ts";

// Failure detection by direct and indirect probes, so that one bad path doesn't condemn a member.

/** Most pings that are relayed for others within the time of a nack; more are refused. A pool of 8,192 members with 10 % loss
 *  needs only a few. */
const RELAYS_MAX = 256;
/** A relay sends a nack after this fraction of its own probe timeout, so that the nack arrives before the requesting member's
 *  deadline, which is at least one timeout away (Lifeguard, §IV-A). */
const NACK_PART = 0.8;
/** Weight of the newest round trip (as in TCP), and of the newest probe in the share of unanswered ones. */
const RTT_WEIGHT = 1 / 8;
const LOSS_WEIGHT = 1 / 8;

/** The probe of one member in one protocol period. */
interface Probe {
  readonly seq: number;
  readonly name: string;
  /** `address` is the advertised address, `contact` where we reach the member. */
  readonly address: Endpoint;
  readonly contact: Endpoint;
  /** The incarnation that would be suspected. If a newer update arrives meanwhile, the accusation has no effect. */
  readonly incarnation: number;
  sentMs: number;
  readonly timeoutMs: number;
  readonly periodMs: number;
  answered: boolean;
  /** True if the member itself answered the packet that it was sent. */
  direct: boolean;
  relays: ReadonlySet<string>;
  /** The number of relays that support nacks, and the relays that have sent one. */
  nacksExpected: number;
  readonly nacks: Set<string>;
  stream: StreamId | undefined;
}

/** A ping that was sent for another member. */
interface Relay {
  readonly asker: Endpoint;
  readonly askerSeq: number;
  /** False if we don't know the member that should be pinged. */
  readonly isAsked: boolean;
  readonly nack: boolean;
  dueMs: number;
  /** True once answered. The relay is kept until it is due all the same, which limits relays per second and timers per relay. */
  answered: boolean;
}

/** SWIM's failure detector. In each period one member is pinged. If no ack comes in time, it is also pinged through relays and
 *  over TCP. If there is still none at the end of the period, the member is suspected. */
export class Prober {
  readonly #context: SwimContext;
  readonly #updates: MembershipUpdates;
  #probe: Probe | undefined;
  readonly #relays = new Map<number, Relay>();

  constructor(context: SwimContext, updates: MembershipUpdates) {
    this.#context = context;
    this.#updates = updates;
  }

  get relayCount(): number {
    return this.#relays.size;
  }

  start(): void {
    const { profile, rng } = this.#context;
    this.#context.setTimer({ kind: "probe-tick" }, profile.probeIntervalMs * rng.unit());
  }

  tick(): void {
    const { nowMs, leaving } = this.#context;
    if (leaving) return;
    const previous = this.#probe;
    const deadlineMs = previous ? previous.sentMs + previous.periodMs : nowMs;
    // A stall moved the deadline, or our local health score has stretched the period.
    if (previous && !previous.answered && nowMs < deadlineMs) {
      this.#context.setTimer({ kind: "probe-tick" }, deadlineMs - nowMs);
      return;
    }
    if (previous) this.#finish(previous);
    this.#begin();
    this.#context.setTimer({ kind: "probe-tick" }, this.#context.profile.probeIntervalMs);
  }

  timeout(seq: number): void {
    const probe = this.#probe;
    if (!probe || probe.seq !== seq || probe.answered || this.#context.leaving) return;
    const dueMs = probe.sentMs + probe.timeoutMs;
    const { nowMs } = this.#context;
    if (nowMs < dueMs) this.#context.setTimer({ kind: "probe-timeout", seq }, dueMs - nowMs);
    else this.#probeIndirectly(probe);
  }

  /** Matches an ack by its number, as memberlist does, because a host with several addresses may respond from another address than the
   *  one that was pinged. */
  ack(ack: Ack, from: Endpoint): void {
    const probe = this.#probe;
    if (probe?.seq === ack.seq) {
      const direct = isDirect(probe, ack, from);
      if (direct && !probe.answered) this.#measure(probe, ack);
      probe.direct ||= direct;
      probe.answered = true;
      return;
    }
    const relay = this.#relays.get(ack.seq);
    if (!relay) {
      this.#updates.claims.ack(ack.seq, from);
      return;
    }
    if (relay.answered || !relay.isAsked) return;
    relay.answered = true;
    this.#context.sendAlone(relay.asker, { type: "ack", seq: relay.askerSeq, payload: EMPTY_BYTES });
  }

  /** A relay got no ack either, so the fault isn't ours. */
  nack({ seq }: Nack, from: Endpoint): void {
    const probe = this.#probe;
    if (probe?.seq === seq && probe.nacks.size < probe.nacksExpected) probe.nacks.add(endpointKey(from));
  }

  /** Returns true if the stream belonged to a probe. */
  streamEnded(id: StreamId, ackSeq: number | undefined): boolean {
    const probe = this.#probe;
    if (!probe || probe.stream !== id) return false;
    if (ackSeq === probe.seq) probe.answered = true;
    return true;
  }

  ping(ping: Ping, from: Endpoint): void {
    const { self, table, fromStranger } = this.#context;
    // A member that has taken over another member's address must not respond on its behalf.
    if (ping.node !== "" && ping.node !== self.name) {
      this.#context.emit({ kind: "reject", reason: "foreign-ping" });
      return;
    }
    if (this.#updates.claims.isOwnPing(ping)) return;
    if (fromStranger) {
      this.#context.sendAlone(from, { type: "ack", seq: ping.seq, payload: EMPTY_BYTES });
      return;
    }
    const response: Message[] = [this.#context.ackOf(ping.seq)];
    const source = table.get(ping.sourceNode);
    // If we consider the sender suspect or gone, it learns that at once and can refute.
    if (source && source.state !== "alive" && source !== self) response.push(verdictOn(source, self.name));
    this.#context.send(from, response);
  }

  /** Pings another member for `asker`. Only known members are pinged, and only at the address that we know, so nobody can use us
   *  to send packets elsewhere. If the target is unknown, a requesting member gets a nack after the usual time. */
  relay(request: IndirectPing, asker: Endpoint): void {
    if (this.#relays.size >= RELAYS_MAX) {
      this.#context.emit({ kind: "reject", reason: "too-many-relays" });
      return;
    }
    const { table, nowMs, profile, fromStranger } = this.#context;
    const record = table.get(request.node);
    const known = record && sameEndpoint(record.address, request.target) ? record : undefined;
    const seq = this.#context.nextSeq();
    if (known && !this.#context.sendAlone(known.contact, this.#pingOf(seq, known.name))) return;
    if (!known && fromStranger) {
      this.#context.emit({ kind: "reject", reason: "stranger" });
      return;
    }
    const delayMs = NACK_PART * profile.probeTimeoutMsMax;
    this.#relays.set(seq, {
      asker,
      askerSeq: request.seq,
      isAsked: known !== undefined,
      nack: request.nack,
      dueMs: nowMs + delayMs,
      answered: false,
    });
    this.#context.setTimer({ kind: "relay", seq }, delayMs);
  }

  relayTimer(seq: number): void {
    const relay = this.#relays.get(seq);
    if (!relay) return;
    const { nowMs } = this.#context;
    if (nowMs < relay.dueMs) {
      this.#context.setTimer({ kind: "relay", seq }, relay.dueMs - nowMs);
      return;
    }
    this.#relays.delete(seq);
    if (relay.nack && !relay.answered) this.#context.sendAlone(relay.asker, { type: "nack", seq: relay.askerSeq });
  }

  postpone(byMs: number): void {
    if (this.#probe) this.#probe.sentMs += byMs;
    for (const relay of this.#relays.values()) relay.dueMs += byMs;
  }

  #begin(): void {
    this.#probe = undefined;
    const record = this.#context.table.nextToProbe();
    if (!record) return;
    const { nowMs, self, profile, awareness } = this.#context;
    this.#context.counts.probes += 1;
    const seq = this.#context.nextSeq();
    const timeoutMs = awareness.stretched(probeTimeoutMs(profile, record.rttMs));
    const { name, address, contact, incarnation } = record;
    this.#probe = {
      seq,
      name,
      address,
      contact,
      incarnation,
      sentMs: nowMs,
      timeoutMs,
      periodMs: awareness.stretched(profile.probeIntervalMs),
      answered: false,
      direct: false,
      relays: new Set(),
      nacksExpected: 0,
      nacks: new Set(),
      stream: undefined,
    };
    const ping = this.#pingOf(seq, name);
    // Buddy system (Lifeguard, §IV-C): a suspect learns of the suspicion from the ping itself.
    if (record.state === "suspect") this.#context.send(contact, [ping, verdictOn(record, self.name)], readsCrc(record));
    else this.#context.send(contact, [ping]);
    this.#context.setTimer({ kind: "probe-timeout", seq }, timeoutMs);
  }

  #probeIndirectly(probe: Probe): void {
    const { self, nowMs } = this.#context;
    const source = { sourceAddr: self.address.host, sourcePort: self.address.port, sourceNode: self.name };
    const { seq, name: node, address: target } = probe;
    this.#context.counts.probeTimeouts += 1;
    const relays = this.#pickRelays(node);
    probe.relays = new Set(relays.map((relay) => endpointKey(relay.contact)));
    probe.nacksExpected = relays.filter(sendsNacks).length;
    for (const relay of relays)
      this.#context.send(relay.contact, [
        { type: "indirect-ping", seq, node, target, nack: sendsNacks(relay), ...source },
      ]);
    const record = this.#context.table.get(node);
    if (!record || !answersOnTcp(record)) return;
    // Ping over TCP at the same time, so that no member is declared dead if only UDP is lost or filtered.
    const timeoutMs = probe.sentMs + probe.periodMs - nowMs;
    probe.stream = this.#context.nextStream();
    const message = this.#pingOf(seq, node);
    this.#context.emit({ kind: "open-stream", id: probe.stream, to: probe.contact, message, timeoutMs });
  }

  /** Chooses relays, but neither the target nor suspects. If regions matter, one of them is in the target's region. */
  #pickRelays(target: string): MemberRecord[] {
    const { table, profile } = this.#context;
    const usable = (record: MemberRecord): boolean => record.state === "alive" && record.name !== target;
    const relays = table.sampleLive(profile.indirectProbes, usable);
    const record = table.get(target);
    const region = record && this.#context.regionOf(record);
    if (!profile.regionAware || region === undefined) return relays;
    const isNear = (relay: MemberRecord): boolean => this.#context.regionOf(relay) === region;
    if (relays.some(isNear)) return relays;
    const near = table.findLive((relay) => usable(relay) && isNear(relay));
    return near ? [near, ...relays].slice(0, profile.indirectProbes) : relays;
  }

  #pingOf(seq: number, node: string): Ping {
    const { name: sourceNode, address } = this.#context.self;
    return { type: "ping", seq, node, sourceAddr: address.host, sourcePort: address.port, sourceNode };
  }

  #measure(probe: Probe, ack: Ack): void {
    const record = this.#context.table.get(probe.name);
    if (!record) return;
    const rttMs = Math.max(0, this.#context.nowMs - probe.sentMs);
    record.coordinate = decodeCoordinate(ack.payload) ?? record.coordinate;
    if (record.coordinate) this.#context.vivaldi.learn(probe.name, record.coordinate, rttMs);
    this.#context.self.coordinate = this.#context.vivaldi.coordinate;
    record.rttMs = record.rttMs === null ? rttMs : record.rttMs + RTT_WEIGHT * (rttMs - record.rttMs);
  }

  /** Ends a probe. If the relays are silent as well, or there was no relay to ask, the fault may be ours. */
  #finish(probe: Probe): void {
    this.#updateStats(probe);
    const { name: node, incarnation, nacksExpected, nacks } = probe;
    this.#context.awareness.change(probe.answered ? -1 : nacksExpected > 0 ? nacksExpected - nacks.size : 1);
    if (probe.answered) return;
    this.#context.counts.probeFailures += 1;
    this.#updates.suspect({ type: "suspect", node, incarnation, from: this.#context.self.name });
  }

  /** Updates statistics for routing and for operators. SWIM itself needs to know only whether the member responds to anybody. */
  #updateStats({ name, direct, answered }: Probe): void {
    const record = this.#context.table.get(name);
    if (!record) return;
    record.unreached = !answered;
    const previous = record.directLoss ?? 0;
    record.directLoss = previous + LOSS_WEIGHT * ((direct ? 0 : 1) - previous);
  }
}

/** Whether the member itself answered the packet that it was sent. Acks that a relay passes on are empty. */
function isDirect({ contact, relays }: Probe, { payload }: Ack, from: Endpoint): boolean {
  return relays.size === 0 || sameEndpoint(from, contact) || (payload.length > 0 && !relays.has(endpointKey(from)));
}
