import { InputError } from "../../kernel/assert.ts";
import type { NodeId } from "../../kernel/ids.ts";
import type { Env, Timer } from "../../runtime/env/env.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import { callRpc } from "../../runtime/transport/rpc.ts";
import { isRelayed } from "../relay/topology.ts";
import type { Replica } from "../replica.ts";
import { CHECK_CHARS, CHECKS_MAX, CONDITION } from "../sync/messages.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import type { HealthReport, ReceivedHealthReport } from "../types/status.ts";
import { LoadHistory } from "./load-history.ts";

// The periodic exchange of health reports, so that any node can show the state of the whole cluster.

/** The number of heartbeats between two reports. Higher: problems on other nodes appear later; lower: more small
 *  messages, one for each pair of nodes. */
const REPORT_EVERY = 5;
/** The same between regions that use relays, as long as nothing but the load changes. Each step of the load history
 *  still gets one. */
const REPORT_RELAYED_EVERY = 12.5;
const TIMEOUT_MS = 5_000;
/** Members and followers come and go. Above this number the oldest report is forgotten. */
const NODES_MAX = 1_024;
/** Building a report examines each peer. With more peers than this, one report is reused for a heartbeat: otherwise a
 *  node's work would grow with the square of the number of peers. */
export const FRESH_PEERS_MAX = 4;

/** The reports that nodes exchange about themselves, so that any node can show the problems of all. Reports are small,
 *  bounded and timestamped. Each request carries the caller's report, so one call updates both nodes. */
export class HealthReports {
  readonly #env: Env;
  readonly #replica: Replica;
  readonly #currentReport: () => HealthReport;
  readonly #received = new Map<string, ReceivedHealthReport>();
  readonly lastHour: LoadHistory;
  /** By peer: has it reported being ready on its current link? Its previous process may have had more data. */
  readonly #reportedReady = new Map<string, boolean>();
  /** Called with each received report and its sender. */
  onReport: (node: string, condition: HealthReport) => void = () => {};
  #cached: { readonly condition: HealthReport; readonly isReady: boolean; readonly untilMs: number } | null = null;
  /** The last periodic report, without its numbers. */
  #state = "";
  #timer: Timer | null = null;
  #readyTimer: Timer | null = null;

  constructor(env: Env, replica: Replica, currentReport: () => HealthReport) {
    this.#env = env;
    this.#replica = replica;
    this.#currentReport = currentReport;
    this.lastHour = new LoadHistory(env.clock);
    replica.peerListener.rpc.handle(CONDITION, (report, { node, follows }) => {
      this.#record(node, report, follows !== undefined);
      return this.#ownReport();
    });
    replica.subscribe((event) => {
      if (event.kind !== "link" || event.state !== "up") return;
      this.#reportedReady.delete(event.peer);
      const peer = replica.readiness.peers().find(({ node }) => node === event.peer);
      if (peer) void this.#exchange(peer);
    });
  }

  start(): void {
    const { peerListener, readiness } = this.#replica;
    this.#timer = this.#env.timers.after(REPORT_EVERY * peerListener.heartbeatMs, () => {
      const own = this.#currentReport();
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
    const sinceMs = this.#env.clock.wallMs() - (this.#received.get(node)?.atMs ?? 0);
    return sinceMs < 0 || sinceMs >= REPORT_RELAYED_EVERY * peerListener.heartbeatMs;
  }

  /** Other nodes may be waiting for this node to become ready, so it reports that at once. */
  reportWhenReady(): void {
    const { peerListener, readiness } = this.#replica;
    this.#readyTimer = this.#env.timers.after(peerListener.heartbeatMs / 2, () => {
      if (!readiness.check().ready) this.reportWhenReady();
      else for (const peer of readiness.peers()) if (peer.isUp) void this.#exchange(peer);
    });
  }

  stop(): void {
    this.#timer?.cancel();
    this.#readyTimer?.cancel();
  }

  /** The last report of each node. */
  get received(): ReadonlyMap<string, ReceivedHealthReport> {
    return this.#received;
  }

  /** Has this peer reported being ready? */
  isReady(node: NodeId): boolean {
    return this.#reportedReady.get(node) ?? false;
  }

  async #exchange(peer: OutboundPeer): Promise<void> {
    try {
      this.#record(peer.node, await callRpc(peer, CONDITION, this.#ownReport(), TIMEOUT_MS));
    } catch (error) {
      if (!(error instanceof LinkError || error instanceof InputError)) throw error;
    }
  }

  #ownReport(): HealthReport {
    const { peerListener, readiness, owners } = this.#replica;
    if (owners.others.length <= FRESH_PEERS_MAX) return this.#buildReport();
    // Peers use `ready` to decide whether their replicas are complete, so a change is reported at once.
    const nowMs = this.#env.clock.monotonicMs();
    const isReady = readiness.check().ready;
    if (!this.#cached || nowMs >= this.#cached.untilMs || this.#cached.isReady !== isReady)
      this.#cached = { condition: this.#buildReport(), isReady, untilMs: nowMs + peerListener.heartbeatMs };
    return this.#cached.condition;
  }

  #buildReport(): HealthReport {
    const { checks, ...rest } = this.#currentReport();
    const truncate = (text: string): string => text.slice(0, CHECK_CHARS);
    return {
      ...rest,
      checks: checks.slice(0, CHECKS_MAX).map(({ name, detail }) => ({ name, detail: truncate(detail) })),
    };
  }

  #record(node: string, condition: HealthReport, isFollower = false): void {
    this.#reportedReady.set(node, condition.ready);
    this.onReport(node, condition);
    if (!isFollower) this.lastHour.note(node, condition);
    this.#received.delete(node);
    this.#received.set(node, { ...condition, atMs: this.#env.clock.wallMs() });
    const [oldest] = this.#received.keys();
    if (oldest !== undefined && this.#received.size > NODES_MAX) this.#received.delete(oldest);
  }
}
