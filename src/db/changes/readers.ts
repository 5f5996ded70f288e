import { ProblemError } from "../../kernel/problem-error.ts";
import type { Principal } from "../../security/auth/principal.ts";
import { noStreamMemory, type StreamMemory } from "../stream-memory.ts";
import type { Scope } from "../tokens/feed-token.ts";
import type { Form } from "./feed-forms.ts";

// Admission control for change feeds. A node has one count, wherever the readers' buckets live.

/** Readers of whole buckets that a node serves at once. A higher limit allows more live screens, but each commit may go to each reader. */
export const READERS_MAX = 1_000;
/** Readers who may read only some keys. A commit costs nothing for those who may not read it. */
export const READERS_OF_KEYS_MAX = 10_000;

/** What a reader follows, within its rights. */
export interface Subscription {
  readonly scope: Scope;
  readonly form: Form;
  readonly session: string | undefined;
  /** A token, or `now`. Null asks for a snapshot. */
  readonly since: string | null;
}

/** Counts readers. The two kinds have separate limits, so that end users can't crowd out an application's servers. */
export class Readers {
  readonly #ofBuckets = { count: 0, max: READERS_MAX, what: "readers of changes" };
  readonly #ofKeys = { count: 0, max: READERS_OF_KEYS_MAX, what: "readers of changes with rules on keys" };
  readonly #memory: StreamMemory;

  constructor(memory: StreamMemory) {
    this.#memory = memory;
  }

  /** Counts a reader and its fixed cost until the returned function is called. Throws 503 if either doesn't fit. */
  take(caller: Principal, bucket: string, bytes: number): () => void {
    const kind = caller.may("read", bucket) ? this.#ofBuckets : this.#ofKeys;
    if (kind.count >= kind.max)
      throw new ProblemError("too-many-streams", `this node serves at most ${kind.max} ${kind.what}`);
    const claim = this.#memory.tryClaim(bytes);
    if (!claim) throw noStreamMemory();
    kind.count += 1;
    return () => {
      kind.count -= 1;
      claim.release();
    };
  }
}
