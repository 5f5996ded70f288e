import { fromUtf8, toHex, utf8 } from "../../core/kernel/bytes.ts";
import { splitHostPort } from "../../core/kernel/host-port.ts";
import type { BucketMirror } from "../../db/api.ts";
import { type GatewayParts, inBackground } from "../gateway/gateway.ts";
import type { GatewayRpc } from "../gateway/rpc.ts";
import { type Liveness, NodeLiveness } from "./node-liveness.ts";

/** Asks a node whether it runs checks. Earlier versions take it for an order about an id that no instance has, and refuse it. */
export const RUNS_CHECKS = 'checks/{"deregister":""}';
const ASK_EVERY_MS = 10_000;

/** What this node knows of a node that holds data or owns instances. */
export interface NodeInfo {
  readonly node: string;
  /** A UUID that is the same at all nodes and after each restart. Clients use it as a key. */
  readonly uuid: string;
  /** Null for a node that holds no data. */
  readonly region: string | null;
  /** Empty if gossip hasn't told it. */
  readonly address: string;
  readonly standing: Liveness;
  /** True if the cluster has agreed that the node is no member any more. */
  readonly isRemoved: boolean;
  /** Since when (monotonic) the node is neither a member nor alive, like the nodes of a cluster whose backup was restored here. */
  readonly strangerSinceMs: number | null;
  readonly joinedMs: number;
  /** When this node saw one of these facts change. */
  readonly changedMs: number;
}

const COMPARED = ["region", "address", "standing", "isRemoved", "strangerSinceMs", "joinedMs"] as const;

/** The facts about nodes that answers show. They change only in `look`, so that no answer changes without its index. */
export class NodeList {
  readonly #parts: GatewayParts;
  readonly #elsewhere: GatewayRpc;
  readonly #mirror: Pick<BucketMirror, "isServed">;
  readonly #standings: NodeLiveness;
  readonly #facts = new Map<string, NodeInfo>();
  /** Nodes that have said that their port for Consul is off, or that the bucket's home refuses them. Nobody runs the checks of
   *  their instances. */
  readonly #withoutChecks = new Set<string>();
  #alive: ReadonlySet<string> = new Set();
  #addresses: ReadonlyMap<string, string | undefined> = new Map();
  #askedMs = Number.NEGATIVE_INFINITY;

  constructor(parts: GatewayParts, elsewhere: GatewayRpc, mirror: Pick<BucketMirror, "isServed">) {
    this.#mirror = mirror;
    this.#parts = parts;
    this.#elsewhere = elsewhere;
    this.#standings = new NodeLiveness(parts.replica.region);
  }

  get runsChecks(): boolean {
    return Boolean(this.#parts.config.settings["consul.bind"]) && this.#mirror.isServed;
  }

  of(node: string): NodeInfo {
    const facts = this.#facts.get(node) ?? this.#factsOf(node, undefined);
    this.#facts.set(node, facts);
    return facts;
  }

  inRegion(region: string): NodeInfo[] {
    return [...this.#facts.values()].filter((one) => one.region === region);
  }

  /** For how long nothing was heard of a region that can't be reached; null if it can. */
  silenceOf(region: string): number | null {
    return this.#standings.silenceOf(region, this.#parts.env.clock.wallMs());
  }

  /** Returns the earlier and the present facts of each node that has changed. @param owning the nodes that own instances */
  look(owning: readonly string[]): NodeInfo[] {
    const { env, replica } = this.#parts;
    const members = this.#parts.members();
    this.#alive = new Set(members.flatMap(({ id, state }) => (state === "alive" ? [id] : [])));
    this.#addresses = new Map(members.map(({ id, meta }) => [id, splitHostPort(meta.get("client") ?? "")?.host]));
    const others = replica.heard().map(({ node, region, isSilent, heardMs }) => {
      return { node, region, heardMs, isReached: !isSilent || this.#alive.has(node) };
    });
    this.#standings.see(others, env.clock.wallMs());
    this.#askAboutChecks(owning);
    const wanted = new Set([...owning, ...replica.owners.all.map(({ id }) => id)]);
    return [...new Set([...wanted, ...this.#facts.keys()])].flatMap((node) => {
      const before = this.#facts.get(node);
      const now = this.#factsOf(node, before);
      const isSame = before && COMPARED.every((fact) => before[fact] === now[fact]);
      if (wanted.has(node)) this.#facts.set(node, isSame ? before : now);
      else this.#facts.delete(node);
      return isSame ? [] : [before ?? now, now];
    });
  }

  #askAboutChecks(owning: readonly string[]): void {
    const { env } = this.#parts;
    if (env.clock.monotonicMs() - this.#askedMs < ASK_EVERY_MS) return;
    this.#askedMs = env.clock.monotonicMs();
    for (const node of this.#withoutChecks) if (!owning.includes(node)) this.#withoutChecks.delete(node);
    for (const node of owning.filter((one) => this.#standings.of(one) === "up")) {
      const asking = this.#elsewhere.ask(node, RUNS_CHECKS).then((answer) => {
        if (answer?.status === 200 && fromUtf8(answer.body as Uint8Array) === "false") this.#withoutChecks.add(node);
        else if (answer) this.#withoutChecks.delete(node);
      });
      inBackground(env, "services.not-asked", asking);
    }
  }

  #factsOf(node: string, before: NodeInfo | undefined): NodeInfo {
    const { config, env, plane, replica } = this.#parts;
    const { state } = plane;
    const member = state?.members.get(node);
    const isStranger = Boolean(state) && !member && !this.#alive.has(node) && node !== replica.node;
    return {
      node,
      uuid: before?.uuid ?? uuidOf(env.sha256(utf8(JSON.stringify(["node", config.cluster.id, node])))),
      region: replica.owners.all.find(({ id }) => id === node)?.region ?? null,
      address: this.#addresses.get(node) ?? before?.address ?? "",
      standing: this.#standingOf(node) ?? (isStranger ? "down" : "doubtful"),
      isRemoved: !member && state?.removed.ids.has(node) === true,
      strangerSinceMs: isStranger ? (before?.strangerSinceMs ?? env.clock.monotonicMs()) : null,
      joinedMs: member?.joinedAtMs ?? 0,
      changedMs: Math.max(Math.floor(env.clock.wallMs()), (before?.changedMs ?? 0) + 1),
    };
  }

  #standingOf(node: string): Liveness | undefined {
    if (node === this.#parts.replica.node) return this.runsChecks ? "up" : "down";
    return this.#withoutChecks.has(node) ? "down" : this.#standings.of(node);
  }
}

/** Version 8 of RFC 9562, which is for UUIDs that are made from a hash. */
function uuidOf(hash: Uint8Array): string {
  return toHex(hash).replace(/^(.{8})(.{4}).(.{3}).(.{3})(.{12}).*/, "$1-$2-8$3-8$4-$5");
}
