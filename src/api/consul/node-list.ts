import type { BucketMirror } from "../../db/api.ts";
import { fromUtf8, toHex, utf8 } from "../../kernel/bytes.ts";
import { splitHostPort } from "../../kernel/host-port.ts";
import { type GatewayParts, inBackground } from "../gateway/gateway.ts";
import type { GatewayRpc } from "../gateway/rpc.ts";
import { type Liveness, NodeLiveness } from "./node-liveness.ts";

/** The request that asks a node whether it runs checks. Nodes of 0.2.0 expect exactly this text. */
export const RUNS_CHECKS = 'checks/{"deregister":""}';
const POLL_EVERY_MS = 10_000;

/** What this node knows of a node that holds data or owns instances. */
export interface NodeInfo {
  readonly node: string;
  /** A UUID that is the same at all nodes and after each restart. Clients use it as a key. */
  readonly uuid: string;
  /** Null for a node that holds no data. */
  readonly region: string | null;
  /** Empty until gossip has reported it. */
  readonly address: string;
  readonly standing: Liveness;
  /** True if the removal of the node from the cluster is committed. */
  readonly isRemoved: boolean;
  /** Since when (monotonic) the node is neither a member nor alive, like the nodes of a cluster whose backup was restored here. */
  readonly unknownSinceMs: number | null;
  readonly joinedMs: number;
  /** When this node last saw one of these fields change. */
  readonly changedMs: number;
}

const COMPARED = ["region", "address", "standing", "isRemoved", "unknownSinceMs", "joinedMs"] as const;

/** The information about nodes that Consul responses show. It changes only in `refresh`, so that no response changes without its index. */
export class NodeList {
  readonly #parts: GatewayParts;
  readonly #rpc: GatewayRpc;
  readonly #mirror: Pick<BucketMirror, "isServed">;
  readonly #liveness: NodeLiveness;
  readonly #infos = new Map<string, NodeInfo>();
  /** Nodes that have reported that their Consul port is off, or that the bucket's home refuses them. No node runs the checks of
   *  their instances. */
  readonly #withoutChecks = new Set<string>();
  #alive: ReadonlySet<string> = new Set();
  #addresses: ReadonlyMap<string, string | undefined> = new Map();
  #polledMs = Number.NEGATIVE_INFINITY;

  constructor(parts: GatewayParts, rpc: GatewayRpc, mirror: Pick<BucketMirror, "isServed">) {
    this.#mirror = mirror;
    this.#parts = parts;
    this.#rpc = rpc;
    this.#liveness = new NodeLiveness(parts.replica.region);
  }

  get runsChecks(): boolean {
    return Boolean(this.#parts.config.settings["consul.bind"]) && this.#mirror.isServed;
  }

  of(node: string): NodeInfo {
    const info = this.#infos.get(node) ?? this.#buildInfo(node, undefined);
    this.#infos.set(node, info);
    return info;
  }

  inRegion(region: string): NodeInfo[] {
    return [...this.#infos.values()].filter((info) => info.region === region);
  }

  /** The time since the last contact with an unreachable region; null if the region is reachable. */
  silenceOf(region: string): number | null {
    return this.#liveness.silenceOf(region, this.#parts.env.clock.wallMs());
  }

  /** Returns the previous and the current info of each node that has changed. @param owning the nodes that own instances */
  refresh(owning: readonly string[]): NodeInfo[] {
    const { env, replica } = this.#parts;
    const members = this.#parts.members();
    this.#alive = new Set(members.flatMap(({ id, state }) => (state === "alive" ? [id] : [])));
    this.#addresses = new Map(members.map(({ id, meta }) => [id, splitHostPort(meta.get("client") ?? "")?.host]));
    const others = replica.heard().map(({ node, region, isSilent, heardMs }) => {
      return { node, region, heardMs, isReached: !isSilent || this.#alive.has(node) };
    });
    this.#liveness.update(others, env.clock.wallMs());
    this.#pollRunsChecks(owning);
    const wanted = new Set([...owning, ...replica.owners.all.map(({ id }) => id)]);
    return [...new Set([...wanted, ...this.#infos.keys()])].flatMap((node) => {
      const previous = this.#infos.get(node);
      const current = this.#buildInfo(node, previous);
      const isSame = previous && COMPARED.every((field) => previous[field] === current[field]);
      if (wanted.has(node)) this.#infos.set(node, isSame ? previous : current);
      else this.#infos.delete(node);
      return isSame ? [] : [previous ?? current, current];
    });
  }

  #pollRunsChecks(owning: readonly string[]): void {
    const { env } = this.#parts;
    if (env.clock.monotonicMs() - this.#polledMs < POLL_EVERY_MS) return;
    this.#polledMs = env.clock.monotonicMs();
    for (const node of this.#withoutChecks) if (!owning.includes(node)) this.#withoutChecks.delete(node);
    for (const node of owning.filter((owner) => this.#liveness.of(owner) === "up")) {
      const request = this.#rpc.call(node, RUNS_CHECKS).then((response) => {
        if (response?.status === 200 && fromUtf8(response.body as Uint8Array) === "false")
          this.#withoutChecks.add(node);
        else if (response) this.#withoutChecks.delete(node);
      });
      inBackground(env, "services.not-asked", request);
    }
  }

  #buildInfo(node: string, previous: NodeInfo | undefined): NodeInfo {
    const { config, env, plane, replica } = this.#parts;
    const { state } = plane;
    const member = state?.members.get(node);
    const isUnknownNode = Boolean(state) && !member && !this.#alive.has(node) && node !== replica.node;
    return {
      node,
      uuid: previous?.uuid ?? uuidOf(env.sha256(utf8(JSON.stringify(["node", config.cluster.id, node])))),
      region: replica.owners.all.find(({ id }) => id === node)?.region ?? null,
      address: this.#addresses.get(node) ?? previous?.address ?? "",
      standing: this.#livenessOf(node) ?? (isUnknownNode ? "down" : "doubtful"),
      isRemoved: !member && state?.removed.ids.has(node) === true,
      unknownSinceMs: isUnknownNode ? (previous?.unknownSinceMs ?? env.clock.monotonicMs()) : null,
      joinedMs: member?.joinedAtMs ?? 0,
      changedMs: Math.max(Math.floor(env.clock.wallMs()), (previous?.changedMs ?? 0) + 1),
    };
  }

  #livenessOf(node: string): Liveness | undefined {
    if (node === this.#parts.replica.node) return this.runsChecks ? "up" : "down";
    return this.#withoutChecks.has(node) ? "down" : this.#liveness.of(node);
  }
}

/** Version 8 of RFC 9562, which is for UUIDs that are made from a hash. */
function uuidOf(hash: Uint8Array): string {
  return toHex(hash).replace(/^(.{8})(.{4}).(.{3}).(.{3})(.{12}).*/, "$1-$2-8$3-8$4-$5");
}
