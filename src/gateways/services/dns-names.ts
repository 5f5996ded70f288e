import { ipToBytes } from "../../../gossip/index.ts";
import { fromHex, toHex } from "../../kernel/bytes.ts";
import type { Rng } from "../../kernel/rng.ts";
import { judged, type Listed, withTags } from "./catalog.ts";
import { type Answer, CODE, encodeName, type Question, type Reply, TYPE } from "./dns-wire.ts";
import { addressOf, type Instance, statusOf } from "./instance.ts";

// The names under `consul.`, and their answers.

export interface Zone {
  /** This node's region. */
  readonly datacenter: string;
  readonly datacenters: readonly string[];
  /** Rejects if this node can't know the instances now. */
  instancesOf(datacenter: string, name: string): Promise<readonly Listed[]>;
  addressOfNode(datacenter: string, node: string): string | null;
  readonly rng: Rng;
}

const DOMAIN = "consul";
const ZONE = encodeName(DOMAIN) as Uint8Array;
const KINDS: readonly string[] = ["service", "node", "addr"];

const NO_SUCH_NAME: Reply = { code: CODE.noSuchName, zone: ZONE };
const replyWith = (answers: readonly Answer[]): Reply => ({ code: CODE.ok, answers, zone: ZONE });

export async function replyTo({ labels, type }: Question, zone: Zone): Promise<Reply> {
  if (labels.at(-1) !== DOMAIN) return { code: CODE.refused };
  const below = labels.slice(0, -1);
  if (below.length === 0) return replyWith(type === TYPE.soa ? [{ zone: ZONE }] : []);
  const datacenter = KINDS.includes(below.at(-1) ?? "") ? zone.datacenter : (below.pop() ?? "");
  if (!zone.datacenters.includes(datacenter)) return NO_SUCH_NAME;
  const kind = below.pop();
  // Resolvers ask for the shorter names first, and give up if one of them is called missing.
  if (kind === undefined || (KINDS.includes(kind) && below.length === 0)) return replyWith([]);
  if (kind === "service") return ofService(below, type, datacenter, zone);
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

/** @param labels `[tag.]name`, or `_name._tag`, where `_tcp` and `_udp` mean any tag */
async function ofService(labels: readonly string[], type: number, datacenter: string, zone: Zone): Promise<Reply> {
  const [first = "", second = ""] = labels;
  if (labels.length === 1 && first.startsWith("_")) return replyWith([]);
  const isStandard = labels.length === 2 && first.startsWith("_") && second.startsWith("_");
  const name = isStandard ? first.slice(1) : (labels.at(-1) ?? "");
  const tag = isStandard ? second.replace(/^_(?:tcp$|udp$)?/, "") : labels.slice(0, -1).join(".");
  const listed = await zone.instancesOf(datacenter, name);
  if (listed.length === 0) return NO_SUCH_NAME;
  const healthy = judged(withTags(listed, tag === "" ? [] : [tag]))
    .filter(({ instance, isOwnerUp }) => isOwnerUp && statusOf(instance) !== "critical")
    .map(({ instance }) => ({ instance, place: zone.rng.u32() }))
    .sort((a, b) => a.place - b.place)
    .map(({ instance }) => instance);
  if (type === TYPE.srv) return replyWith(healthy.flatMap(serviceAnswerOf));
  return replyWith(
    addressesFor(
      type,
      [...new Set(healthy.map(addressOf))].flatMap((address) => ipToBytes(address) ?? []),
    ),
  );
}

function addressesFor(type: number, ips: readonly Uint8Array[]): Answer[] {
  return ips
    .filter(({ length }) => type === TYPE.any || type === (length === 4 ? TYPE.a : TYPE.aaaa))
    .map((ip) => ({ ip }));
}

function serviceAnswerOf(instance: Instance): Answer[] {
  const ip = ipToBytes(addressOf(instance)) ?? undefined;
  const target = encodeName(ip ? `${toHex(ip)}.addr.${instance.datacenter}.${DOMAIN}` : addressOf(instance));
  const weight = statusOf(instance) === "warning" ? 1 : instance.weight;
  return target ? [{ target, ip, port: instance.port, weight }] : [];
}
