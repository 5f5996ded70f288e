import type { PartitionSeen } from "../../replica/api.ts";
import type { Tokens } from "./tokens.ts";

/** Tokens in one answer. More would cover larger batches, but proxies have some 4 KiB for all headers of an answer. */
export const ANSWER_SESSIONS_MAX = 4;

/** Several tokens that cover a session together, as a value of `Starling-Session`. Each shard has actors of its own, so one token holds
 *  the latest writes to only some ten shards. Null if the list would be too long. */
export function sessionList(tokens: Pick<Tokens, "session">, seen: readonly PartitionSeen[]): string | null {
  const list: string[] = [];
  for (let left = seen; left.length > 0; ) {
    if (list.length === ANSWER_SESSIONS_MAX) return null;
    let [fitting, tooMany, token]: [number, number, string | null] = [0, left.length + 1, null];
    while (fitting + 1 < tooMany) {
      const count = (fitting + tooMany) >> 1;
      const made = tokens.session(left.slice(0, count));
      if (made === null) tooMany = count;
      else [fitting, token] = [count, made];
    }
    if (token === null) return null;
    list.push(token);
    left = left.slice(fitting);
  }
  return list.join(", ");
}
