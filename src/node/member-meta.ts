import type { GossipConfig, MemberEvent } from "../../gossip/drivers/gossip-host.ts";
import { contactTag, encodeTags, estimatedRttMs } from "../../gossip/index.ts";
import type { MemberChange, MemberEvents, MemberView, SeedSourceState } from "../api/http/deps.ts";
import { type PeerTags, parseSuffrage, parseTag } from "../cluster/control-plane/gossip-tags.ts";
import type { MemberList } from "../cluster/followers/relayed-members.ts";
import { InputError } from "../kernel/assert.ts";
import { toHex, utf8 } from "../kernel/bytes.ts";
import type { Sha256 } from "../kernel/hashing.ts";
import { type ActorId, NAME, type NodeId, type Region } from "../kernel/ids.ts";
import { ELECTION_TAG, electionTag } from "../runtime/config/election.ts";
import { LABELS_TAG, nodeLabels } from "../runtime/config/node-labels.ts";
import type { Config } from "../runtime/config/types.ts";
import type { Address, Env, Listener } from "../runtime/env/env.ts";
import { formatAddress, parseAddress } from "../runtime/env/env.ts";

// Translates between gossip's tags and what a node knows of members: addresses, regions and roles.

/** The tags that this node gossips about itself, at most 512 bytes: its location and its addresses. */
export function metaOf(
  config: Config,
  actor: ActorId,
  at: { readonly client: Pick<Listener, "local">; readonly peer: Listener | null },
  sha256: Sha256,
): Map<string, string> {
  const election = electionTag(config.settings);
  const labels = nodeLabels.show(config.settings["node.labels"]);
  return new Map([
    ["id", config.node.id],
    ["actor", actor],
    ["region", config.node.region],
    ["zone", config.node.zone],
    ["client", advertised(config.client, at.client)],
    ...(at.peer ? [["peer", advertised(config.peer, at.peer)] as const] : []),
    ["proto", "1-1"],
    // Enough to distinguish two clusters in one pool.
    ["cluster", toHex(sha256(utf8(config.cluster.id)).subarray(0, 4))],
    ...(election === "" ? [] : [[ELECTION_TAG, election] as const]),
    ...(labels === "" ? [] : [[LABELS_TAG, labels] as const]),
    ...[...config.gossip.advertiseTo].map(([region, to]): Tag => [contactTag(region), formatAddress(to)]),
    ...[...config.peer.advertiseTo].map(([region, to]): Tag => [`peer.${region}`, formatAddress(to)]),
  ]);
}

type Tag = [string, string];

/** Space reserved for the tags that gossip and the control plane add while the node runs. */
const LATER_TAGS_BYTES = 80;

/** Throws InputError `bad-config` if labels use the space reserved for later tags. Otherwise the node would fail on becoming the leader. */
export function checkLabelsFit(meta: ReadonlyMap<string, string>): void {
  if (!meta.has(LABELS_TAG)) return;
  try {
    encodeTags(new Map(meta).set("", " ".repeat(LATER_TAGS_BYTES)));
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    throw new InputError(
      "bad-config",
      `node.labels don't fit into gossip beside this node's names and addresses: ${error.message}`,
    );
  }
}

/** The address at which others reach a listener: the configured one, with the actual port if none was configured. */
function advertised({ advertise }: { readonly advertise: Address }, { local }: Pick<Listener, "local">): string {
  return formatAddress(advertise.port === 0 ? { host: advertise.host, port: local.port } : advertise);
}

/** The address of a node's peer port according to gossip, or null. For a node that has left, only its address for this region is used:
 *  the committed address, which is dialled otherwise, is meant for other regions. */
export function peerAddressOf(gossip: MemberList | null, node: NodeId): Address | null {
  const member = gossip?.member(node);
  const region = gossip?.self.meta.get("region") ?? "";
  const general = member?.state === "left" ? null : usableAddress(member?.meta.get("peer"));
  return usableAddress(member?.meta.get(`peer.${region}`)) ?? general;
}

/** What the other nodes of this cluster gossip about their role in the control plane. Serf agents and other members of the pool have
 *  no such role. */
export function neighboursOf(gossip: MemberList | null): PeerTags[] {
  const cluster = gossip?.self.meta.get("cluster");
  const isOurs = ({ name, meta }: { readonly name: string; readonly meta: ReadonlyMap<string, string> }): boolean =>
    name !== gossip?.self.name && meta.get("cluster") === cluster && isPeer(name, meta);
  const others = gossip?.members().filter(isOurs) ?? [];
  return others.map(({ name, meta, state, stateChangedMs }) => ({
    id: name,
    region: meta.get("region") ?? "",
    zone: meta.get("zone") ?? "",
    isAlive: state === "alive",
    sinceMs: stateChangedMs,
    state: parseTag(meta.get("ctl")),
    leads: countIn(meta.get("lead")),
    expects: countIn(meta.get("boot")),
    suffrage: parseSuffrage(meta.get("seat")),
  }));
}

function isPeer(name: string, meta: ReadonlyMap<string, string>): boolean {
  return NAME.test(name) && meta.get("id") === name && NAME.test(meta.get("region") ?? "");
}

function countIn(text: string | undefined): number | null {
  return text !== undefined && /^\d{1,15}$/.test(text) ? Number(text) : null;
}

/** Gossiped data is not validated, so a malformed address is ignored. */
function usableAddress(text: string | undefined): Address | null {
  if (text === undefined) return null;
  try {
    const address = parseAddress(text);
    return address.port === 0 ? null : address;
  } catch (error) {
    if (error instanceof InputError) return null;
    throw error;
  }
}

/** The region of each address that the configuration or gossip has named, for the development network shaper. */
export class Regions {
  readonly #regions = new Map<string, string>();
  readonly #isUsed: boolean;

  constructor(config: Config) {
    this.#isUsed = config.dev;
    for (const { region, peer } of config.cluster.owners) if (peer) this.#regions.set(formatAddress(peer), region);
  }

  of(address: Address): string | undefined {
    return this.#regions.get(formatAddress(address));
  }

  learn(view: MemberView): void {
    if (!this.#isUsed) return;
    for (const text of [view.gossipAddress, view.meta.get("peer")])
      if (text !== undefined) this.#regions.set(text, view.region);
  }
}

/** The members as the HTTP API shows them. Listeners can subscribe to changes. */
export class Members implements MemberEvents {
  readonly #gossip: () => MemberList | null;
  readonly #env: Env;
  readonly #regions: Regions;
  readonly #listeners = new Set<(member: MemberView, change: MemberChange) => void>();

  constructor(gossip: () => MemberList | null, env: Env, regions: Regions) {
    this.#gossip = gossip;
    this.#env = env;
    this.#regions = regions;
  }

  views(): MemberView[] {
    return (this.#gossip()?.members() ?? []).map((member) => this.#view(member));
  }

  seedSources(): SeedSourceState[] {
    const nowMs = this.#env.clock.monotonicMs();
    return (this.#gossip()?.seedSources() ?? []).map(({ nextTryMs, addresses, ...rest }) => ({
      ...rest,
      addresses: addresses.map(formatAddress),
      nextTryInMs: nextTryMs === null ? null : Math.max(0, Math.round(nextTryMs - nowMs)),
    }));
  }

  /** Addresses of the other live members, which are useful after a restart. */
  othersAlive(): string[] {
    const gossip = this.#gossip();
    const others = gossip?.members().filter(({ name, state }) => state === "alive" && name !== gossip.self.name) ?? [];
    return others.map(({ contact }) => formatAddress(contact));
  }

  #view(member: ReturnType<MemberList["members"]>[number]): MemberView {
    const ageMs = this.#env.clock.monotonicMs() - member.stateChangedMs;
    const view: MemberView = {
      id: member.name as NodeId,
      region: (member.meta.get("region") ?? "unknown") as Region,
      state: member.state,
      incarnation: member.incarnation,
      gossipAddress: member.address.port === 0 ? "" : formatAddress(member.address),
      meta: member.meta,
      rttMs: member.rttMs,
      estimatedRttMs: this.estimateRttMs(this.#gossip()?.self.name ?? "", member.name),
      directLoss: member.directLoss,
      accusers: member.accusers,
      sinceMs: this.#env.clock.wallMs() - ageMs,
    };
    this.#regions.learn(view);
    return view;
  }

  /** Estimates by coordinates, so also between two members that never measured each other. Null if one of them is unknown or
   *  hasn't sent a coordinate yet. */
  estimateRttMs(from: string, to: string): number | null {
    const gossip = this.#gossip();
    const [a, b] = [gossip?.member(from)?.coordinate, gossip?.member(to)?.coordinate];
    return a && b && from !== to ? estimatedRttMs(a, b) : null;
  }

  onEvent(event: MemberEvent): void {
    const member = this.#gossip()?.member(event.name);
    this.#env.log[event.kind === "member-dead" || event.kind === "conflict" ? "warn" : "info"](`gossip.${event.kind}`, {
      member: event.name,
    });
    if (!member) return;
    const view = this.#view(member);
    const change = { kind: event.kind, ...("by" in event && { by: event.by }) };
    for (const listener of this.#listeners) listener(view, change);
  }

  subscribe(listener: (member: MemberView, change: MemberChange) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }
}

/** @param memory what gossip remembers across a restart */
export function gossipConfig(
  { node, gossip, cluster }: Config,
  memory: { keys(): readonly Uint8Array[]; addresses(): string[] },
): GossipConfig {
  return {
    name: node.id,
    bind: gossip.bind,
    advertise: gossip.advertise,
    label: gossip.label,
    compress: gossip.compress,
    keys: memory.keys(),
    verifyIncoming: gossip.verifyIncoming,
    verifyOutgoing: gossip.verifyOutgoing,
    profile: gossip.profile,
    seeds: cluster.seeds,
    lookups: cluster.lookups,
    remembered: memory.addresses(),
  };
}
