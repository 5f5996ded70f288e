import { InputError } from "../../core/kernel/assert.ts";
import type { NodeId } from "../../core/kernel/ids.ts";
import type { Env, Timer } from "../../runtime/env/env.ts";
import { AnsweredError, LinkError } from "../../runtime/transport/link.ts";
import { callRpc } from "../../runtime/transport/rpc.ts";
import { isRelayed } from "../relay/topology.ts";
import type { Replica } from "../replica.ts";
import { CHECK_CHARS, CHECKS_MAX, CONDITION } from "../sync/messages.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import type { HealthReport, ReceivedHealthReport } from "../types/status.ts";
import { LoadHistory } from "./load-history.ts";

// The periodic exchange of health reports, so that any node can show the state of the whole cluster.

/** How many heartbeats lie between two reports. Longer: problems elsewhere show later; shorter: more small messages, as many as there
 *  are pairs of nodes. */
const TELL_EVERY = 5;
/** The same between regions that use relays, as long as nothing but the load changes. Each step of the load history still gets one. */
const TELL_RELAYED_EVERY = 12.5;
const TIMEOUT_MS = 5_000;
/** A node that doesn't know the question yet (an older version) isn't asked again for this time. */
const DEAF_MS = 600_000;
/** Members and followers come and go. Above this number the oldest report is forgotten. */
const NODES_MAX = 1_024;
/** To make a report, a node looks at each peer. With more peers than this, one report serves all questions of a heartbeat: otherwise a
 *  node's work would grow with the square of their number. */
export const FRESH_PEERS_MAX = 4;

/** What the nodes report to each other about themselves, so that each can say what is wrong on any. Reports are small, limited, and say
 *  how old they are. Each question holds a report of the node that asks, so one question serves both. */
export class HealthReports {
  readonly #env: Env;
  readonly #replica: Replica;
  readonly #ownNow: () => HealthReport;
  readonly #told = new Map<string, ReceivedHealthReport>();
  readonly lastHour: LoadHistory;
  readonly #deafUntilMs = new Map<NodeId, number>();
  /** By peer: has it said that it is ready, since it was linked? The process before may have had more data. */
  readonly #saidReady = new Map<string, boolean>();
  /** Called with each report that comes, and the node that sent it. */
  onTold: (node: string, condition: HealthReport) => void = () => {};
  #made: { readonly condition: HealthReport; readonly isReady: boolean; readonly untilMs: number } | null = null;
  /** What the last periodic report said, without its figures. */
  #state = "";
  #timer: Timer | null = null;
  #readyTimer: Timer | null = null;

  constructor(env: Env, replica: Replica, ownNow: () => HealthReport) {
    this.#env = env;
    this.#replica = replica;
    this.#ownNow = ownNow;
    this.lastHour = new LoadHistory(env.clock);
    replica.peerListener.rpc.handle(CONDITION, (report, { node, follows }) => {
      this.#keep(node, report, follows !== undefined);
      return this.#own();
    });
    replica.subscribe((event) => {
      if (event.kind !== "link" || event.state !== "up") return;
      this.#saidReady.delete(event.peer);
      const peer = replica.readiness.peers().find(({ node }) => node === event.peer);
      if (peer) void this.#exchange(peer);
    });
  }

  start(): void {
    const { peerListener, readiness } = this.#replica;
    this.#timer = this.#env.timers.after(TELL_EVERY * peerListener.heartbeatMs, () => {
      const own = this.#ownNow();
      this.lastHour.note(this.#replica.node, own);
      const state = JSON.stringify([own.ready, own.disk, own.checks.map(({ name }) => name), own.detours]);
      const hasChanged = state !== this.#state;
      this.#state = state;
      for (const peer of readiness.peers())
        if (peer.isUp && (hasChanged || this.#isDue(peer))) void this.#exchange(peer);
      this.start();
    });
  }

  #isDue({ node }: OutboundPeer): boolean {
    const { owners, peerListener } = this.#replica;
    // An owner has no link on which it could tell a follower that it has become ready.
    if (owners.isFollower ? !this.isReady(node) : !isRelayed(owners, owners.self, node)) return true;
    const sinceMs = this.#env.clock.wallMs() - (this.#told.get(node)?.atMs ?? 0);
    return sinceMs < 0 || sinceMs >= TELL_RELAYED_EVERY * peerListener.heartbeatMs;
  }

  /** Others may wait until this node is ready, so they hear of it at once. */
  tellWhenReady(): void {
    const { peerListener, readiness } = this.#replica;
    this.#readyTimer = this.#env.timers.after(peerListener.heartbeatMs / 2, () => {
      if (!readiness.check().ready) this.tellWhenReady();
      else for (const peer of readiness.peers()) if (peer.isUp) void this.#exchange(peer);
    });
  }

  stop(): void {
    this.#timer?.cancel();
    this.#readyTimer?.cancel();
  }

  /** The last report of each node. */
  get told(): ReadonlyMap<string, ReceivedHealthReport> {
    return this.#told;
  }

  /** Has this peer said that it is ready? A peer of an older version can't say, and counts as ready. */
  isReady(node: NodeId): boolean {
    return this.#saidReady.get(node) ?? this.#deafUntilMs.has(node);
  }

  async #exchange(peer: OutboundPeer): Promise<void> {
    const { clock } = this.#env;
    if ((this.#deafUntilMs.get(peer.node) ?? 0) > clock.monotonicMs()) return;
    try {
      this.#keep(peer.node, await callRpc(peer, CONDITION, this.#own(), TIMEOUT_MS));
    } catch (error) {
      if (!(error instanceof LinkError || error instanceof InputError)) throw error;
      if (error instanceof AnsweredError || error instanceof InputError)
        this.#deafUntilMs.set(peer.node, clock.monotonicMs() + DEAF_MS);
    }
  }

  #own(): HealthReport {
    const { peerListener, readiness, owners } = this.#replica;
    if (owners.others.length <= FRESH_PEERS_MAX) return this.#make();
    // Others decide by `ready` whether their copies are whole, so a change of it is told at once.
    const [nowMs, isReady] = [this.#env.clock.monotonicMs(), readiness.check().ready];
    if (!this.#made || nowMs >= this.#made.untilMs || this.#made.isReady !== isReady)
      this.#made = { condition: this.#make(), isReady, untilMs: nowMs + peerListener.heartbeatMs };
    return this.#made.condition;
  }

  #make(): HealthReport {
    const { checks, ...rest } = this.#ownNow();
    const cut = (text: string): string => text.slice(0, CHECK_CHARS);
    return { ...rest, checks: checks.slice(0, CHECKS_MAX).map(({ name, detail }) => ({ name, detail: cut(detail) })) };
  }

  #keep(node: string, condition: HealthReport, isFollower = false): void {
    this.#saidReady.set(node, condition.ready);
    this.onTold(node, condition);
    if (!isFollower) this.lastHour.note(node, condition);
    this.#told.delete(node);
    this.#told.set(node, { ...condition, atMs: this.#env.clock.wallMs() });
    const [oldest] = this.#told.keys();
    if (oldest !== undefined && this.#told.size > NODES_MAX) this.#told.delete(oldest);
  }
}
