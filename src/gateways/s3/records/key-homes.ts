import type { ControlState } from "../../../control/state.ts";
import { Principal } from "../../../http/call/principal.ts";
import { type Problem, ProblemError, problemOf } from "../../../http/call/problem.ts";
import { compareText, toHex, utf8 } from "../../../kernel/bytes.ts";
import type { Level } from "../../../replication/api.ts";
import type { RowKey } from "../../../storage/store.ts";
import { Turns } from "../../../storage/turns.ts";
import { type Answerer, Elsewhere } from "../../port/elsewhere.ts";
import { textAnswer } from "../../port/port.ts";
import type { Writer } from "../../port/records.ts";
import { s3Error } from "../wire/errors.ts";
import type { Holdings } from "./holdings.ts";
import type { Objects, Order, Outcome } from "./objects.ts";

const QUORUM: Level = { among: "owners", amount: "majority" };
const ASK_MS = 3_000;
/** The home may have to fetch the chunks of a large object first. */
const ORDER_MS = 120_000;

type Author = NonNullable<Writer>;
interface Sent {
  readonly order: Order;
  readonly author: string;
  readonly id: string;
}

/** Clients use conditional writes as locks, and a check at each node would give two of them the same lock. So the agreed list of members
 *  gives each key a home, which alone checks and writes. */
export class KeyHomes {
  readonly #holdings: Holdings;
  readonly #objects: Objects;
  readonly #elsewhere: Elsewhere;
  readonly #turns = new Map<string, { readonly turns: Turns; users: number }>();

  constructor(holdings: Holdings, objects: Objects) {
    this.#holdings = holdings;
    this.#objects = objects;
    this.#elsewhere = new Elsewhere(holdings.parts.api, "s3");
  }

  /** Carries out an order here, or at the key's home if it has conditions. */
  async change(writer: Author, order: Order): Promise<Outcome> {
    if (!order.conditions) return this.#objects.change(writer, order);
    const { api } = this.#holdings.parts;
    const home = api.plane.state && this.#homeOf(api.plane.state, order);
    if (home === api.replica.node) return this.#atHome(writer, order);
    const sent: Sent = { order, author: writer.caller.name, id: writer.id };
    const answer = home && (await this.#elsewhere.ask(home, JSON.stringify(sent), {}, ORDER_MS));
    if (!answer) throw tryAgain(`${home ?? "the node"}, which decides conditions for this key, can't be reached`);
    const said: unknown = JSON.parse(new TextDecoder().decode(answer.body as Uint8Array));
    if (answer.status !== 200)
      throw new ProblemError((said as Problem).type, (said as Problem).detail, { status: answer.status });
    await this.#holdings.catchUp("everywhere", order);
    return said as Outcome;
  }

  readonly answerOthers: Answerer = async (question) => {
    const { order, author, id } = JSON.parse(question) as Sent;
    try {
      return textAnswer(200, JSON.stringify(await this.#atHome({ caller: new Principal(author, null), id }, order)));
    } catch (error) {
      const problem = problemOf(error)?.problem;
      if (!problem) throw error;
      return textAnswer(problem.status, JSON.stringify(problem));
    }
  };

  /** Rendezvous hashing: a change of members gives few keys another home. */
  #homeOf({ members }: ControlState, { bucket, key }: RowKey): string | null {
    const { sha256 } = this.#holdings.parts.world;
    const ranked = [...members.values()]
      .filter(({ state }) => state === "active")
      .map(({ id }) => ({ id, rank: toHex(sha256(utf8(`${id}/${bucket}/${key}`))) }));
    return ranked.sort((a, b) => compareText(a.rank, b.rank))[0]?.id ?? null;
  }

  async #atHome(writer: Author, order: Order): Promise<Outcome> {
    const id = `${order.bucket}/${order.key}`;
    const queue = this.#turns.get(id) ?? { turns: new Turns(), users: 0 };
    this.#turns.set(id, queue);
    queue.users += 1;
    try {
      return await queue.turns.run(() => this.#decide(writer, order));
    } finally {
      if (--queue.users === 0) this.#turns.delete(id);
    }
  }

  /** The key may have had another home a moment ago. So the home reads from a majority, and writes to one. Then it reads again: of two
   *  homes that wrote at the same time, at least one sees the other's write, and doesn't tell its client that it has won. */
  async #decide(writer: Author, order: Order): Promise<Outcome> {
    const { api } = this.#holdings.parts;
    await this.#holdings.mustBeReady();
    if (this.#homeOf(await api.plane.read(ASK_MS), order) !== api.replica.node)
      throw tryAgain("the members have just changed");
    // Writes without conditions may be at one node only.
    await this.#holdings.catchUp("everywhere", order);
    await this.#mustJoin(order);
    const before = await this.#objects.versions(order);
    const outcome = await this.#objects.change(writer, order, QUORUM);
    await this.#mustJoin(order);
    const known = new Set([outcome.id, ...before.map(({ id }) => id)]);
    if ((await this.#objects.versions(order)).some(({ id }) => !known.has(id)))
      throw s3Error(
        "ConditionalRequestConflict",
        "another write of this key came at the same time, and both stand as versions: read the object again",
      );
    return outcome;
  }

  async #mustJoin(key: RowKey): Promise<void> {
    if (!(await this.#holdings.join(QUORUM, key, ASK_MS))) throw tryAgain("a majority of the nodes can't be reached");
  }
}

function tryAgain(why: string): Error {
  return s3Error("SlowDown", `a conditional write can't be decided now, because ${why}: try again`);
}
