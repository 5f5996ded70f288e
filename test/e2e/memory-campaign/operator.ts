// The client that prepares data, starts background work and checks results. It keeps up, and retries what the campaign accepts.

import { type Call, type Caller, type Reply, send } from "./http.ts";
import { cancelled, type Lifetime } from "./lifetime.ts";
import { NODE_NAMES, type Node, type Nodes } from "./nodes.ts";
import { isAccepted, Setback } from "./setbacks.ts";

/** Work that takes longer makes no progress. Clients leave long before, so the nodes are idle for most of this time. */
const PATIENCE_MS = 300_000;
const RETRY_MS = 200;

export class Operator {
  readonly #nodes: Nodes;
  readonly #life: Lifetime;

  constructor(nodes: Nodes, life: Lifetime) {
    this.#nodes = nodes;
    this.#life = life;
  }

  /** Repeats an action until it returns something other than false. Its work may need any node. */
  async persist<T>(what: string, node: Node, action: (caller: Caller) => Promise<T | false>): Promise<T> {
    const caller = { node, pace: "fast", round: this.#life, grace: this.#life } as const;
    let last = "not yet";
    for (const endMs = performance.now() + PATIENCE_MS; performance.now() < endMs; await this.pause(RETRY_MS)) {
      const attempt = { pace: caller.pace, needs: NODE_NAMES, beganMs: performance.now() };
      try {
        const result = await action(caller);
        if (result !== false) return result;
      } catch (error) {
        last = (error as Error).message;
        if (!isAccepted(error, attempt, this.#nodes.restart))
          throw new Error(`${what} at ${node.name}: ${last}`, { cause: error });
      }
    }
    throw new Error(`${what} at ${node.name}: not within ${PATIENCE_MS} ms: ${last}`);
  }

  send(node: Node, call: Call): Promise<Reply> {
    return this.persist(`${call.method ?? "GET"} ${call.path}`, node, (caller) => send(caller, call));
  }

  async ready(node: Node): Promise<void> {
    const notYet = (error: unknown): false => {
      if (error instanceof Setback && error.kind === "unavailable") return false;
      throw error;
    };
    await this.persist("becoming ready", node, (caller) => send(caller, { path: "/health/ready" }).catch(notYet));
  }

  /** Throws if the campaign has ended meanwhile. */
  async pause(ms: number): Promise<void> {
    await this.#life.pause(ms);
    if (this.#life.isOver) throw cancelled();
  }
}

/** Works on a few items at a time. */
export async function forEach<T>(items: readonly T[], work: (item: T) => Promise<unknown>, width = 4): Promise<void> {
  const queue = items.values();
  const worker = async (): Promise<void> => {
    for (const item of queue) await work(item);
  };
  await Promise.all(Array.from({ length: width }, worker));
}
