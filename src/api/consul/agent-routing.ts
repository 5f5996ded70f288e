import { InputError } from "../../core/kernel/assert.ts";
import { fromUtf8 } from "../../core/kernel/bytes.ts";
import { isLoopbackHost } from "../../core/kernel/host-port.ts";
import { ProblemError } from "../../core/kernel/problem-error.ts";
import { problemOf, type Writer } from "../../db/api.ts";
import type { BufferedResponse } from "../../runtime/env/env.ts";
import { Principal } from "../../security/auth/principal.ts";
import type { GatewayRpc } from "../gateway/rpc.ts";
import { textAnswer } from "../listener/gateway-port.ts";
import type { HttpRequest } from "../listener/request.ts";
import type { Agent } from "./agent.ts";
import type { CatalogSync } from "./catalog-sync.ts";
import { addressOf, type Instance } from "./instance.ts";
import type { Result } from "./probes.ts";
import { notOffered } from "./registration.ts";

/** What a client tells the owner of an instance. It travels as JSON from any other node. */
export type AgentCommand =
  | { readonly deregister: string }
  | { readonly check: string; readonly result: Result }
  /** Without a reason, the maintenance ends. */
  | { readonly maintain: string; readonly reason: string | null };

/** Earlier versions take an order of maintenance for a deregistration without an id. */
const OF_EARLIER_VERSION = "Unknown service ID undefined";

const idIn = (order: AgentCommand): string =>
  "check" in order ? order.check : "maintain" in order ? order.maintain : order.deregister;

/** The machine of a client. Loopback stands for this node's own one. */
export function hostOf({ from }: Pick<HttpRequest, "from">, agent: Pick<Agent, "address">): string {
  return isLoopbackHost(from) ? agent.address : from;
}

/** An id means something only on its host: several hosts may have the same one, above all the default, which is the service's name. */
function isOfHost(instance: Instance, host: string): boolean {
  return addressOf(instance) === host || (instance.id !== instance.name && (instance.host ?? host) === host);
}

/** Brings orders to the owners of instances, so that a client may talk to any node of its region. */
export class AgentRouter {
  readonly #agent: Agent;
  readonly #directory: CatalogSync;
  readonly #elsewhere: GatewayRpc;
  readonly #region: string;

  constructor(agent: Agent, directory: CatalogSync, elsewhere: GatewayRpc, region: string) {
    this.#agent = agent;
    this.#directory = directory;
    this.#elsewhere = elsewhere;
    this.#region = region;
  }

  /** If the owner can't be reached, this node takes its place. Throws InputError. */
  async give(writer: HttpRequest, order: AgentCommand): Promise<void> {
    await this.#agent.ready();
    if (!this.#candidatesFor(order).some(({ node }) => node === this.#agent.node)) await this.#directory.levelled();
    const host = hostOf(writer, this.#agent);
    const instance = this.#meantBy(order, host);
    if (instance.node === this.#agent.node) return this.#carryOut(writer, instance, order);
    const by = { author: encodeURIComponent(writer.caller.name), request: writer.id };
    const answer = await this.#elsewhere.ask(instance.node, `order/${JSON.stringify(order)}`, by);
    if (answer && answer.status < 500) {
      if (answer.status === 200) return;
      const why = fromUtf8(answer.body as Uint8Array);
      // After a 404, the client would register an instance again that is still there.
      if ("maintain" in order && why === OF_EARLIER_VERSION)
        throw notOffered(`${instance.node}, which owns the instance, runs a version without maintenance: upgrade it`);
      throw new ProblemError("refused-by-owner", why, { status: answer.status });
    }
    // The wait may have been long, and a deregistration that came meanwhile must stay.
    const now = this.#meantBy(order, host);
    const needsOwner = !("deregister" in order) && now.node !== this.#agent.node;
    return this.#carryOut(writer, needsOwner ? await this.#agent.takeOver(writer, now) : now, order);
  }

  /** Takes an order that another node has passed on. It goes no further. */
  async take(
    order: AgentCommand,
    { author = "", request = "" }: Readonly<Record<string, string>>,
  ): Promise<BufferedResponse> {
    try {
      await this.#agent.ready();
      const instance = this.#meantBy(order, null);
      await this.#carryOut({ caller: new Principal(decodeURIComponent(author), null), id: request }, instance, order);
      return textAnswer(200, "");
    } catch (error) {
      const problem = problemOf(error)?.problem;
      if (!problem) throw error;
      return textAnswer(problem.status, problem.detail);
    }
  }

  #carryOut(writer: Writer, instance: Instance, order: AgentCommand): Promise<void> {
    if ("check" in order) return this.#agent.beat(writer, instance, order.check, order.result);
    if ("maintain" in order) return this.#agent.maintain(writer, instance, order.reason);
    return this.#agent.remove(writer, instance, "deregistered");
  }

  #candidatesFor(order: AgentCommand): Instance[] {
    const { catalog } = this.#directory;
    const all = "check" in order ? catalog.withCheck(order.check) : catalog.withId(idIn(order));
    return all.filter((one) => one.datacenter === this.#region && !catalog.isReplaced(one));
  }

  /** As with Consul, several nodes may each have an instance with the same id. This node's own one comes first.
   *  @param host null if another node has passed the order on: it meant this node's instance, and no other one with its id */
  #meantBy(order: AgentCommand, host: string | null): Instance {
    const all = this.#candidatesFor(order);
    const own = all.find(({ node }) => node === this.#agent.node);
    if (own) return own;
    const meant = all.filter((one) => host !== null && isOfHost(one, host) && !this.#agent.isNamesake(one));
    if (meant.length === 1) return meant[0] as Instance;
    const kind = "check" in order ? "check" : "service";
    const owners = (meant.length > 0 ? meant : all).map(({ node }) => node).join(", ");
    const advice = "ask the node where it was registered";
    if (meant.length > 0)
      throw new ProblemError("ambiguous", `${owners} each have a ${kind} with this id: ${advice}`, { status: 409 });
    // Clients look for these words, and then register again.
    const unknown = `Unknown ${kind} ID ${JSON.stringify(idIn(order))}`;
    throw new InputError(
      "not-found",
      all.length > 0 ? `${unknown}. Another host may have it at ${owners}: ${advice}` : unknown,
    );
  }
}
