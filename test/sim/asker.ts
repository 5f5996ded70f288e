import type { Rng } from "../../src/kernel/rng.ts";
import type { Ledger } from "./checkers/ledger.ts";
import type { SimCluster } from "./cluster.ts";
import { PROMISED } from "./customer.ts";
import type { ClientResponse, PlainRequest, RequestOptions } from "./http.ts";
import type { Replicas, SimReplica } from "./replicas.ts";
import { pick } from "./workload.ts";

const JSON_TYPE = { "content-type": "application/json" };

/** Of 100 answers so many are lost on their way; of 100 requests so many go to two nodes at once. */
const LOST_PERCENT = 30;
const TWICE_PERCENT = 20;
const PAUSE_MS = 400;

export interface Answer {
  readonly status: number;
  readonly text: string;
  readonly headers: Headers;
  readonly node: string;
}

/** What a client asks for, in the words of HTTP. */
export interface Ask {
  readonly method: string;
  readonly path: string;
  /** As JSON, unless it is bytes already. */
  readonly body?: unknown;
  readonly headers?: Readonly<Record<string, string>>;
}

/** Asks like a client library: a write has a name, and goes to other nodes under the same name until an answer arrives. */
export class Asker {
  readonly cluster: SimCluster;
  readonly replicas: Replicas;
  readonly rng: Rng;
  readonly #timeoutMs: number;
  /** Simulated time at which it gives up. */
  untilMs: number = Number.POSITIVE_INFINITY;

  constructor(cluster: SimCluster, replicas: Replicas, rng: Rng, timeoutMs: number) {
    this.cluster = cluster;
    this.replicas = replicas;
    this.rng = rng;
    this.#timeoutMs = timeoutMs;
  }

  get nodes(): readonly string[] {
    return this.replicas.serving(PROMISED);
  }

  /** True if holders answer for the customers' bucket, whichever node is asked. */
  get isInHome(): boolean {
    return this.replicas.isInHome(PROMISED);
  }

  replicaOf(key: string): SimReplica {
    return this.replicas.of({ bucket: PROMISED, key });
  }

  ledgerOf(key: string): Ledger {
    return this.replicaOf(key).ledger;
  }

  /** The nodes whose copy of this key has not caught up with the others. */
  behind(key: string): string[] {
    const replica = this.replicaOf(key);
    if (!replica.isShard) return this.cluster.names.filter((node) => !this.isReady(node));
    return this.cluster.names.filter((node) => !replica.at(node)?.readiness.check().ready);
  }

  /** Has this node caught up with the others? */
  isReady(node: string): boolean {
    return this.cluster.member(node).running?.replica.readiness.check().ready ?? true;
  }

  /** One request to one node; null where no answer came. */
  async once(node: string, ask: Ask, hooks: Pick<RequestOptions, "onAnswered"> = {}): Promise<Answer | null> {
    const { method, path, body, headers } = ask;
    const isBytes = body instanceof Uint8Array;
    const request: PlainRequest = {
      method,
      path,
      headers: { ...(body !== undefined && !isBytes && JSON_TYPE), ...headers },
      ...(body !== undefined && { body: isBytes ? new Uint8Array(body) : JSON.stringify(body) }),
    };
    try {
      const options = { ...hooks, timeoutMs: this.#timeoutMs };
      const response: ClientResponse = await this.cluster.request(node, request, options);
      const text = await response.text();
      return { status: response.status, text, headers: response.headers, node };
    } catch {
      return null; // refused, reset or timed out: whether it happened is not known
    }
  }

  /** Repeats a write under its name, at any node, until an answer arrives. Null: there was none in time. */
  async named(name: string, ask: Ask): Promise<Answer | null> {
    const firstMs = this.cluster.kernel.nowMs;
    let node = pick(this.nodes, this.rng);
    while (this.cluster.kernel.nowMs < this.untilMs) {
      const ageMs = Math.round(this.cluster.kernel.nowMs - firstMs);
      const retry = ageMs > 0 && { prefer: `retry-age-ms=${ageMs}` };
      const headers = { "starling-reason": name, ...retry, ...ask.headers, "idempotency-key": name };
      const isTwice = this.rng.below(100) < TWICE_PERCENT;
      const other = this.#another(node);
      const sent = [node, ...(isTwice ? [other] : [])].map((to) => this.once(to, { ...ask, headers }));
      const answer = (await Promise.all(sent)).find((one) => one !== null && isFinal(one));
      if (answer && this.rng.below(100) >= LOST_PERCENT) return answer;
      await this.cluster.kernel.sleep(1 + this.rng.below(PAUSE_MS));
      node = other;
    }
    return null;
  }

  #another(node: string): string {
    const others = this.nodes.filter((name) => name !== node);
    return others.length > 0 ? pick(others, this.rng) : node;
  }
}

/** Does this answer end a request? One that says "ask again" doesn't. */
function isFinal({ status, text }: Answer): boolean {
  if (status >= 500 || status === 429) return false;
  return status !== 409 || !text.includes("in-progress");
}
