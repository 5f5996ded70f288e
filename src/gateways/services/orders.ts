import { Principal } from "../../http/call/principal.ts";
import { ProblemError, problemOf } from "../../http/call/problem.ts";
import { InputError } from "../../kernel/assert.ts";
import { fromUtf8 } from "../../kernel/bytes.ts";
import type { WholeAnswer } from "../../world/world.ts";
import type { Elsewhere } from "../port/elsewhere.ts";
import { textAnswer } from "../port/port.ts";
import type { Writer } from "../port/records.ts";
import type { Agent } from "./agent.ts";
import type { Directory } from "./directory.ts";
import type { Instance } from "./instance.ts";
import type { Result } from "./probes.ts";

/** What a client tells the owner of an instance. It travels as JSON from any other node. */
export type Order = { readonly deregister: string } | { readonly check: string; readonly result: Result };

/** Brings orders to the owners of instances, so that a client may talk to any node of its region. */
export class Orders {
  readonly #agent: Agent;
  readonly #directory: Directory;
  readonly #elsewhere: Elsewhere;
  readonly #region: string;

  constructor(agent: Agent, directory: Directory, elsewhere: Elsewhere, region: string) {
    this.#agent = agent;
    this.#directory = directory;
    this.#elsewhere = elsewhere;
    this.#region = region;
  }

  /** If the owner can't be reached, this node takes its place. Throws InputError. */
  async give(writer: NonNullable<Writer>, order: Order): Promise<void> {
    await this.#agent.ready();
    const instance = this.#meantBy(order);
    if (instance.node === this.#agent.node) return this.#carryOut(writer, instance, order);
    const by = { author: encodeURIComponent(writer.caller.name), request: writer.id };
    const answer = await this.#elsewhere.ask(instance.node, `order/${JSON.stringify(order)}`, by);
    if (answer && answer.status < 500) {
      if (answer.status === 200) return;
      throw new ProblemError("refused-by-owner", fromUtf8(answer.body as Uint8Array), { status: answer.status });
    }
    // The wait may have been long, and a deregistration that came meanwhile must stay.
    const now = this.#meantBy(order);
    const needsOwner = "check" in order && now.node !== this.#agent.node;
    return this.#carryOut(writer, needsOwner ? await this.#agent.takeOver(writer, now) : now, order);
  }

  /** Takes an order that another node has passed on. It goes no further. */
  async take(order: Order, { author = "", request = "" }: Readonly<Record<string, string>>): Promise<WholeAnswer> {
    try {
      await this.#agent.ready();
      const instance = this.#meantBy(order);
      if (instance.node !== this.#agent.node) return textAnswer(503, "another node owns the instance by now");
      await this.#carryOut({ caller: new Principal(decodeURIComponent(author), null), id: request }, instance, order);
      return textAnswer(200, "");
    } catch (error) {
      const problem = problemOf(error)?.problem;
      if (!problem) throw error;
      return textAnswer(problem.status, problem.detail);
    }
  }

  #carryOut(writer: Writer, instance: Instance, order: Order): Promise<void> {
    if ("check" in order) return this.#agent.beat(writer, instance, order.check, order.result);
    return this.#agent.remove(writer, instance, "deregistered");
  }

  /** As with Consul, several nodes may each have an instance with the same id. This node's own one comes first. */
  #meantBy(order: Order): Instance {
    const { catalog } = this.#directory;
    const [kind, id] = "check" in order ? ["check", order.check] : ["service", order.deregister];
    const all = ("check" in order ? catalog.withCheck(id) : catalog.withId(id)).filter(
      (one) => one.datacenter === this.#region && !catalog.isReplaced(one),
    );
    const meant = all.find(({ node }) => node === this.#agent.node) ?? (all.length === 1 ? all[0] : undefined);
    if (meant) return meant;
    // Clients look for these words, and then register again.
    if (all.length === 0) throw new InputError("not-found", `Unknown ${kind} ID ${JSON.stringify(id)}`);
    const owners = all.map(({ node }) => node).join(", ");
    throw new ProblemError(
      "ambiguous",
      `${owners} each have a ${kind} with this id: ask the node where it was registered`,
      { status: 409 },
    );
  }
}
