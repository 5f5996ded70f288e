import type { VersionVector } from "../../../crdt/index.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { FetchedVectors } from "./peer-vectors.ts";

// Probes a peer's version vectors with request coalescing (single flight), so that many readers cost one round trip.

export interface ProbedVectors {
  /** By partition, what the peer has. */
  readonly vectors: ReadonlyMap<number, VersionVector>;
  /** Does the peer's replica count towards a read's consistency level? */
  readonly isCaughtUp: boolean;
}

interface PendingRequest {
  readonly partitions: Set<number>;
  readonly answer: Promise<ProbedVectors>;
  readonly send: () => void;
}

type Fetch = (partitions: number[], timeoutMs: number) => Promise<FetchedVectors>;

/** The most requests in flight, because they share the link with pushes. Further callers share the next request. */
const IN_FLIGHT_MAX = 64;
const TIMEOUT_MS = 5_000;

/** Fetches a peer's version vectors. Concurrent callers share one request. */
export class VectorProbe {
  readonly #env: Env;
  readonly #fetch: Fetch;
  #next: PendingRequest | null = null;
  #inFlight = 0;

  constructor(env: Env, fetch: Fetch) {
    this.#env = env;
    this.#fetch = fetch;
  }

  /** The peer's vectors as of now, or a little later. Rejects with LinkError, and with InputError if the response is
   *  malformed. */
  ask(partitions: readonly number[]): Promise<ProbedVectors> {
    const request = this.#next ?? this.#begin();
    for (const partition of partitions) request.partitions.add(partition);
    return request.answer;
  }

  #begin(): PendingRequest {
    const partitions = new Set<number>();
    let send = (): void => {};
    const answer = new Promise<ProbedVectors>((done, failed) => {
      send = () => void this.#send(partitions).then(done, failed);
    });
    this.#next = { partitions, answer, send };
    this.#env.timers.soon(() => this.#pump());
    return this.#next;
  }

  #pump(): void {
    if (!this.#next || this.#inFlight >= IN_FLIGHT_MAX) return;
    const { send } = this.#next;
    this.#next = null;
    send();
  }

  async #send(partitions: ReadonlySet<number>): Promise<ProbedVectors> {
    this.#inFlight += 1;
    try {
      const { items, isCaughtUp } = await this.#fetch([...partitions], TIMEOUT_MS);
      return { vectors: new Map(items.map(({ partition, vector }) => [partition, vector])), isCaughtUp };
    } finally {
      this.#inFlight -= 1;
      this.#pump();
    }
  }
}
