import { toHex } from "../../kernel/bytes.ts";
import { Backoff } from "../../runtime/async/backoff.ts";
import { type Address, type Env, formatAddress } from "../../runtime/env/env.ts";
import { decide, type Situation } from "./decision.ts";
import { type BootstrapRequest, type BootstrapResponse, NONCE_BYTES } from "./messages.ts";
import { SharedSecret } from "./shared-secret.ts";

// The driver of automatic bootstrap; decision.ts has its rules. Attempts to join or bootstrap a cluster are costly, so they repeat with
// exponential backoff.

export interface Expected {
  /** Null: whichever node responds at the address. */
  readonly name: string | null;
  /** Its client address. */
  readonly address: Address;
}

/** Issuing a token needs a Raft commit, so its timeout is longer. */
const REQUEST_TIMEOUT_MS = { news: 3_000, token: 10_000 } as const;
/** An operator who has removed the cause of a failure waits at most `maxMs`. */
const BACKOFF_MS = { firstMs: 2_000, maxMs: 60_000 };

/** Both are costly. Checking the archive lists all its files, and S3 charges for that. A join token needs a Raft commit, and a member
 *  issues only a few per minute for all nodes together. */
type Attempt = "look-back" | "join";

/** What a node can do to get a cluster. `join` and `found` reject with an Error that says why it didn't work. */
export interface BootstrapActions {
  /** Sends a request; null if no response arrives in time. */
  ask(to: Address, request: Uint8Array, timeoutMs: number): Promise<Uint8Array | null>;
  /** @param replace the member whose place the node takes; null if it is new */
  join(member: Address, token: string, replace: string | null): Promise<void>;
  found(): Promise<void>;
  /** Returns a reason not to bootstrap a cluster; null if there is none. */
  lookBack(): Promise<string | null>;
}

export interface ClusterDiscoveryOptions
  extends Pick<Situation, "self" | "cluster" | "before" | "startsNewCluster" | "whySilent"> {
  readonly env: Pick<Env, "clock" | "sha256" | "aead" | "secretBytes" | "log">;
  readonly secret: () => string | null;
  readonly expected: readonly Expected[];
  readonly ways: BootstrapActions;
}

/** Finds a cluster for a node that has none yet, by calling the nodes that it expects. */
export class ClusterDiscovery {
  readonly #options: ClusterDiscoveryOptions;
  readonly #backoff: Backoff<Attempt>;
  /** The names of the expected nodes in the last round; null for a node that has not reported its name. */
  #names: readonly (string | null)[];
  /** The nonces of pending requests that this node has not received itself. They distinguish it from another node with the same id. */
  readonly #pendingNonces = new Set<string>();
  /** What the node waits for. */
  why = "asking the expected nodes whether they know of a cluster";

  constructor(options: ClusterDiscoveryOptions) {
    this.#options = options;
    this.#names = options.expected.map(({ name }) => name);
    this.#backoff = new Backoff({ clock: options.env.clock }, BACKOFF_MS);
  }

  /** Responds to another node that is also looking for a cluster. No node bootstraps while a name is missing from `expects`. */
  respond({ nonce }: BootstrapRequest): BootstrapResponse {
    this.#pendingNonces.delete(nonce);
    const { self: node, before } = this.#options;
    return { node, state: "none", expects: this.#names.filter((name) => name !== null), before };
  }

  /** Calls every expected node once, and acts on the responses. Returns true if the node has a cluster now. */
  async runRound(): Promise<boolean> {
    try {
      return await this.#runRound();
    } catch (error) {
      if (!(error instanceof Error)) throw error;
      this.why = error.message;
      return false;
    }
  }

  async #runRound(): Promise<boolean> {
    const { self, cluster, before, startsNewCluster, whySilent, ways: actions, env } = this.#options;
    const responses = new Map<string, BootstrapResponse | null>();
    const expected = await this.#identify(responses);
    let objection: string | null | undefined;
    const names = expected.map(({ name }) => name);
    for (;;) {
      const decision = decide({
        self,
        cluster,
        before,
        startsNewCluster,
        whySilent,
        expected: names,
        answers: responses,
        objection,
      });
      switch (decision.kind) {
        case "ask": {
          const targets = expected.filter(({ name }) => decision.whom.includes(name));
          const received = await Promise.all(targets.map(({ address }) => this.#call(address, "news")));
          for (const [i, { name }] of targets.entries()) responses.set(name, received[i] ?? null);
          break;
        }
        case "look-back":
          objection = this.#pauseReason("look-back") ?? (await this.#checkEarlierCluster());
          break;
        case "join":
        case "replace":
          return await this.#join(decision.through, decision.kind === "replace");
        case "found":
          env.log.info("joining.founds", { expected: names });
          await actions.found();
          return true;
        case "wait":
          this.why = decision.why;
          return false;
      }
    }
  }

  /** Calls the expected nodes that have no name to learn it, and keeps their responses. An unreachable node is named by its address. */
  async #identify(responses: Map<string, BootstrapResponse | null>): Promise<{ name: string; address: Address }[]> {
    const { self, expected } = this.#options;
    const received = await Promise.all(
      expected.map(({ name, address }) => (name === null ? this.#call(address, "news") : undefined)),
    );
    this.#names = expected.map(({ name }, i) => name ?? received[i]?.node ?? null);
    const duplicate = this.#names.find((name, i, all) => name !== null && all.indexOf(name) !== i);
    if (duplicate !== undefined)
      throw new Error(
        `${duplicate} answers at two addresses of cluster.expect: give each node its own node.id, and list it once`,
      );
    return expected.map(({ address }, i) => {
      const [name, response] = [this.#names[i] ?? formatAddress(address), received[i]];
      if (response !== undefined && name !== self) responses.set(name, response);
      return { name, address };
    });
  }

  async #checkEarlierCluster(): Promise<string | null> {
    const objection = await this.#backOffOnError("look-back", this.#options.ways.lookBack());
    if (objection !== null) this.#backoff.failed("look-back", objection);
    return objection;
  }

  async #join(through: string, isReplacing: boolean): Promise<boolean> {
    const { self, expected, ways: actions, env } = this.#options;
    const reason = this.#pauseReason("join");
    if (reason !== null) {
      this.why = reason;
      return false;
    }
    const member = expected[this.#names.indexOf(through)];
    const invited = member && (await this.#call(member.address, "token"));
    if (member && invited?.state === "token") {
      env.log.info("joining.joins", { through, replaces: isReplacing });
      await this.#backOffOnError("join", actions.join(member.address, invited.token, isReplacing ? self : null));
      return true;
    }
    this.why = `${through} can't let this node in${invited?.state === "unable" ? `: ${invited.why}` : " now"}`;
    return false;
  }

  async #call(to: Address, wants: BootstrapRequest["wants"]): Promise<BootstrapResponse | null> {
    const { self, secret, ways: actions, env } = this.#options;
    const text = secret();
    if (text === null) throw new Error("cluster.secret_file names no file with a secret: all nodes need the same one");
    const shared = new SharedSecret(text, env);
    const nonce = toHex(env.secretBytes(NONCE_BYTES));
    const request: BootstrapRequest = { node: self, nonce, atMs: Math.floor(env.clock.wallMs()), wants };
    this.#pendingNonces.add(nonce);
    try {
      const encrypted = await actions.ask(to, shared.sign(request), REQUEST_TIMEOUT_MS[wants]);
      const response = encrypted && shared.open(request, encrypted);
      if (response?.node === self && this.#pendingNonces.has(nonce) && this.#isUnnamed(to))
        throw new Error(`another node is called ${self}, too, at ${formatAddress(to)}: give each node its own node.id`);
      return response;
    } finally {
      this.#pendingNonces.delete(nonce);
    }
  }

  #isUnnamed(at: Address): boolean {
    return this.#options.expected.some(({ name, address }) => name === null && address === at);
  }

  /** Why the last attempt failed, while its backoff lasts. Null if the next attempt may begin. */
  #pauseReason(attempt: Attempt): string | null {
    return this.#backoff.leftMs(attempt) > 0 ? (this.#backoff.waiting(attempt)?.reason ?? null) : null;
  }

  #backOffOnError<T>(attempt: Attempt, work: Promise<T>): Promise<T> {
    return work.catch((error: unknown) => {
      if (error instanceof Error) this.#backoff.failed(attempt, error.message);
      throw error;
    });
  }
}
