import type { z } from "@hono/zod-openapi";
import type { HttpRequest } from "../request/request.ts";

export type Method = "get" | "put" | "post" | "patch" | "delete";

/** One call of the API: its path, its input, its answers and its handler. The router and /openapi.json are both made from it. */
export interface Route {
  readonly method: Method;
  /** The path in OpenAPI's form. A `{key}` at its end takes the rest of the path. */
  readonly path: string;
  readonly summary: string;
  readonly query?: readonly string[];
  readonly headers?: readonly string[];
  readonly body?: Readonly<Record<string, z.ZodType>>;
  /** The meaning of each status. */
  readonly answers: Readonly<Record<number, string>>;
  /** Content types of a 200's body; JSON if absent. */
  readonly types?: readonly string[];
  /** The route serves a file for browsers that is the same for everybody. */
  readonly isPage?: true;
  /** @param id the value of the path's `{id}` or `{bucket}` */
  readonly handle: (call: HttpRequest, id: string) => Response | Promise<Response>;
}

/** What a change of the configuration may be answered with. */
export const REFUSED = {
  307: "with Starling-Forward: no, at a node that doesn't lead: the leader's address",
  503: "no leader, or no quorum: see Retry-After",
  504: "`outcome-unknown`: nobody can say whether it was done",
};

export function get(path: string, summary: string, handle: Route["handle"]): Route {
  return { method: "get", path, summary, answers: { 200: summary }, handle };
}

/** A route for a change. Its parameters and headers say how long it may take, why it is made, and which version it expects. */
export function change(method: Method, path: string, summary: string, handle: Route["handle"]): Route {
  const headers = ["If-Match", "Starling-Reason", "Starling-Forward"];
  const answers = { 200: summary, 412: "`version-mismatch`", ...REFUSED };
  return { method, path, summary, query: ["timeoutMs"], headers, answers, handle };
}

/** A route that can also answer about one shard of a home. */
export function ofShard(route: Route): Route {
  return { ...route, query: ["shard"] };
}
