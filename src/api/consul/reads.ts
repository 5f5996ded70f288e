import { InputError } from "../../kernel/assert.ts";
import { toHex, utf8 } from "../../kernel/bytes.ts";
import { splitHostPort } from "../../kernel/host-port.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { parseDurationMs } from "../../runtime/config/units.ts";
import type { BufferedResponse } from "../../runtime/env/env.ts";
import type { GatewayParts } from "../gateway/gateway.ts";
import type { HttpRequest } from "../listener/request.ts";
import { type InstanceHealth, withOwnerHealth, withTags } from "./catalog.ts";
import type { CatalogFilter, CatalogSync } from "./catalog-sync.ts";
import { LISTS, type List } from "./lists.ts";
import { notOffered } from "./registration.ts";
import { headersOf, ResponseCache } from "./response-cache.ts";
import { ownServiceView } from "./views.ts";

export const WAIT_MS = 300_000;
export const WAIT_MS_MAX = 600_000;
/** Round-trip times change without an index, so a list that is sorted by them is cached only for this long. */
const NEAR_MS = 10_000;
/** As serf numbers them. */
const MEMBER_STATUS = { alive: 1, suspect: 1, left: 3, dead: 4 } as const;

type ReadResponse = BufferedResponse | Response;

const jsonResponse = (value: unknown): BufferedResponse => ({
  status: 200,
  headers: headersOf(),
  body: JSON.stringify(value),
});

/** Serves the GET requests of Consul's clients. */
export class ConsulReads {
  readonly #parts: GatewayParts;
  readonly #directory: CatalogSync;
  readonly #responses: ResponseCache;

  constructor(parts: GatewayParts, directory: CatalogSync) {
    this.#parts = parts;
    this.#directory = directory;
    this.#responses = new ResponseCache(parts.env);
  }

  /** Null if there is no such call.
   *  @param route the path after `/v1/`, without the name at its end */
  answer(
    call: HttpRequest,
    query: URLSearchParams,
    route: string,
    name: string,
  ): Promise<ReadResponse> | ReadResponse | null {
    // Ignoring these would return instances that the client must not use.
    for (const parameter of ["filter", "node-meta", "ns", "partition", "peer"])
      if (query.get(parameter) && query.get(parameter) !== "default")
        throw notOffered(`?${parameter} is not offered: use ?tag`);
    const list = LISTS.get(route);
    if (list) return this.#list(call, query, { ...list, route, name });
    if (route === "agent/service/") return this.#ownService(query, name);
    const view = this.#clusterView(route);
    return view === undefined ? null : jsonResponse(view);
  }

  #datacenterOf(query: URLSearchParams): string {
    const { region, owners } = this.#parts.replica;
    const requested = query.get("dc") || region;
    if (requested === region || owners.regionNames.some((name) => name === requested)) return requested;
    // An empty list would tell the client that its services are gone.
    throw new ProblemError("no-datacenter", `No path to datacenter: there are ${owners.regionNames.join(", ")}`, {
      status: 500,
    });
  }

  async #list(
    call: HttpRequest,
    query: URLSearchParams,
    list: List & { route: string; name: string },
  ): Promise<ReadResponse> {
    const { env, replica } = this.#parts;
    const { of, route, name } = list;
    const datacenter = of === "agent" ? replica.region : this.#datacenterOf(query);
    const subject = { datacenter, name: of === "service" ? name : null };
    if (of !== "agent") await this.#wait(call, query, subject);
    const result = await this.#directory.find(subject);
    const [tags, near] = [query.getAll("tag").filter(Boolean), query.get("near")];
    const wantsPassing = query.has("passing") && !/^(?:0|false)$/i.test(query.get("passing") ?? "");
    const order = near && [near, Math.floor(env.clock.monotonicMs() / NEAR_MS)];
    return this.#responses.to(JSON.stringify([route, name, datacenter, tags, wantsPassing, order]), result, () => {
      const listed = result.listed.filter(({ instance }) => of !== "agent" || instance.node === replica.node);
      const all = this.#nearestFirst(withOwnerHealth(withTags(listed, tags)), near);
      return list.make({ name, datacenter, wantsPassing, all, index: result.index, roster: this.#directory.roster });
    });
  }

  async #wait(call: HttpRequest, query: URLSearchParams, subject: CatalogFilter): Promise<void> {
    const [index, wait] = [query.get("index") || "0", query.get("wait")];
    if (!/^\d{1,20}$/.test(index))
      throw new InputError("bad-parameter", "index must be the X-Consul-Index of an earlier response");
    const waitMs = Math.min(WAIT_MS_MAX, (wait && parseDurationMs(wait)) || WAIT_MS);
    if (index !== "0") await this.#directory.wait(subject, Number(index), waitMs, call.source?.signal);
  }

  #nearestFirst(all: InstanceHealth[], near: string | null): InstanceHealth[] {
    if (!near) return all;
    const { estimateRttMs, replica } = this.#parts;
    const from = near === "_agent" || near === "_ip" ? replica.node : near;
    const nodes = [...new Set(all.map(({ instance }) => instance.node))];
    const rttsMs = new Map(nodes.map((node) => [node, node === from ? 0 : estimateRttMs(from, node)]));
    const rttMs = ({ instance }: InstanceHealth): number => rttsMs.get(instance.node) ?? Number.MAX_VALUE;
    return all.sort((a, b) => rttMs(a) - rttMs(b));
  }

  async #ownService(query: URLSearchParams, id: string): Promise<BufferedResponse> {
    if (query.get("hash")) throw notOffered("?hash is not offered: watch /v1/catalog/node/{node} with ?index");
    const { env, replica } = this.#parts;
    const { listed } = await this.#directory.find({ datacenter: replica.region, name: null });
    const own = listed.find(({ instance }) => instance.id === id && instance.node === replica.node);
    if (!own) throw new InputError("not-found", `unknown service ID: ${id}`);
    const view = ownServiceView(own.instance);
    return jsonResponse({ ...view, ContentHash: toHex(env.sha256(utf8(JSON.stringify(view)))).slice(0, 16) });
  }

  #clusterView(route: string): unknown {
    const { replica, version } = this.#parts;
    const { node, region, owners } = replica;
    const { roster } = this.#directory;
    const members = this.#parts.members().filter((member) => member.region === region);
    const views = members.map(({ id, gossipAddress, state }) => {
      const { host: Addr, port: Port } = splitHostPort(gossipAddress) ?? {};
      const Tags = { dc: region, id: roster.of(id).uuid, role: "consul" };
      return { Name: id, Addr, Port, Tags, Status: MEMBER_STATUS[state] };
    });
    const Config = {
      Datacenter: region,
      NodeName: node,
      NodeID: roster.of(node).uuid,
      Revision: "",
      Server: true,
      Version: version,
    };
    const Stats = { build: { version } };
    const responses: Readonly<Record<string, unknown>> = {
      "catalog/datacenters": [region, ...owners.regionNames.filter((name) => name !== region)],
      "agent/self": { Config, Member: views.find(({ Name }) => Name === node), Stats, Meta: {} },
      "agent/members": views,
      // Clients ask for the leader to learn whether they can be served. Each node serves without a leader, so it names itself.
      "status/leader": members.find(({ id }) => id === node)?.gossipAddress ?? "",
      "status/peers": members.map(({ gossipAddress }) => gossipAddress),
    };
    return Object.hasOwn(responses, route) ? responses[route] : undefined;
  }
}
