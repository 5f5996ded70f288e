import type { BufferedResponse } from "../../../runtime/env/env.ts";
import type { Memberships } from "../../../security/auth/memberships.ts";
import type { RowKey } from "../../../storage/store.ts";
import type { HttpRequest } from "../../listener/request.ts";
import { targetOf } from "../request/target.ts";

const SESSION = "starling-session";

/** Read-your-writes for rights that come from sets. In a home, this node hears of a changed set a moment after the holder has answered.
 *  So the answer to such a write waits for that, and the client's next request has the new rights. */
export class SetWrites {
  readonly #memberships: Memberships;
  /** The writes of the batches that are being answered, by the ids of their requests. */
  readonly #ofBatch = new Map<string, readonly RowKey[]>();

  constructor(memberships: Memberships) {
    this.#memberships = memberships;
  }

  /** Null if the answer needn't wait. @param family the path before the bucket */
  afterWrite(call: HttpRequest, family: string, { headers }: BufferedResponse): Promise<unknown> | null {
    const session = headers[SESSION];
    if (!this.#memberships.lagsBehind || call.method === "GET" || call.method === "HEAD" || !session) return null;
    const { bucket, key } = targetOf(call, family);
    return bucket === null || key === null ? null : this.#memberships.catchUp([{ bucket, key }], session);
  }

  /** @param answer calls `noteItems` */
  aroundBatch(call: HttpRequest, answer: () => Response | Promise<Response>): Response | Promise<Response> {
    return this.#memberships.lagsBehind ? this.#afterBatch(call, answer) : answer();
  }

  noteItems({ id }: HttpRequest, items: readonly (RowKey & { readonly action: string })[]): void {
    if (!this.#ofBatch.has(id)) return;
    const writes = items.filter(({ action }) => action !== "get");
    this.#ofBatch.set(id, writes);
  }

  async #afterBatch({ id }: HttpRequest, answer: () => Response | Promise<Response>): Promise<Response> {
    this.#ofBatch.set(id, []);
    try {
      const response = await answer();
      const session = response.headers.get(SESSION);
      if (session) await this.#memberships.catchUp(this.#ofBatch.get(id) ?? [], session);
      return response;
    } finally {
      this.#ofBatch.delete(id);
    }
  }
}
