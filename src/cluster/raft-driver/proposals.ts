import type { Payload } from "../../core/raft/log.ts";
import type { Id } from "../../core/raft/quorum.ts";
import { InputError } from "../../kernel/assert.ts";
import { Reader, Writer } from "../../kernel/bytes.ts";
import type { Env, Timer } from "../../runtime/env/env.ts";
import { OutcomeUnknown, RaftRefusal } from "./refusal.ts";
import type { RaftStats } from "./stats.ts";

// Tracks proposals in flight, and matches committed entries to the callers that wait for them.

/** The retry delay that a refusal suggests: by then other requests have probably finished. */
const RETRY_AFTER_MS = 100;
/** Version of the frame around a proposal's bytes. */
const VERSION = 1;
/** Digits of an instance that are kept: enough to tell one node's logs apart. */
const LOG_DIGITS = 8;

/** Identifies the proposal that an entry came from, so that no caller gets the result of another proposal. */
interface ProposalId {
  readonly node: Id;
  /** Identifies the log, because `life` restarts at 1 on a node that was wiped. */
  readonly log: string;
  readonly life: number;
  readonly counter: number;
}

export interface Outcome<Result> {
  readonly index: number;
  readonly result: Result;
}

interface PendingProposal<Result> {
  readonly resolve: (outcome: Outcome<Result>) => void;
  readonly reject: (error: Error) => void;
  readonly timer: Timer;
  readonly askedMs: number;
}

/** Splits an entry's data into the proposal's id and its bytes. Configuration changes that Raft makes by itself have no id.
 *  Throws InputError if no node can have proposed the data. */
export function unframe(data: Uint8Array): { readonly id: ProposalId | null; readonly data: Uint8Array } {
  if (data.length === 0) return { id: null, data };
  const reader = new Reader(data);
  if (reader.u8() !== VERSION) throw new InputError("bad-proposal", "a proposal of another version");
  const id = { node: reader.text(), log: reader.text(), life: reader.uint(), counter: reader.uint() };
  return { id, data: reader.raw(reader.left) };
}

/** Throws InputError unless a member may have forwarded this payload.
 *  @param check checks a command for the state machine that will apply it */
export function checkForwarded(payload: Payload, bytesMax: number, check: (data: Uint8Array) => void): void {
  if (payload.kind === "nothing") throw new InputError("bad-proposal", "only a leader appends empty entries");
  const { data } = unframe(payload.data);
  if (data.length > bytesMax) throw new InputError("too-large", "a forwarded proposal is too large");
  if (payload.kind === "command") check(data);
}

/** This node's pending proposals. Each gets exactly one outcome, and none waits for ever. */
export class Proposals<Result> {
  readonly #env: Env;
  readonly #node: Id;
  readonly #log: string;
  readonly #life: number;
  readonly #max: number;
  readonly #stats: RaftStats;
  readonly #waiting = new Map<number, PendingProposal<Result>>();
  #counter = 0;

  /** @param life differs for each run of the log with that instance */
  constructor(
    env: Env,
    node: Id,
    { instance, life }: { instance: string; life: number },
    max: number,
    stats: RaftStats,
  ) {
    this.#env = env;
    this.#node = node;
    this.#log = instance.slice(0, LOG_DIGITS);
    this.#life = life;
    this.#max = max;
    this.#stats = stats;
  }

  get inFlight(): number {
    return this.#waiting.size;
  }

  /** @param submit passes the framed bytes to Raft. If it throws, the promise rejects with that error, and the proposal has no effect */
  submit(bytes: Uint8Array, timeoutMs: number, submit: (framed: Uint8Array) => void): Promise<Outcome<Result>> {
    if (this.#waiting.size >= this.#max) {
      this.#stats.counts.proposalsRefused += 1;
      const message = `${this.#max} proposals are already pending at this node: try again`;
      return Promise.reject(new RaftRefusal("too-many-in-flight", message, RETRY_AFTER_MS));
    }
    this.#counter += 1;
    const counter = this.#counter;
    return new Promise((resolve, reject) => {
      const timer = this.#env.timers.after(timeoutMs, () =>
        this.#giveUp(counter, `within ${Math.round(timeoutMs)} ms`),
      );
      this.#waiting.set(counter, { resolve, reject, timer, askedMs: this.#env.clock.monotonicMs() });
      try {
        submit(this.#frame(counter, bytes));
      } catch (error) {
        timer.cancel();
        this.#waiting.delete(counter);
        this.#stats.counts.proposalsRefused += 1;
        throw error;
      }
    });
  }

  #frame(counter: number, bytes: Uint8Array): Uint8Array {
    return new Writer().u8(VERSION).text(this.#node).text(this.#log).uint(this.#life).uint(counter).raw(bytes).finish();
  }

  /** Called when an entry was applied here. */
  settle(id: ProposalId | null, index: number, result: Result): void {
    if (id?.node !== this.#node || id.log !== this.#log || id.life !== this.#life) return;
    const waiting = this.#take(id.counter);
    if (!waiting) return; // it has timed out
    this.#stats.counts.proposalsApplied += 1;
    this.#stats.proposalMs.add(this.#env.clock.monotonicMs() - waiting.askedMs);
    waiting.resolve({ index, result });
  }

  #giveUp(counter: number, when: string): void {
    const waiting = this.#take(counter);
    if (!waiting) return;
    this.#stats.counts.proposalsUnknown += 1;
    waiting.reject(
      new OutcomeUnknown(
        `the proposal was not applied here ${when}: it may have been applied elsewhere, or may still be`,
      ),
    );
  }

  #take(counter: number): PendingProposal<Result> | undefined {
    const waiting = this.#waiting.get(counter);
    waiting?.timer.cancel();
    this.#waiting.delete(counter);
    return waiting;
  }

  /** Called when nothing more will be applied here. */
  end(): void {
    for (const counter of [...this.#waiting.keys()]) this.#giveUp(counter, "before this node left the Raft group");
  }
}
