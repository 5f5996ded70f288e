import type { Aead } from "../../kernel/aead.ts";
import { InputError } from "../../kernel/assert.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import type { Clock } from "../../runtime/env/env.ts";
import type { BootstrapRequest, BootstrapResponse } from "./messages.ts";
import { REQUEST_BYTES_MAX, SharedSecret } from "./shared-secret.ts";

// The server side of automatic bootstrap, by which nodes join without an operator's command.

/** How far the clocks of two nodes may differ. A recorded request can't be replayed for longer than that. */
const CLOCK_SKEW_MS = 60_000;
/** Enough for the requests of a minute or two. Beyond this limit, further requests get no response. */
const NONCES_MAX = 20_000;
/** The most nodes that this node admits within a minute. Each costs a Raft commit. */
const TOKENS_MAX = 16;

export interface InvitationEnv {
  readonly clock: Clock;
  readonly sha256: Sha256;
  readonly aead: Aead;
}

/** Responds to nodes that are looking for a cluster. A caller without the secret learns nothing, not even that a cluster exists. */
export class Invitations {
  readonly #env: InvitationEnv;
  readonly #secret: () => string | null;
  /** When each nonce can be forgotten, because its request is too old by then. */
  readonly #nonces = new Map<string, number>();
  /** When the tokens of the last minute were issued. */
  #tokensMs: readonly number[] = [];
  #cached: { readonly text: string; readonly secret: SharedSecret | null } | null = null;
  /** Tokens issued, and requests without the right secret, since the start. */
  readonly counts = { invited: 0, refused: 0 };

  /** @param secret returns the current text of the secret; null if there is none */
  constructor(env: InvitationEnv, secret: () => string | null) {
    this.#env = env;
    this.#secret = secret;
  }

  /** Returns the encrypted response, or null if the request must be ignored.
   *  @param respond reports what this node knows, and issues the token if the request wants one */
  async answer(
    bytes: Uint8Array,
    node: string,
    respond: (request: BootstrapRequest) => BootstrapResponse | Promise<BootstrapResponse>,
  ): Promise<Uint8Array | null> {
    const secret = this.#current();
    if (!secret) return null;
    const request = bytes.length <= REQUEST_BYTES_MAX ? secret.read(bytes) : null;
    if (!request) {
      this.counts.refused += 1;
      return null;
    }
    const nowMs = this.#env.clock.wallMs();
    if (Math.abs(nowMs - request.atMs) > CLOCK_SKEW_MS)
      return secret.encrypt(request, { node, state: "other-time", atMs: Math.floor(nowMs) });
    if (!this.#isNew(request, nowMs)) return null;
    return secret.encrypt(request, await this.#respondWithinLimit(request, node, nowMs, respond));
  }

  #current(): SharedSecret | null {
    const text = this.#secret();
    if (this.#cached?.text !== text) this.#cached = text === null ? null : { text, secret: secretOf(text, this.#env) };
    return this.#cached?.secret ?? null;
  }

  /** False if the request was received before, which means that it is a replay. */
  #isNew({ nonce, atMs }: BootstrapRequest, nowMs: number): boolean {
    for (const [old, untilMs] of this.#nonces) {
      if (untilMs >= nowMs) break;
      this.#nonces.delete(old);
    }
    if (this.#nonces.has(nonce) || this.#nonces.size >= NONCES_MAX) return false;
    this.#nonces.set(nonce, Math.max(atMs, nowMs) + CLOCK_SKEW_MS);
    return true;
  }

  async #respondWithinLimit(
    request: BootstrapRequest,
    node: string,
    nowMs: number,
    respond: (request: BootstrapRequest) => BootstrapResponse | Promise<BootstrapResponse>,
  ): Promise<BootstrapResponse> {
    if (request.wants === "news") return respond(request);
    this.#tokensMs = this.#tokensMs.filter((atMs) => Math.abs(nowMs - atMs) < CLOCK_SKEW_MS);
    if (this.#tokensMs.length >= TOKENS_MAX)
      return { node, state: "unable", why: `it lets in at most ${TOKENS_MAX} nodes a minute` };
    this.#tokensMs = [...this.#tokensMs, nowMs];
    const response = await respond(request);
    if (response.state === "token") this.counts.invited += 1;
    return response;
  }
}

/** Null if the text is not a valid secret. No node is admitted then. */
function secretOf(text: string, env: InvitationEnv): SharedSecret | null {
  try {
    return new SharedSecret(text, env);
  } catch (error) {
    if (error instanceof InputError) return null;
    throw error;
  }
}
