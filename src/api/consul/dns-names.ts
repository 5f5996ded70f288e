import { ipToBytes } from "../../../gossip/index.ts";
import { fromHex, toHex } from "../../kernel/bytes.ts";
import type { Rng } from "../../kernel/rng.ts";
import { type Listed, withOwnerHealth, withTags } from "./catalog.ts";
import { CODE, type DnsAnswer, type DnsQuestion, encodeName, type Reply, TYPE } from "./dns-wire.ts";
import { addressOf, type Instance, statusOf } from "./instance.ts";

// Resolves the DNS names under `consul.` to services, nodes and addresses.

export interface Zone {
  /** This node's region. */
  readonly datacenter: string;
  readonly datacenters: readonly string[];
  /** Returns the same array while the service doesn't change. Rejects if this node can't know the instances now. */
  instancesOf(datacenter: string, name: string): Promise<readonly Listed[]>;
  addressOfNode(datacenter: string, node: string): string | null;
  readonly rng: Rng;
}

const DOMAIN = "consul";
const ZONE = encodeName(DOMAIN) as Uint8Array;
const KINDS: readonly string[] = ["service", "node", "addr"];

/** Limits the lookups for one name, because a node that has just started calls another node for each lookup. */
const LOOKUPS_MAX = 16;

const NO_SUCH_NAME: Reply = { code: CODE.noSuchName, zone: ZONE };
const replyWith = (answers: Iterable<DnsAnswer>): Reply => ({ code: CODE.ok, answers, zone: ZONE });

export async function replyTo({ labels, type }: DnsQuestion, zone: Zone): Promise<Reply> {
  if (labels.at(-1) !== DOMAIN) return { code: CODE.refused };
  const below = labels.slice(0, -1);
  if (below.length === 0) return replyWith(type === TYPE.soa ? [{ zone: ZONE }] : []);
  const datacenter = KINDS.includes(below.at(-1) ?? "") ? zone.datacenter : (below.pop() ?? "");
  if (!zone.datacenters.includes(datacenter)) return NO_SUCH_NAME;
  const kind = below.pop();
  // Resolvers query the shorter names first, and give up if one of those is reported as nonexistent.
  if (kind === undefined || (KINDS.includes(kind) && below.length === 0)) return replyWith([]);
  if (kind === "service") return replyForService(below, type, datacenter, zone);
  const name = below.join(".");
  const ip =
    kind === "node"
      ? ipToBytes(zone.addressOfNode(datacenter, name) ?? "")
      : kind === "addr"
        ? ipInHex(name)
        : undefined;
  return ip ? replyWith(addressesFor(type, [ip])) : NO_SUCH_NAME;
}

function ipInHex(text: string): Uint8Array | undefined {
  return /^(?:[0-9a-f]{8}|[0-9a-f]{32})$/.test(text) ? fromHex(text) : undefined;
}

/** A service and a tag that some labels may stand for. An empty tag means any. */
interface Lookup {
  readonly name: string;
  readonly tag: string;
}

/** Names and tags may both have dots, so labels can be divided in several ways. The shortest name comes first.
 *  @param labels `[tag.]name`, or `_name._tag`, where `_tcp` and `_udp` mean any tag */
function lookupsOf(labels: readonly string[]): Lookup[] {
  const plain = labels.map((_, at) => ({ name: labels.slice(at).join("."), tag: labels.slice(0, at).join(".") }));
  const [, name, tag] = /^_(.+?)\._(.*)$/s.exec(labels.join(".")) ?? [];
  const standard = name === undefined || tag === undefined ? [] : [{ name, tag: tag.replace(/^(?:tcp|udp)$/, "") }];
  return [...standard, ...plain.reverse()].slice(0, LOOKUPS_MAX);
}

/** The instances and addresses from which the answers for a service and a tag are drawn. */
interface Healthy {
  readonly instances: readonly Instance[];
  readonly ips: readonly Uint8Array[];
}

/** Cached by a service's list, and then by tag. When the service changes, the entry is garbage-collected with the old list. */
const healthyByList = new WeakMap<readonly Listed[], Map<string, Healthy>>();

/** Null if no instance has the tag. */
function healthyIn(listed: readonly Listed[], tag: string): Healthy | null {
  const byTag = healthyByList.get(listed) ?? new Map<string, Healthy>();
  const known = byTag.get(tag);
  if (known) return known;
  const tagged = withTags(listed, tag === "" ? [] : [tag]);
  if (tagged.length === 0) return null;
  const instances = withOwnerHealth(tagged)
    .filter(({ instance, isOwnerUp }) => isOwnerUp && statusOf(instance) !== "critical")
    .map(({ instance }) => instance);
  const healthy = {
    instances,
    ips: [...new Set(instances.map(addressOf))].flatMap((address) => ipToBytes(address) ?? []),
  };
  healthyByList.set(listed, byTag.set(tag, healthy));
  return healthy;
}

/** The healthy instances of the first lookup that has any instance. Null if no service has one of the names. */
async function healthyFor(labels: readonly string[], datacenter: string, zone: Zone): Promise<Healthy | null> {
  let isKnown = false;
  for (const { name, tag } of lookupsOf(labels)) {
    const listed = await zone.instancesOf(datacenter, name);
    const healthy = healthyIn(listed, tag);
    if (healthy) return healthy;
    isKnown ||= listed.length > 0;
  }
  return isKnown ? { instances: [], ips: [] } : null;
}

/** False if DNS can't express a service's name: it allows no empty labels, none above 63 characters, and only ASCII. */
export function fitsDns(name: string): boolean {
  const labels = name.split(".");
  return (
    /^[ -~]*$/.test(name) && labels.length < LOOKUPS_MAX && labels.every(({ length }) => length > 0 && length <= 63)
  );
}

async function replyForService(
  labels: readonly string[],
  type: number,
  datacenter: string,
  zone: Zone,
): Promise<Reply> {
  const healthy = await healthyFor(labels, datacenter, zone);
  // `_tag` alone is one of the shorter names that resolvers query first.
  if (healthy === null) return labels[0]?.startsWith("_") && labels.length === 1 ? replyWith([]) : NO_SUCH_NAME;
  if (type === TYPE.srv) return replyWith(inRandomOrder(healthy.instances, serviceAnswerOf, zone.rng));
  return replyWith(inRandomOrder(healthy.ips, (ip) => addressesFor(type, [ip]), zone.rng));
}

/** Shuffles lazily, only as far as the caller reads (Fisher and Yates). */
function* inRandomOrder<T>(all: readonly T[], answersOf: (item: T) => DnsAnswer[], rng: Rng): Generator<DnsAnswer> {
  const moved = new Map<number, T>();
  const at = (index: number): T => moved.get(index) ?? (all[index] as T);
  for (let left = all.length; left > 0; left--) {
    const index = rng.below(left);
    yield* answersOf(at(index));
    moved.set(index, at(left - 1));
  }
}

function addressesFor(type: number, ips: readonly Uint8Array[]): DnsAnswer[] {
  return ips
    .filter(({ length }) => type === TYPE.any || type === (length === 4 ? TYPE.a : TYPE.aaaa))
    .map((ip) => ({ ip }));
}

function serviceAnswerOf(instance: Instance): DnsAnswer[] {
  const ip = ipToBytes(addressOf(instance)) ?? undefined;
  const target = encodeName(ip ? `${toHex(ip)}.addr.${instance.datacenter}.${DOMAIN}` : addressOf(instance));
  const weight = statusOf(instance) === "warning" ? (instance.warningWeight ?? 1) : instance.weight;
  return target ? [{ target, ip, port: instance.port, weight }] : [];
}
