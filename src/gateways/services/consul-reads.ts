import { parseDurationMs } from "../../config/units.ts";
import { clientAddressOf } from "../../http/api/control.ts";
import type { Call } from "../../http/call/call.ts";
import { ProblemError } from "../../http/call/problem.ts";
import { InputError } from "../../kernel/assert.ts";
import { splitHostPort } from "../../kernel/host-port.ts";
import type { WholeAnswer } from "../../world/world.ts";
import type { GatewayParts } from "../port/gateway.ts";
import { textAnswer } from "../port/port.ts";
import { type Judged, judged, withTags } from "./catalog.ts";
import { catalogView, checkView, healthView, namesView, nodeView, serviceView } from "./consul-views.ts";
import type { Directory, Found } from "./directory.ts";
import { type Instance, statusOf } from "./instance.ts";
import { notOffered } from "./registration.ts";

const WAIT_MS = 300_000;
const WAIT_MS_MAX = 600_000;
/** As serf numbers them. */
const MEMBER_STATUS = { alive: 1, suspect: 1, left: 3, dead: 4 } as const;

export function jsonAnswer(value: unknown, { index = 1, silenceMs = null }: Partial<Found> = {}): WholeAnswer {
  return textAnswer(200, JSON.stringify(value), {
    "content-type": "application/json",
    "x-consul-index": String(index),
    "x-consul-knownleader": String(silenceMs === null),
    "x-consul-lastcontact": String(Math.round(silenceMs ?? 0)),
  });
}

const checksOf = (instance: Instance): Record<string, unknown>[] =>
  instance.checks.map((check) => checkView(instance, check));

/** Answers the GET requests of Consul's clients. */
export class ConsulReads {
  readonly #parts: GatewayParts;
  readonly #directory: Directory;

  constructor(parts: GatewayParts, directory: Directory) {
    this.#parts = parts;
    this.#directory = directory;
  }

  /** Null if there is no such call.
   *  @param route the path after `/v1/`, without the name at its end */
  answer(call: Call, query: URLSearchParams, route: string, name: string): Promise<WholeAnswer> | WholeAnswer | null {
    // Ignoring these would return instances that the client must not use.
    for (const parameter of ["filter", "node-meta", "ns", "partition", "peer"])
      if (query.get(parameter) && query.get(parameter) !== "default")
        throw notOffered(`?${parameter} is not offered: use ?tag`);
    const watch = (subject: string | null, view: (all: Judged[]) => unknown): Promise<WholeAnswer> =>
      this.#watch(call, query, subject, view);
    const isPassing = ({ instance, isOwnerUp }: Judged): boolean => isOwnerUp && statusOf(instance) === "passing";
    const wantsPassing = query.has("passing") && !/^(?:0|false)$/i.test(query.get("passing") ?? "");
    switch (route) {
      case "health/service/":
        return watch(name, (all) => (wantsPassing ? all.filter(isPassing) : all).map(healthView));
      case "health/checks/":
        return watch(name, (all) => all.flatMap(({ instance }) => checksOf(instance)));
      case "catalog/service/":
        return watch(name, (all) => all.map(catalogView));
      case "catalog/services":
        return watch(null, namesView);
      case "catalog/nodes":
        return watch(null, () => this.#nodesIn(this.#datacenterOf(query)));
      case "agent/services":
        return this.#ofOwned((instance) => [[instance.id, serviceView(instance)]]);
      case "agent/checks":
        return this.#ofOwned((instance) => checksOf(instance).map((view) => [view.CheckID as string, view]));
      default: {
        const view = this.#aboutCluster(route);
        return view === undefined ? null : jsonAnswer(view);
      }
    }
  }

  #datacenterOf(query: URLSearchParams): string {
    const { region, owners } = this.#parts.api.replica;
    const asked = query.get("dc") || region;
    if (asked === region || owners.regionNames.some((name) => name === asked)) return asked;
    // An empty list would tell the client that its services are gone.
    throw new ProblemError("no-datacenter", `No path to datacenter: there are ${owners.regionNames.join(", ")}`, {
      status: 500,
    });
  }

  async #watch(
    call: Call,
    query: URLSearchParams,
    name: string | null,
    view: (all: Judged[]) => unknown,
  ): Promise<WholeAnswer> {
    const subject = { datacenter: this.#datacenterOf(query), name };
    const [index, wait] = [query.get("index") || "0", query.get("wait")];
    if (!/^\d{1,20}$/.test(index))
      throw new InputError("bad-parameter", "index is the X-Consul-Index of an earlier answer");
    const waitMs = Math.min(WAIT_MS_MAX, (wait && parseDurationMs(wait)) || WAIT_MS);
    if (index !== "0") await this.#directory.wait(subject, Number(index), waitMs, call.source?.signal);
    const found = await this.#directory.find(subject);
    const all = judged(withTags(found.listed, query.getAll("tag").filter(Boolean)));
    return jsonAnswer(view(this.#nearestFirst(all, query.get("near"))), found);
  }

  #nearestFirst(all: Judged[], near: string | null): Judged[] {
    if (!near) return all;
    const { api } = this.#parts;
    const from = near === "_agent" || near === "_ip" ? api.replica.node : near;
    const rttMs = ({ instance: { node } }: Judged): number =>
      node === from ? 0 : (api.estimateRttMs(from, node) ?? Number.MAX_VALUE);
    return all.sort((a, b) => rttMs(a) - rttMs(b));
  }

  async #ofOwned(entriesOf: (instance: Instance) => [string, unknown][]): Promise<WholeAnswer> {
    const { node, region } = this.#parts.api.replica;
    const { listed } = await this.#directory.find({ datacenter: region, name: null });
    return jsonAnswer(
      Object.fromEntries(listed.flatMap(({ instance }) => (instance.node === node ? entriesOf(instance) : []))),
    );
  }

  #nodesIn(datacenter: string): unknown[] {
    const { api } = this.#parts;
    const near = api.replica.owners.all.filter(({ region }) => region === datacenter);
    return near.map(({ id }) => nodeView({ node: id, nodeAddress: clientAddressOf(api, id)?.host ?? "", datacenter }));
  }

  #aboutCluster(route: string): unknown {
    const { api } = this.#parts;
    const { node, region, owners } = api.replica;
    const members = api.members().filter((member) => member.region === region);
    const views = members.map(({ id, gossipAddress, state }) => {
      const { host: Addr, port: Port } = splitHostPort(gossipAddress) ?? {};
      return { Name: id, Addr, Port, Tags: { dc: region, role: "consul" }, Status: MEMBER_STATUS[state] };
    });
    const Config = { Datacenter: region, NodeName: node, Server: true, Version: api.version };
    const answers: Readonly<Record<string, unknown>> = {
      "catalog/datacenters": [region, ...owners.regionNames.filter((name) => name !== region)],
      "agent/self": { Config, Member: views.find(({ Name }) => Name === node), Meta: {} },
      "agent/members": views,
      // Clients ask for a leader to learn whether they can be served, and each node serves without one.
      "status/leader": members.find(({ id }) => id === node)?.gossipAddress ?? "",
      "status/peers": members.map(({ gossipAddress }) => gossipAddress),
    };
    return Object.hasOwn(answers, route) ? answers[route] : undefined;
  }
}
