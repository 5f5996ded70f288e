import type { Judged } from "./catalog.ts";
import type { Check, Instance } from "./instance.ts";

// Instances in the JSON of Consul's API.

type Json = Record<string, unknown>;

export function nodeView({
  node,
  nodeAddress,
  datacenter,
}: Pick<Instance, "node" | "nodeAddress" | "datacenter">): Json {
  return { ID: "", Node: node, Address: nodeAddress, Datacenter: datacenter, TaggedAddresses: {}, Meta: {} };
}

export function serviceView({ id, name, tags, meta, address, port, weight, datacenter }: Instance): Json {
  const Weights = { Passing: weight, Warning: 1 };
  return {
    ID: id,
    Service: name,
    Tags: tags,
    Meta: meta,
    Address: address,
    Port: port,
    Weights,
    Datacenter: datacenter,
  };
}

export function checkView(instance: Instance, { id, name, status, notes, output, kind }: Check): Json {
  const ofService = { ServiceID: instance.id, ServiceName: instance.name, ServiceTags: instance.tags };
  return {
    Node: instance.node,
    CheckID: id,
    Name: name,
    Status: status,
    Notes: notes,
    Output: output,
    ...ofService,
    Type: kind,
  };
}

export function healthView({ instance, isOwnerUp }: Judged): Json {
  const ofNode = {
    ...{
      Node: instance.node,
      CheckID: "serfHealth",
      Name: "Serf Health Status",
      Status: isOwnerUp ? "passing" : "critical",
    },
    ...{ Notes: "", Output: isOwnerUp ? "Agent alive and reachable" : "Agent not live or unreachable" },
    ...{ ServiceID: "", ServiceName: "", ServiceTags: [], Type: "" },
  };
  const Checks = [ofNode, ...instance.checks.map((check) => checkView(instance, check))];
  return { Node: nodeView(instance), Service: serviceView(instance), Checks };
}

export function catalogView({ instance }: Judged): Json {
  const { Meta: NodeMeta, ...node } = nodeView(instance);
  const { ID, Service, Tags, Meta, Address, Port, Weights } = serviceView(instance);
  const service = { ServiceID: ID, ServiceName: Service, ServiceTags: Tags, ServiceMeta: Meta };
  return { ...node, NodeMeta, ...service, ServiceAddress: Address, ServicePort: Port, ServiceWeights: Weights };
}

/** The tags of each service. */
export function namesView(all: readonly Judged[]): Json {
  const tags = new Map<string, Set<string>>();
  for (const { instance } of all)
    tags.set(instance.name, new Set([...(tags.get(instance.name) ?? []), ...instance.tags]));
  return Object.fromEntries([...tags].map(([name, own]) => [name, [...own]]));
}
