import { LEVEL_MS, PROBLEM_TYPE, problemOf, type SetBarrier } from "../../../db/api.ts";
import { present } from "../../../kernel/assert.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { levelName } from "../../../replica/api.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import type { Memberships } from "../../../security/auth/memberships.ts";
import type { RowKey } from "../../../storage/store.ts";
import { type HttpRequest, parseQuery } from "../../listener/request.ts";
import { contextOf } from "../request/context.ts";
import { targetOf } from "../request/target.ts";

const SESSION = "starling-session";

/** Read-your-writes for rights that come from sets. In a home, this node learns of a changed set a moment after the holder has responded.
 *  The response to such a write waits for that, so the client's next request has the new rights. With `w=all` it waits for all members. */
export class SetWrites {
  readonly #memberships: Memberships;
  readonly #barrier: SetBarrier;
  /** The writes of the batches in progress, by the ids of their requests. */
  readonly #batchWrites = new Map<string, readonly RowKey[]>();

  constructor(memberships: Memberships, barrier: SetBarrier) {
    this.#memberships = memberships;
    this.#barrier = barrier;
  }

  /** Null if the response needn't wait. Rejects with 504 `level-not-met`. @param family the path before the bucket */
  afterWrite(call: HttpRequest, family: string, { status, headers }: BufferedResponse): Promise<unknown> | null {
    if (!this.#memberships.lagsBehind || call.method === "GET" || call.method === "HEAD") return null;
    const session = headers[SESSION] ?? null;
    const isAccepted = status < 300 && call.method !== "OPTIONS";
    if (!session && !isAccepted) return null;
    const { bucket, key } = targetOf(call, family);
    return bucket === null || key === null ? null : this.#untilInEffect(call, [{ bucket, key }], session, isAccepted);
  }

  /** @param handle calls `noteItems` */
  aroundBatch(call: HttpRequest, handle: () => Response | Promise<Response>): Response | Promise<Response> {
    return this.#memberships.lagsBehind ? this.#afterBatch(call, handle) : handle();
  }

  noteItems({ id }: HttpRequest, items: readonly (RowKey & { readonly action: string })[]): void {
    if (!this.#batchWrites.has(id)) return;
    const writes = items.filter(({ action }) => action !== "get").map(({ bucket, key }) => ({ bucket, key }));
    this.#batchWrites.set(id, writes);
  }

  async #afterBatch(call: HttpRequest, handle: () => Response | Promise<Response>): Promise<Response> {
    this.#batchWrites.set(call.id, []);
    try {
      const response = await handle();
      const written = this.#batchWrites.get(call.id) ?? [];
      const unmet = await this.#untilInEffect(call, written, response.headers.get(SESSION), response.ok)?.catch(
        asUnmet,
      );
      return unmet instanceof ProblemError ? unmetBatch(call, unmet, response) : response;
    } finally {
      this.#batchWrites.delete(call.id);
    }
  }

  #untilInEffect(
    call: HttpRequest,
    written: readonly RowKey[],
    session: string | null,
    isAccepted: boolean,
  ): Promise<unknown> | null {
    const localWait = session ? this.#memberships.catchUp(written, session) : null;
    const sets = isAccepted && call.search !== "" ? this.#memberships.laggingOf(written) : [];
    if (sets.length === 0) return localWait;
    const { writeLevel = "", timeoutMs = LEVEL_MS } = contextOf(call, parseQuery(call.search));
    return levelName(writeLevel) === "all"
      ? Promise.all([localWait, this.#waitForAllMembers(sets, session, timeoutMs)])
      : localWait;
  }

  async #waitForAllMembers(sets: readonly RowKey[], session: string | null, timeoutMs: number): Promise<void> {
    const { have, missing } = await this.#barrier.reach(sets, session, timeoutMs);
    if (missing.length === 0) return;
    throw new ProblemError(
      "level-not-met",
      `all holders have the write, and w=all was not met within ${Math.round(timeoutMs)} ms: ${missing.join(", ")} may still grant rights from the previous version of the set. The write was not undone; the same request with its Idempotency-Key waits again without writing again`,
      { members: { written: true, have, missing, receipt: null } },
    );
  }
}

function asUnmet(error: unknown): ProblemError {
  if (error instanceof ProblemError) return error;
  throw error;
}

/** The 504 keeps the results of the items, as that of any other level does. They stay text, since JSON.parse would round large counters. */
async function unmetBatch({ id }: HttpRequest, unmet: ProblemError, accepted: Response): Promise<Response> {
  const { problem } = present(problemOf(unmet), "it is an InputError");
  const headers = new Headers(accepted.headers);
  headers.set("content-type", PROBLEM_TYPE);
  headers.delete("content-length");
  const problemJson = JSON.stringify({ ...problem, instance: id });
  return new Response(`${problemJson.slice(0, -1)},${(await accepted.text()).slice(1)}`, {
    status: problem.status,
    headers,
  });
}
