import type { Result } from "../../core/metadata/apply.ts";
import { decodeCommand } from "../../core/metadata/codec.ts";
import { type ControlState, nodeIn } from "../../core/metadata/state.ts";
import { InputError } from "../../kernel/assert.ts";
import type { Hello } from "../../runtime/transport/frames.ts";
import { OutcomeUnknown, RaftRefusal } from "../raft-driver/refusal.ts";
import {
  decodeSeen,
  encodeFoundAnswer,
  encodeLetGoAnswer,
  encodeOutcome,
  type FoundAnswer,
  type ProposeOutcome,
  parseOp,
} from "./rpc-messages.ts";

// The server side of the control plane's RPC.

export interface ControlRpcServerOptions {
  readonly state: () => ControlState | null;
  /** Encodes the state for a caller that has seen version `seen`. Null while this node has no state. */
  readonly encodeState: (seen: number) => Uint8Array | null;
  /** Whether this node takes part in the Raft group. */
  readonly isRaftMember: () => boolean;
  readonly propose: (bytes: Uint8Array, timeoutMs: number) => Promise<Result>;
  readonly read: (timeoutMs: number) => Promise<unknown>;
  readonly mayFound: (caller: string) => FoundAnswer;
  /** Whether the node is in the Raft group, by the configuration that this node has applied. */
  readonly isInGroup: (node: string) => boolean;
}

/** Longest time that a peer's request may take here: longer than two elections. */
const REQUEST_TIMEOUT_MS = 5_000;

/** Handles the requests of nodes that can't use Raft directly (rpc-client.ts). */
export class ControlRpcServer {
  readonly #options: ControlRpcServerOptions;

  constructor(options: ControlRpcServerOptions) {
    this.#options = options;
  }

  /** Rejects with InputError if the request is malformed or not allowed. The caller gets that error. */
  async answer(op: string, body: Uint8Array, { node }: Pick<Hello, "node">): Promise<Uint8Array> {
    switch (parseOp(op)) {
      case "state":
        return this.#encodeState(body);
      case "found":
        return encodeFoundAnswer(this.#options.mayFound(node));
      case "read":
        this.#requireRaftMember(node);
        await this.#options.read(REQUEST_TIMEOUT_MS);
        return this.#encodeState(body);
      case "let-go":
        this.#requireRaftMember(node);
        await this.#options.read(REQUEST_TIMEOUT_MS);
        return encodeLetGoAnswer(!this.#options.isInGroup(node));
      case "propose":
        this.#requireRaftMember(node);
        decodeCommand(body); // keeps malformed commands out of the log
        return encodeOutcome(await this.#proposeFor(body));
    }
  }

  #encodeState(seen: Uint8Array): Uint8Array {
    const bytes = this.#options.encodeState(decodeSeen(seen));
    if (bytes === null) throw new InputError("no-cluster", "this node has heard of no cluster yet");
    return bytes;
  }

  #requireRaftMember(caller: string): void {
    const { state, isRaftMember } = this.#options;
    if (!nodeIn(state(), caller)) throw new InputError("not-a-member", `${caller} is no member of this cluster`);
    if (!isRaftMember())
      throw new InputError("no-seat", "this node has no part in the Raft group now: ask another one");
  }

  async #proposeFor(bytes: Uint8Array): Promise<ProposeOutcome> {
    try {
      return { kind: "applied", result: await this.#options.propose(bytes, REQUEST_TIMEOUT_MS) };
    } catch (error) {
      if (error instanceof OutcomeUnknown) return { kind: "unknown", message: error.message };
      if (!(error instanceof RaftRefusal)) throw error;
      return { kind: "refused", slug: error.slug, message: error.message, retryAfterMs: error.retryAfterMs };
    }
  }
}
