import type { Aead } from "../../core/kernel/aead.ts";
import { InputError } from "../../core/kernel/assert.ts";
import type { Sha256 } from "../../core/kernel/hashing.ts";
import type { Clock } from "../../runtime/env/env.ts";
import type { BootstrapRequest, BootstrapResponse } from "./messages.ts";
import { QUESTION_BYTES_MAX, SharedSecret } from "./shared-secret.ts";

// The server side of automatic bootstrap, by which nodes join without an operator's command.

/** How far the clocks of two nodes may differ. A recorded question is of no use for longer than that. */
const CLOCKS_MS = 60_000;
/** Questions of a minute or two. If there are more, further ones get no answer. */
const NONCES_MAX = 20_000;
/** Most nodes that this one lets in within a minute. Each costs an agreement of the cluster. */
const TOKENS_MAX = 16;

export interface InvitationEnv {
  readonly clock: Clock;
  readonly sha256: Sha256;
  readonly aead: Aead;
}

/** Answers questions of nodes that look for a cluster. Whoever doesn't have the secret learns nothing, not even that there is one. */
export class Invitations {
  readonly #env: InvitationEnv;
  readonly #secret: () => string | null;
  /** When each nonce can be forgotten, because its question is too old by then. */
  readonly #nonces = new Map<string, number>();
  /** When tokens were made in the last minute. */
  #tokensMs: readonly number[] = [];
  #read: { readonly text: string; readonly secret: SharedSecret | null } | null = null;
  /** Tokens that were made, and questions without the right secret, since the start. */
  readonly counts = { invited: 0, refused: 0 };

  /** @param secret returns the text of the secret now; null if there is none */
  constructor(env: InvitationEnv, secret: () => string | null) {
    this.#env = env;
    this.#secret = secret;
  }

  /** Returns the encrypted answer, or null if the question deserves none.
   *  @param tell says what this node knows, and makes the token if one is asked for */
  async answer(
    bytes: Uint8Array,
    node: string,
    tell: (question: BootstrapRequest) => BootstrapResponse | Promise<BootstrapResponse>,
  ): Promise<Uint8Array | null> {
    const secret = this.#current();
    if (!secret) return null;
    const question = bytes.length <= QUESTION_BYTES_MAX ? secret.read(bytes) : null;
    if (!question) {
      this.counts.refused += 1;
      return null;
    }
    const nowMs = this.#env.clock.wallMs();
    if (Math.abs(nowMs - question.atMs) > CLOCKS_MS)
      return secret.seal(question, { node, state: "other-time", atMs: Math.floor(nowMs) });
    if (!this.#isNew(question, nowMs)) return null;
    return secret.seal(question, await this.#tell(question, node, nowMs, tell));
  }

  #current(): SharedSecret | null {
    const text = this.#secret();
    if (this.#read?.text !== text) this.#read = text === null ? null : { text, secret: secretOf(text, this.#env) };
    return this.#read?.secret ?? null;
  }

  /** False if the question was heard before: somebody has recorded it. */
  #isNew({ nonce, atMs }: BootstrapRequest, nowMs: number): boolean {
    for (const [old, untilMs] of this.#nonces) {
      if (untilMs >= nowMs) break;
      this.#nonces.delete(old);
    }
    if (this.#nonces.has(nonce) || this.#nonces.size >= NONCES_MAX) return false;
    this.#nonces.set(nonce, Math.max(atMs, nowMs) + CLOCKS_MS);
    return true;
  }

  async #tell(
    question: BootstrapRequest,
    node: string,
    nowMs: number,
    tell: (question: BootstrapRequest) => BootstrapResponse | Promise<BootstrapResponse>,
  ): Promise<BootstrapResponse> {
    if (question.wants === "news") return tell(question);
    this.#tokensMs = this.#tokensMs.filter((atMs) => Math.abs(nowMs - atMs) < CLOCKS_MS);
    if (this.#tokensMs.length >= TOKENS_MAX)
      return { node, state: "unable", why: `it lets in at most ${TOKENS_MAX} nodes a minute` };
    this.#tokensMs = [...this.#tokensMs, nowMs];
    const answer = await tell(question);
    if (answer.state === "token") this.counts.invited += 1;
    return answer;
  }
}

/** Null if the text is no secret: then nobody is let in. */
function secretOf(text: string, env: InvitationEnv): SharedSecret | null {
  try {
    return new SharedSecret(text, env);
  } catch (error) {
    if (error instanceof InputError) return null;
    throw error;
  }
}
