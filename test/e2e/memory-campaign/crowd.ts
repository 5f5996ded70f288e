// The clients of one load in one round.

import type { Rng } from "../../../src/kernel/rng.ts";
import type { Caller } from "./http.ts";
import { wasLateSince } from "./lateness.ts";
import type { Client, Session } from "./load.ts";
import { NODE_NAMES, type Nodes } from "./nodes.ts";
import { PACES, type Pace } from "./pace.ts";
import type { ClientDraw } from "./plan.ts";
import { isAccepted, type Setback } from "./setbacks.ts";

/** Clients arrive and return this far apart, so that a load sends at most 500 requests a second. */
const SPACING_MS = 2;
const PAUSE_MS_MIN = 40;
const RETRY_MS = 1_000;
/** A node closes a client at most this long after the client has fallen behind. */
const BLAME_MS = 10_000;

export interface Surroundings extends Pick<Caller, "round" | "grace"> {
  readonly nodes: Nodes;
  readonly onFailure: (message: string) => void;
}

export class Crowd {
  served = 0;
  readonly #draw: ClientDraw;
  readonly #paces: readonly Pace[];
  /** The accepted setbacks, by their description. */
  readonly #setbacks = new Map<string, number>();
  #onServed: () => void = () => {};

  constructor(draw: ClientDraw) {
    this.#draw = draw;
    this.#paces = PACES.flatMap((pace) => Array.from({ length: draw.clients[pace] }, () => pace));
  }

  get size(): number {
    return this.#paces.length;
  }

  /** Resolves when the round is over and all clients have left. */
  async run(session: Session, rng: Rng, surroundings: Surroundings): Promise<void> {
    await Promise.all(
      this.#paces.map((pace, index) => this.#runClient(session, { pace, index, rng: rng.fork() }, surroundings)),
    );
  }

  /** Runs only the first two clients, which keep up, and ends the round when one of them is served. */
  async runUntilServed(session: Session, rng: Rng, surroundings: Surroundings): Promise<void> {
    this.#onServed = () => surroundings.round.end();
    await Promise.all(
      [0, 1].map((index) => this.#runClient(session, { pace: "fast", index, rng: rng.fork() }, surroundings)),
    );
  }

  toString(): string {
    const setbacks = [...this.#setbacks].map(([description, count]) => `${count} ${description}`);
    return `${this.#draw.name}: ${[`${this.served} served`, ...setbacks].join(", ")}`;
  }

  async #runClient(
    session: Session,
    { pace, index, rng }: Pick<Client, "pace" | "index" | "rng">,
    { nodes, round, grace, onFailure }: Surroundings,
  ): Promise<void> {
    const node = nodes.at(this.#draw.node ?? index);
    const attempt = { pace, needs: this.#draw.isInHome ? NODE_NAMES : [node.name], beganMs: 0 };
    const spreadMs = SPACING_MS * this.size;
    const served = (): void => {
      this.served += 1;
      this.#onServed();
    };
    const next = async (): Promise<boolean> => {
      served();
      await round.pause(Math.max(PAUSE_MS_MIN, spreadMs));
      return !round.isOver;
    };
    const client = { node, pace, index, rng, round, grace, served, next };
    await round.pause(index < 2 ? 0 : rng.unit() * spreadMs);
    while (!round.isOver) {
      attempt.beganMs = performance.now();
      try {
        await session(client);
        if (!round.isOver) await next();
      } catch (error) {
        const isLate = pace === "fast" && wasLateSince(Math.max(attempt.beganMs, performance.now() - BLAME_MS));
        if (!isAccepted(error, isLate ? { ...attempt, pace: "slow" } : attempt, nodes.restart))
          return onFailure(`${this.#draw.name}: a ${pace} client of ${node.name}: ${(error as Error).message}`);
        const description = describe(error, isLate);
        if (error.kind !== "cancelled") this.#setbacks.set(description, 1 + (this.#setbacks.get(description) ?? 0));
        await round.pause(RETRY_MS + rng.unit() * spreadMs);
      }
    }
  }
}

function describe({ kind, message }: Setback, isLate: boolean): string {
  if (kind === "refused") return `refused (${message})`;
  return kind === "closed" && isLate ? "closed while the clients' process was late" : kind;
}
