import type { Shard } from "../../../cluster/placement/shard-map.ts";
import { fromUtf8 } from "../../../core/kernel/bytes.ts";
import { ProblemError } from "../../../core/kernel/problem-error.ts";
import type { RouteOptions } from "../../../db/router/router.ts";
import { toJson, type View } from "../../../db/values/json.ts";
import { JSON_TYPE } from "../../../db/values/values.ts";
import { type Api, baseHeaders } from "../handler/api.ts";
import type { HttpRequest } from "../request/request.ts";
import { type Addressed, type Answer, bufferResponse } from "../forward/tunnel.ts";
import type { ShardCalls } from "../forward/shard-proxy.ts";

// Calls whose answer is made from the JSON answers of shards.

/** The JSON that one replica answers. Throws the replica's problem as if it were this node's. */
export async function jsonFrom<T>(
  calls: ShardCalls,
  shard: Shard,
  asked: Addressed,
  asking?: RouteOptions,
): Promise<T> {
  const answer = await calls.ask(shard, asked, asking);
  await mustBeAnswered(answer);
  return JSON.parse(await textOf(answer)) as T;
}

export async function mustBeAnswered(answer: Answer): Promise<void> {
  if (answer.status < 400) return;
  const { type, title: _, status, detail, instance: __, ...members } = JSON.parse(await textOf(answer));
  throw new ProblemError(type, detail, { status, members });
}

async function textOf(answer: Answer): Promise<string> {
  const { body } = await bufferResponse(answer);
  return typeof body === "string" ? body : fromUtf8(body ?? new Uint8Array(0));
}

export function jsonAnswer(api: Api, call: HttpRequest, view: View): Answer {
  return { status: 200, headers: { ...baseHeaders(api, call), "content-type": JSON_TYPE }, body: toJson(view) };
}

/** The query with these parameters set, or left out if they are undefined. */
export function searchWith(query: ReadonlyMap<string, string>, changes: Record<string, string | undefined>): string {
  const all = [...new Map([...query, ...Object.entries(changes)])];
  return all
    .flatMap(([name, value]) => (value === undefined ? [] : [`${name}=${encodeURIComponent(value)}`]))
    .join("&");
}
