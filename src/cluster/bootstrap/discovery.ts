import { toHex } from "../../core/kernel/bytes.ts";
import { Backoff } from "../../runtime/async/backoff.ts";
import { type Address, type Env, formatAddress } from "../../runtime/env/env.ts";
import { decide, type Situation } from "./decision.ts";
import { type BootstrapRequest, type BootstrapResponse, NONCE_BYTES } from "./messages.ts";
import { SharedSecret } from "./shared-secret.ts";

// The driver of automatic bootstrap; decision.ts has its rules. Attempts to join or found a cluster are costly, so they repeat with
// exponential backoff.

export interface Expected {
  /** Null: whoever answers at the address. */
  readonly name: string | null;
  /** Its client address. */
  readonly address: Address;
}

/** A token takes an agreement of the cluster. */
const ASK_MS = { news: 3_000, token: 10_000 } as const;
/** An operator who has removed the cause of a failure waits at most `maxMs`. */
const BACKOFF_MS = { firstMs: 2_000, maxMs: 60_000 };

/** Both are costly. A look into the archive lists all its files, and S3 charges for that. A join token takes an agreement of the cluster,
 *  and a member makes only a few in a minute for all nodes together. */
type Attempt = "look-back" | "join";

/** What a node can do to get a cluster. `join` and `found` reject with an Error that says why it didn't work. */
export interface BootstrapActions {
  /** Sends a question; null if nobody answers it in time. */
  ask(to: Address, question: Uint8Array, timeoutMs: number): Promise<Uint8Array | null>;
  /** @param replace the member whose place the node takes; null if it is new */
  join(member: Address, token: string, replace: string | null): Promise<void>;
  found(): Promise<void>;
  /** Returns what speaks against founding a cluster; null if nothing does. */
  lookBack(): Promise<string | null>;
}

export interface ClusterDiscoveryOptions
  extends Pick<Situation, "self" | "cluster" | "before" | "isAnew" | "whySilent"> {
  readonly env: Pick<Env, "clock" | "sha256" | "aead" | "secretBytes" | "log">;
  readonly secret: () => string | null;
  readonly expected: readonly Expected[];
  readonly ways: BootstrapActions;
}

/** Looks for the cluster of a node that has none yet, by asking the nodes that it expects. */
export class ClusterDiscovery {
  readonly #o: ClusterDiscoveryOptions;
  readonly #backoff: Backoff<Attempt>;
  /** The names of the expected nodes in the last round; null for one that has not told its name. */
  #names: readonly (string | null)[];
  /** The nonces of open questions that have not come back to this node. They tell it from another node with the same id. */
  readonly #asking = new Set<string>();
  /** What the node waits for. */
  why = "asking the expected nodes whether they know of a cluster";

  constructor(options: ClusterDiscoveryOptions) {
    this.#o = options;
    this.#names = options.expected.map(({ name }) => name);
    this.#backoff = new Backoff({ clock: options.env.clock }, BACKOFF_MS);
  }

  /** What this node tells one that looks for a cluster, too. Nobody founds one while a name is missing in `expects`. */
  tell({ nonce }: BootstrapRequest): BootstrapResponse {
    this.#asking.delete(nonce);
    const { self: node, before } = this.#o;
    return { node, state: "none", expects: this.#names.filter((name) => name !== null), before };
  }

  /** Asks everybody once, and does what follows from the answers. Returns true if the node has a cluster now. */
  async look(): Promise<boolean> {
    try {
      return await this.#look();
    } catch (error) {
      if (!(error instanceof Error)) throw error;
      this.why = error.message;
      return false;
    }
  }

  async #look(): Promise<boolean> {
    const { self, cluster, before, isAnew, whySilent, ways, env } = this.#o;
    const answers = new Map<string, BootstrapResponse | null>();
    const expected = await this.#identify(answers);
    let objection: string | null | undefined;
    const names = expected.map(({ name }) => name);
    for (;;) {
      const decision = decide({ self, cluster, before, isAnew, whySilent, expected: names, answers, objection });
      switch (decision.kind) {
        case "ask": {
          const asked = expected.filter(({ name }) => decision.whom.includes(name));
          const told = await Promise.all(asked.map(({ address }) => this.#ask(address, "news")));
          for (const [i, { name }] of asked.entries()) answers.set(name, told[i] ?? null);
          break;
        }
        case "look-back":
          objection = this.#pauseReason("look-back") ?? (await this.#lookBack());
          break;
        case "join":
        case "replace":
          return await this.#join(decision.through, decision.kind === "replace");
        case "found":
          env.log.info("joining.founds", { expected: names });
          await ways.found();
          return true;
        case "wait":
          this.why = decision.why;
          return false;
      }
    }
  }

  /** Gives each expected node a name, by asking those that have none, and keeps their answers. A silent one goes by its address. */
  async #identify(answers: Map<string, BootstrapResponse | null>): Promise<{ name: string; address: Address }[]> {
    const { self, expected } = this.#o;
    const told = await Promise.all(
      expected.map(({ name, address }) => (name === null ? this.#ask(address, "news") : undefined)),
    );
    this.#names = expected.map(({ name }, i) => name ?? told[i]?.node ?? null);
    const twice = this.#names.find((name, i, all) => name !== null && all.indexOf(name) !== i);
    if (twice !== undefined)
      throw new Error(
        `${twice} answers at two addresses of cluster.expect: give each node its own node.id, and list it once`,
      );
    return expected.map(({ address }, i) => {
      const [name, answer] = [this.#names[i] ?? formatAddress(address), told[i]];
      if (answer !== undefined && name !== self) answers.set(name, answer);
      return { name, address };
    });
  }

  async #lookBack(): Promise<string | null> {
    const objection = await this.#backOffOnError("look-back", this.#o.ways.lookBack());
    if (objection !== null) this.#backoff.failed("look-back", objection);
    return objection;
  }

  async #join(through: string, isReplacing: boolean): Promise<boolean> {
    const { self, expected, ways, env } = this.#o;
    const reason = this.#pauseReason("join");
    if (reason !== null) {
      this.why = reason;
      return false;
    }
    const member = expected[this.#names.indexOf(through)];
    const invited = member && (await this.#ask(member.address, "token"));
    if (member && invited?.state === "token") {
      env.log.info("joining.joins", { through, replaces: isReplacing });
      await this.#backOffOnError("join", ways.join(member.address, invited.token, isReplacing ? self : null));
      return true;
    }
    this.why = `${through} can't let this node in${invited?.state === "unable" ? `: ${invited.why}` : " now"}`;
    return false;
  }

  async #ask(to: Address, wants: BootstrapRequest["wants"]): Promise<BootstrapResponse | null> {
    const { self, secret, ways, env } = this.#o;
    const text = secret();
    if (text === null) throw new Error("cluster.secret_file names no file with a secret: all nodes need the same one");
    const shared = new SharedSecret(text, env);
    const nonce = toHex(env.secretBytes(NONCE_BYTES));
    const question: BootstrapRequest = { node: self, nonce, atMs: Math.floor(env.clock.wallMs()), wants };
    this.#asking.add(nonce);
    try {
      const sealed = await ways.ask(to, shared.sign(question), ASK_MS[wants]);
      const answer = sealed && shared.open(question, sealed);
      if (answer?.node === self && this.#asking.has(nonce) && this.#isUnnamed(to))
        throw new Error(`another node is called ${self}, too, at ${formatAddress(to)}: give each node its own node.id`);
      return answer;
    } finally {
      this.#asking.delete(nonce);
    }
  }

  #isUnnamed(at: Address): boolean {
    return this.#o.expected.some(({ name, address }) => name === null && address === at);
  }

  /** Why the last attempt failed, while its pause lasts. Null if the next attempt may begin. */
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
