import { compareText } from "../../kernel/bytes.ts";
import type { InstanceHealth } from "./catalog.ts";
import { type Check, type Instance, statusOf } from "./instance.ts";
import type { NodeInfo, NodeList } from "./node-list.ts";
import { arrayOf, type Listing, listingOfValue, objectOf } from "./response-cache.ts";
import { catalogView, checkView, healthView, nodeCheckView, nodeView, ownServiceView, serviceView } from "./views.ts";

// Builds the lists of Consul's API that clients can watch.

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
  make(request: ListRequest): Listing;
}

const isPassing = ({ instance, isOwnerUp }: InstanceHealth): boolean => isOwnerUp && statusOf(instance) === "passing";
const instancesIn = (all: readonly InstanceHealth[]): Instance[] => all.map(({ instance }) => instance);
const checksIn = (all: readonly InstanceHealth[]): (readonly [Instance, Check])[] =>
  all.flatMap(({ instance }) => instance.checks.map((check) => [instance, check] as const));

function healthOfService({ all, wantsPassing, roster }: ListRequest): Listing {
  return arrayOf(wantsPassing ? all.filter(isPassing) : all, (entry) =>
    healthView(entry, roster.of(entry.instance.node)),
  );
}

/** The nodes of the datacenter, and the owners of its instances. */
function nodesOf({ all, datacenter, roster }: ListRequest): NodeInfo[] {
  const nodes = new Set([
    ...roster.inRegion(datacenter).map(({ node }) => node),
    ...all.map((entry) => entry.instance.node),
  ]);
  return [...nodes].sort(compareText).map((node) => roster.of(node));
}

/** The checks of nodes and of instances that have a state, or all for `any`. */
function checksInState(request: ListRequest, state: string, nodes = nodesOf(request)): Listing {
  const serving = new Set(request.all.flatMap(({ instance, isOwnerUp }) => (isOwnerUp ? [instance.node] : [])));
  const isUp = ({ node, standing }: NodeInfo): boolean => standing === "up" || standing === "cut" || serving.has(node);
  const isRequested = (status: string): boolean => state === "any" || state === status;
  // Proxies watch `any` to learn of all changes, and drop a response that equals the previous one. Without the index, they would miss an
  // instance that has no checks.
  const version = state === "any" && { ModifyIndex: request.index };
  const ofNodes = nodes
    .filter((entry) => isRequested(isUp(entry) ? "passing" : "critical"))
    .map((entry) => ({ ...nodeCheckView(entry, isUp(entry)), ...version }));
  const ofInstances = checksIn(request.all).filter(([, { status }]) => isRequested(status));
  return arrayOf([...ofNodes, ...ofInstances], (entry) =>
    Array.isArray(entry) ? checkView(entry[0], entry[1]) : entry,
  );
}

const ownedBy = ({ all, name }: ListRequest): InstanceHealth[] => all.filter(({ instance }) => instance.node === name);
const namedNode = (request: ListRequest): NodeInfo[] => nodesOf(request).filter(({ node }) => node === request.name);

/** A node with its services; null for an unknown one. */
function nodeWith(request: ListRequest, servicesOf: (owned: readonly Instance[]) => Listing): Listing {
  const [[info], owned] = [namedNode(request), instancesIn(ownedBy(request))];
  if (!info) return listingOfValue(null);
  const node = nodeView(info, owned[0] ?? { nodeAddress: info.address, datacenter: request.datacenter });
  const services = servicesOf(owned);
  return {
    ...services,
    open: `{"Node":${JSON.stringify(node)},"Services":${services.open}`,
    close: `${services.close}}`,
  };
}

/** Lists the tags of each service. The items are instances, because one service can have too many tags for a turn of the event loop. */
function tagsByService({ all }: ListRequest): Listing {
  const instances = [...Map.groupBy(instancesIn(all), ({ name }) => name).values()].flat();
  /** By position: the tags that no earlier instance of the service has, and whether any tag precedes them. */
  const added: { readonly tags: readonly string[]; readonly follows: boolean }[] = [];
  const seen = new Set<string>();
  const textAt = (position: number): string => {
    const { name, tags } = instances[position] as Instance;
    const [isFirst, isLast] = [instances[position - 1]?.name !== name, instances[position + 1]?.name !== name];
    added[position] ??= { follows: seen.size > 0, tags: tags.filter((tag) => !seen.has(tag) && seen.add(tag)) };
    if (isLast && position === added.length - 1) seen.clear();
    const own = added[position];
    const open = isFirst ? `${position === 0 ? "" : ","}${JSON.stringify(name)}:[` : "";
    const comma = own.follows && own.tags.length > 0 ? "," : "";
    return open + comma + JSON.stringify(own.tags).slice(1, -1) + (isLast ? "]" : "");
  };
  const readCharsAt = (position: number): number =>
    instances[position]?.tags.reduce((sum, tag) => sum + tag.length, 0) ?? 0;
  return { open: "{", close: "}", length: instances.length, textAt, readCharsAt };
}

function members({ datacenter, roster }: ListRequest): Listing {
  const nodes = roster.inRegion(datacenter).sort((a, b) => compareText(a.node, b.node));
  return arrayOf(nodes, (entry) => nodeView(entry, { nodeAddress: entry.address, datacenter }));
}

const ofService = (make: List["make"]): List => ({ of: "service", make });
const ofDatacenter = (make: List["make"]): List => ({ of: "datacenter", make });
const ofAgent = (make: List["make"]): List => ({ of: "agent", make });

/** By the path after `/v1/`, without the name at its end. */
export const LISTS: ReadonlyMap<string, List> = new Map(
  Object.entries({
    "health/service/": ofService(healthOfService),
    "health/checks/": ofService(({ all }) => arrayOf(checksIn(all), (entry) => checkView(...entry))),
    "health/state/": ofDatacenter((request) => checksInState(request, request.name)),
    "health/node/": ofDatacenter((request) =>
      checksInState({ ...request, all: ownedBy(request) }, "any", namedNode(request)),
    ),
    "catalog/service/": ofService(({ all, roster }) =>
      arrayOf(all, (entry) => catalogView(entry, roster.of(entry.instance.node))),
    ),
    "catalog/services": ofDatacenter(tagsByService),
    "catalog/nodes": ofDatacenter(members),
    "catalog/node/": ofDatacenter((request) =>
      nodeWith(request, (owned) => objectOf(owned, (entry) => [entry.id, serviceView(entry)])),
    ),
    "catalog/node-services/": ofDatacenter((request) => nodeWith(request, (owned) => arrayOf(owned, serviceView))),
    "agent/services": ofAgent(({ all }) => objectOf(instancesIn(all), (entry) => [entry.id, ownServiceView(entry)])),
    "agent/checks": ofAgent(({ all }) => objectOf(checksIn(all), (entry) => [entry[1].id, checkView(...entry)])),
  }),
);
