import { VersionVector } from "../../../crdt/index.ts";
import type { Env } from "../../runtime/env/env.ts";
import { callRpc, type Requester } from "../../runtime/transport/rpc.ts";
import type { PartitionSeen } from "../types/records.ts";
import { AWAIT_ENTRIES } from "./messages.ts";

// Requests acknowledgements from a node that receives this node's entries through a relay. A write that waits for other
// regions asks their nodes directly to respond once they have it, so its entry still crosses to each region only once.

/** How long the called node waits for the entries. */
export const AWAIT_MS = 2_000;
const TIMEOUT_MS = 10_000;
/** This many requests may be in flight. Further writes share the next request. */
const IN_FLIGHT_MAX = 32;

interface Request {
  readonly vectors: Map<number, VersionVector>;
  readonly answer: Promise<PartitionSeen[]>;
  readonly send: () => void;
}

export class AckRequests {
  readonly #timers: Env["timers"];
  readonly #peer: Requester;
  readonly #acknowledged: (partition: number) => VersionVector | undefined;
  #next: Request | null = null;
  #inFlight = 0;

  constructor(
    { timers }: Pick<Env, "timers">,
    peer: Requester,
    acknowledged: (partition: number) => VersionVector | undefined,
  ) {
    this.#acknowledged = acknowledged;
    this.#timers = timers;
    this.#peer = peer;
  }

  /** Resolves with what the peer has of `seen`, and of what other callers added to the request. Rejects with LinkError
   *  and InputError. */
  ask(seen: readonly PartitionSeen[]): Promise<PartitionSeen[]> {
    const { vectors, answer } = this.#next ?? this.#begin();
    for (const { partition, vector } of seen) {
      const joined = vectors.get(partition) ?? new VersionVector();
      joined.join(vector);
      vectors.set(partition, joined);
    }
    return answer;
  }

  #begin(): Request {
    const vectors = new Map<number, VersionVector>();
    let send = (): void => {};
    const answer = new Promise<PartitionSeen[]>((done, failed) => {
      send = () => void this.#send(vectors).then(done, failed);
    });
    this.#next = { vectors, answer, send };
    this.#timers.soon(() => this.#pump());
    return this.#next;
  }

  #pump(): void {
    if (!this.#next || this.#inFlight >= IN_FLIGHT_MAX) return;
    const { send } = this.#next;
    this.#next = null;
    send();
  }

  async #send(vectors: ReadonlyMap<number, VersionVector>): Promise<PartitionSeen[]> {
    this.#inFlight += 1;
    try {
      const seen = [...vectors].map(([partition, vector]) => {
        const unacknowledged = vector.beyond(this.#acknowledged(partition) ?? new VersionVector());
        return [partition, unacknowledged.encode()] as const;
      });
      const { lacking } = await callRpc(this.#peer, AWAIT_ENTRIES, { seen }, TIMEOUT_MS);
      return [...vectors].filter(([at]) => !lacking.includes(at)).map(([partition, vector]) => ({ partition, vector }));
    } finally {
      this.#inFlight -= 1;
      this.#pump();
    }
  }
}
