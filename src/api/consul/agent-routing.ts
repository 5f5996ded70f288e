import { problemOf, type Writer } from "../../db/api.ts";
import { InputError } from "../../kernel/assert.ts";
import { fromUtf8 } from "../../kernel/bytes.ts";
import { isLoopbackHost } from "../../kernel/host-port.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { BufferedResponse } from "../../runtime/env/env.ts";
import { Principal } from "../../security/auth/principal.ts";
import type { GatewayRpc } from "../gateway/rpc.ts";
import { textAnswer } from "../listener/gateway-port.ts";
import type { HttpRequest } from "../listener/request.ts";
import type { Agent } from "./agent.ts";
import type { CatalogSync } from "./catalog-sync.ts";
import { addressOf, type Instance } from "./instance.ts";
import type { Result } from "./probes.ts";

/** A client's command for the owner of an instance. Other nodes forward it as JSON. */
export type AgentCommand =
  | { readonly deregister: string }
  | { readonly check: string; readonly result: Result }
  /** Without a reason, the maintenance ends. */
  | { readonly maintain: string; readonly reason: string | null };

const idIn = (command: AgentCommand): string =>
  "check" in command ? command.check : "maintain" in command ? command.maintain : command.deregister;

/** The address of a client's machine. A loopback address means this node's own machine. */
export function hostOf({ from }: Pick<HttpRequest, "from">, agent: Pick<Agent, "address">): string {
  return isLoopbackHost(from) ? agent.address : from;
}

/** An id is unique only on its host. Several hosts may use the same id, especially the default id, which is the service's name. */
function isOfHost(instance: Instance, host: string): boolean {
  return addressOf(instance) === host || (instance.id !== instance.name && (instance.host ?? host) === host);
}

/** Routes commands to the node that owns the instance, so that a client may talk to any node of its region. */
export class AgentRouter {
  readonly #agent: Agent;
  readonly #directory: CatalogSync;
  readonly #rpc: GatewayRpc;
  readonly #region: string;

  constructor(agent: Agent, directory: CatalogSync, rpc: GatewayRpc, region: string) {
    this.#agent = agent;
    this.#directory = directory;
    this.#rpc = rpc;
    this.#region = region;
  }

  /** Runs a client's command at the instance's owner. If the owner is unreachable, this node takes over. Throws InputError. */
  async route(writer: HttpRequest, command: AgentCommand): Promise<void> {
    await this.#agent.ready();
    if (!this.#candidatesFor(command).some(({ node }) => node === this.#agent.node))
      await this.#directory.meetReadLevel();
    const host = hostOf(writer, this.#agent);
    const instance = this.#findTarget(command, host);
    if (instance.node === this.#agent.node) return this.#execute(writer, instance, command);
    const by = { author: encodeURIComponent(writer.caller.name), request: writer.id };
    const response = await this.#rpc.call(instance.node, `order/${JSON.stringify(command)}`, by);
    if (response && response.status < 500) {
      if (response.status === 200) return;
      throw new ProblemError("refused-by-owner", fromUtf8(response.body as Uint8Array), { status: response.status });
    }
    // Look the instance up again: the call may have taken long, and a deregistration that arrived meanwhile must not be undone.
    const current = this.#findTarget(command, host);
    const needsOwner = !("deregister" in command) && current.node !== this.#agent.node;
    return this.#execute(writer, needsOwner ? await this.#agent.takeOver(writer, current) : current, command);
  }

  /** Runs a command that another node has forwarded. It is never forwarded again. */
  async handleForwarded(
    command: AgentCommand,
    { author = "", request = "" }: Readonly<Record<string, string>>,
  ): Promise<BufferedResponse> {
    try {
      await this.#agent.ready();
      const instance = this.#findTarget(command, null);
      await this.#execute({ caller: new Principal(decodeURIComponent(author), null), id: request }, instance, command);
      return textAnswer(200, "");
    } catch (error) {
      const problem = problemOf(error)?.problem;
      if (!problem) throw error;
      return textAnswer(problem.status, problem.detail);
    }
  }

  #execute(writer: Writer, instance: Instance, command: AgentCommand): Promise<void> {
    if ("check" in command) return this.#agent.heartbeat(writer, instance, command.check, command.result);
    if ("maintain" in command) return this.#agent.maintain(writer, instance, command.reason);
    return this.#agent.remove(writer, instance, "deregistered");
  }

  #candidatesFor(command: AgentCommand): Instance[] {
    const { catalog } = this.#directory;
    const candidates = "check" in command ? catalog.withCheck(command.check) : catalog.withId(idIn(command));
    return candidates.filter((candidate) => candidate.datacenter === this.#region && !catalog.isReplaced(candidate));
  }

  /** Finds the instance that a command is for. As with Consul, several nodes may have one with the same id; this node's own comes first.
   *  @param host null if another node has forwarded the command, which is then meant only for this node's instance */
  #findTarget(command: AgentCommand, host: string | null): Instance {
    const candidates = this.#candidatesFor(command);
    const own = candidates.find(({ node }) => node === this.#agent.node);
    if (own) return own;
    const matches = candidates.filter(
      (candidate) => host !== null && isOfHost(candidate, host) && !this.#agent.isNamesake(candidate),
    );
    if (matches.length === 1) return matches[0] as Instance;
    const kind = "check" in command ? "check" : "service";
    const owners = (matches.length > 0 ? matches : candidates).map(({ node }) => node).join(", ");
    const advice = "send the request to the node where it was registered";
    if (matches.length > 0)
      throw new ProblemError("ambiguous", `${owners} each have a ${kind} with this id: ${advice}`, { status: 409 });
    // Clients look for these words, and then register again.
    const unknown = `Unknown ${kind} ID ${JSON.stringify(idIn(command))}`;
    throw new InputError(
      "not-found",
      candidates.length > 0 ? `${unknown}. Another host may have it at ${owners}: ${advice}` : unknown,
    );
  }
}
