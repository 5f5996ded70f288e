import { InputError } from "../../kernel/assert.ts";
import type { ClientWrite, WriteResult } from "../../replica/api.ts";
import type { RowKey } from "../../storage/store.ts";
import type { Context } from "../context.ts";
import type { LocalShard } from "../local-shard.ts";
import type { Outcome, ResultKind } from "../shard/idempotency.ts";
import { outcomeOf } from "./ack.ts";

// Read-modify-write under an idempotency key. Another node that receives the same request may derive other values, so a retry
// is recognized by the request, not by the values.

/** A write whose values are made from this node's data, such as a merge patch. */
export interface DerivedWrite<A> {
  /** The request as the client sent it: the same in each retry. */
  readonly request: unknown;
  /** Makes the write, with the given members added to its request. */
  readonly write: (named: Pick<ClientWrite, "idempotencyKey" | "hasOwnValues">) => Promise<WriteResult>;
  readonly kind: ResultKind<A>;
  readonly answer: (result: WriteResult) => A;
}

/** Makes a derived write, only once if the context has an idempotency key. A request that was already applied is not run again, because
 *  its new result might be refused, or undo later writes. */
export async function writeDerived<A>(
  local: LocalShard,
  context: Context,
  { bucket, key }: RowKey,
  { request, write, kind, answer: respond }: DerivedWrite<A>,
): Promise<Outcome<A>> {
  const { owners } = local.replica;
  const author = context.caller.name;
  owners.mustServe(bucket);
  const idempotencyKey = local.idempotency.keyOf(context, author, { bucket, key, ops: request });
  return local.idempotency.once(idempotencyKey, kind, async () => {
    const earlier =
      idempotencyKey && (await countedBefore(local, { bucket, key, seen: "blind", author, idempotencyKey }));
    const result = earlier ?? (await write(idempotencyKey ? { idempotencyKey, hasOwnValues: true } : {}));
    return outcomeOf(result, respond(result));
  });
}

class NotYetApplied extends InputError {
  constructor() {
    super("not-yet", "this request doesn't count yet");
  }
}

/** Returns the result of an idempotent request if this node has its receipt. Writes nothing.
 *  @param look gets the record if there is no receipt */
export async function countedBefore(
  local: LocalShard,
  request: Omit<ClientWrite, "ops" | "guard">,
  look?: ClientWrite["guard"],
): Promise<WriteResult | null> {
  const guard: ClientWrite["guard"] = (...record) => {
    look?.(...record);
    throw new NotYetApplied();
  };
  try {
    return await local.replica.write({ ...request, ops: [], guard });
  } catch (error) {
    if (error instanceof NotYetApplied) return null;
    throw error;
  }
}
