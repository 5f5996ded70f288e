import { compareText } from "../../core/kernel/bytes.ts";
import { groupBy } from "../../core/kernel/group-by.ts";
import type { InstanceHealth } from "./catalog.ts";
import { type Check, type Instance, statusOf } from "./instance.ts";
import type { NodeInfo, NodeList } from "./node-list.ts";
import { arrayOf, type Listing, objectOf, wholeOf } from "./response-cache.ts";
import { catalogView, checkView, healthView, nodeCheckView, nodeView, ownServiceView, serviceView } from "./views.ts";

// The lists of Consul's API that clients can watch.

/** A request for a list, with the instances that it is about. */
export interface ListRequest {
  /** What the path ends with: a service, a node or a state. */
  readonly name: string;
  readonly datacenter: string;
  readonly wantsPassing: boolean;
  readonly all: readonly InstanceHealth[];
  readonly index: number;
  readonly roster: Pick<NodeList, "of" | "inRegion">;
}

export interface List {
  /** `service`: the instances of the service that the path names. `agent`: those of this node. */
  readonly of: "service" | "datacenter" | "agent";
  make(asked: ListRequest): Listing;
}

const isPassing = ({ instance, isOwnerUp }: InstanceHealth): boolean => isOwnerUp && statusOf(instance) === "passing";
const instancesIn = (all: readonly InstanceHealth[]): Instance[] => all.map(({ instance }) => instance);
const checksIn = (all: readonly InstanceHealth[]): (readonly [Instance, Check])[] =>
  all.flatMap(({ instance }) => instance.checks.map((check) => [instance, check] as const));

function healthOfService({ all, wantsPassing, roster }: ListRequest): Listing {
  return arrayOf(wantsPassing ? all.filter(isPassing) : all, (one) => healthView(one, roster.of(one.instance.node)));
}

/** The nodes of the datacenter, and the owners of its instances. */
function nodesOf({ all, datacenter, roster }: ListRequest): NodeInfo[] {
  const nodes = new Set([
    ...roster.inRegion(datacenter).map(({ node }) => node),
    ...all.map((one) => one.instance.node),
  ]);
  return [...nodes].sort(compareText).map((node) => roster.of(node));
}

/** The checks of nodes and of instances that have a state, or all for `any`. */
function checksInState(asked: ListRequest, state: string, nodes = nodesOf(asked)): Listing {
  const serving = new Set(asked.all.flatMap(({ instance, isOwnerUp }) => (isOwnerUp ? [instance.node] : [])));
  const isUp = ({ node, standing }: NodeInfo): boolean => standing === "up" || standing === "cut" || serving.has(node);
  const isAsked = (status: string): boolean => state === "any" || state === status;
  // Proxies watch `any` to learn of all changes, and drop an answer that equals the one before. An instance without checks would get past them.
  const version = state === "any" && { ModifyIndex: asked.index };
  const ofNodes = nodes
    .filter((one) => isAsked(isUp(one) ? "passing" : "critical"))
    .map((one) => ({ ...nodeCheckView(one, isUp(one)), ...version }));
  const ofInstances = checksIn(asked.all).filter(([, { status }]) => isAsked(status));
  return arrayOf([...ofNodes, ...ofInstances], (one) => (Array.isArray(one) ? checkView(one[0], one[1]) : one));
}

const ownedBy = ({ all, name }: ListRequest): InstanceHealth[] => all.filter(({ instance }) => instance.node === name);
const namedNode = (asked: ListRequest): NodeInfo[] => nodesOf(asked).filter(({ node }) => node === asked.name);

/** A node with its services; null for an unknown one. */
function nodeWith(asked: ListRequest, servicesOf: (owned: readonly Instance[]) => Listing): Listing {
  const [[facts], owned] = [namedNode(asked), instancesIn(ownedBy(asked))];
  if (!facts) return wholeOf(null);
  const node = nodeView(facts, owned[0] ?? { nodeAddress: facts.address, datacenter: asked.datacenter });
  const services = servicesOf(owned);
  return {
    ...services,
    open: `{"Node":${JSON.stringify(node)},"Services":${services.open}`,
    close: `${services.close}}`,
  };
}

/** Its items are the instances, because the tags of one service can be too many for a turn of the event loop. */
function tagsByService({ all }: ListRequest): Listing {
  const instances = [...groupBy(instancesIn(all), ({ name }) => name).values()].flat();
  /** By place: the tags that no earlier instance of the service has, and whether any tag comes before them. */
  const added: { readonly tags: readonly string[]; readonly follows: boolean }[] = [];
  const seen = new Set<string>();
  const textAt = (place: number): string => {
    const { name, tags } = instances[place] as Instance;
    const [isFirst, isLast] = [instances[place - 1]?.name !== name, instances[place + 1]?.name !== name];
    added[place] ??= { follows: seen.size > 0, tags: tags.filter((tag) => !seen.has(tag) && seen.add(tag)) };
    if (isLast && place === added.length - 1) seen.clear();
    const own = added[place];
    const open = isFirst ? `${place === 0 ? "" : ","}${JSON.stringify(name)}:[` : "";
    const comma = own.follows && own.tags.length > 0 ? "," : "";
    return open + comma + JSON.stringify(own.tags).slice(1, -1) + (isLast ? "]" : "");
  };
  const readCharsAt = (place: number): number => instances[place]?.tags.reduce((sum, tag) => sum + tag.length, 0) ?? 0;
  return { open: "{", close: "}", length: instances.length, textAt, readCharsAt };
}

function members({ datacenter, roster }: ListRequest): Listing {
  const nodes = roster.inRegion(datacenter).sort((a, b) => compareText(a.node, b.node));
  return arrayOf(nodes, (one) => nodeView(one, { nodeAddress: one.address, datacenter }));
}

const ofService = (make: List["make"]): List => ({ of: "service", make });
const ofDatacenter = (make: List["make"]): List => ({ of: "datacenter", make });
const ofAgent = (make: List["make"]): List => ({ of: "agent", make });

/** By the path after `/v1/`, without the name at its end. */
export const LISTS: ReadonlyMap<string, List> = new Map(
  Object.entries({
    "health/service/": ofService(healthOfService),
    "health/checks/": ofService(({ all }) => arrayOf(checksIn(all), (one) => checkView(...one))),
    "health/state/": ofDatacenter((asked) => checksInState(asked, asked.name)),
    "health/node/": ofDatacenter((asked) => checksInState({ ...asked, all: ownedBy(asked) }, "any", namedNode(asked))),
    "catalog/service/": ofService(({ all, roster }) =>
      arrayOf(all, (one) => catalogView(one, roster.of(one.instance.node))),
    ),
    "catalog/services": ofDatacenter(tagsByService),
    "catalog/nodes": ofDatacenter(members),
    "catalog/node/": ofDatacenter((asked) =>
      nodeWith(asked, (owned) => objectOf(owned, (one) => [one.id, serviceView(one)])),
    ),
    "catalog/node-services/": ofDatacenter((asked) => nodeWith(asked, (owned) => arrayOf(owned, serviceView))),
    "agent/services": ofAgent(({ all }) => objectOf(instancesIn(all), (one) => [one.id, ownServiceView(one)])),
    "agent/checks": ofAgent(({ all }) => objectOf(checksIn(all), (one) => [one[1].id, checkView(...one)])),
  }),
);
