import type { z } from "@hono/zod-openapi";
import type { Verb } from "../../../security/auth/principal.ts";
import type { HttpRequest } from "../../listener/request.ts";
import type { ResponseHeader } from "../request/parameters.ts";
import type { SchemaName } from "../response-schemas.ts";

export type Method = "get" | "put" | "post" | "patch" | "delete";

/** The right that a call needs.
 *  - `open`: none, not even a token. `caller`: any valid token. `known`: a token that may see the cluster's state (`knowsCluster`).
 *  - A verb: that right on the whole bucket that the path or `?bucket` names, or on all buckets if none is named.
 *  - `verb some`: that right on at least one whole bucket. The handler limits itself to what the caller may do.
 *  - `verb key`: that right on the key that the path names.
 *  - `verb keys`: that right on at least one key, of the bucket if one is named. The handler limits itself to the caller's keys. */
export type Right = "open" | "caller" | "known" | Verb | `${Verb} ${"some" | "key" | "keys"}`;

/** The one declaration of a call of the API: its path, its right, its input, its responses and its handler. The router and /openapi.json
 *  are both made from it. */
export interface Route {
  readonly method: Method;
  /** The path in OpenAPI's form. A `{key}` at its end takes the rest of the path. */
  readonly path: string;
  /** The operation's id in OpenAPI: the name of its method in generated clients. */
  readonly id: string;
  readonly right: Right;
  /** The route says what a node is waiting for. So it stays open while the node can't tell yet whether clients need a token. */
  readonly explainsWait?: true;
  /** Throws if this caller may not make this request although it has the right. It runs at the node that has authenticated the caller,
   *  before the request is forwarded. */
  readonly authorize?: (call: HttpRequest, id: string) => void;
  readonly summary: string;
  readonly query?: readonly string[];
  /** The parameters in `query` without which each request is refused. */
  readonly required?: readonly string[];
  /** The schemas of parameters in `query` that mean something else here than in `QUERY` (request/parameters.ts). */
  readonly ownParameters?: Readonly<Record<string, z.ZodType>>;
  /** A write is refused if it has an If-Match or If-None-Match that isn't listed here. The handler checks those that are. */
  readonly headers?: readonly string[];
  readonly body?: Readonly<Record<string, z.ZodType>>;
  readonly isBodyOptional?: true;
  /** The handler acts on the start of a body before the end has arrived. */
  readonly writesWhileReading?: true;
  /** The meaning of each status. */
  readonly answers: Readonly<Record<number, string>>;
  /** The schema of the JSON response, or one for each status if they differ. It is named, not imported, so that a node loads the schemas
   *  only when /openapi.json is requested. */
  readonly response?: SchemaName | Readonly<Record<number, SchemaName>>;
  /** Headers that a response may have besides the common ones. */
  readonly responseHeaders?: readonly ResponseHeader[];
  /** Content types of a 200's body; JSON if absent. */
  readonly types?: readonly string[];
  /** The schema of one event or line, for those of `types` that are streams. */
  readonly events?: Readonly<Record<string, SchemaName>>;
  /** The route serves a file for browsers that is the same for everybody. */
  readonly isPage?: true;
  /** @param id the value of the path's `{id}` or `{bucket}` */
  readonly handle: (call: HttpRequest, id: string) => Response | Promise<Response>;
}

export const nameOf = ({ method, path }: Pick<Route, "method" | "path">): string => `${method} ${path}`;

/** What `get` and `change` fill in. No route gets an id or a right by default. */
export type RouteBase = Omit<Route, "id" | "right">;

const SESSION = ["Starling-Session", "Starling-Session-Omitted"] as const;
const RECORD = [
  "ETag",
  "Starling-Type",
  "Starling-Bounds",
  "Starling-Conflict",
  "Starling-Expires",
  "Starling-Context",
  "Starling-Context-Omitted",
  "Starling-Shard-Map",
  ...SESSION,
] as const;

/** The response headers of calls on records. */
export const HEADERS = {
  session: SESSION,
  read: [...RECORD, "Starling-Staleness"],
  written: [...RECORD, "Starling-Durable"],
  newValue: [...RECORD, "Starling-Durable", "Preference-Applied"],
} as const;

/** The redirect and the errors that any change of the configuration may get. */
export const REFUSED = {
  307: "with Starling-Forward: no, at a node that doesn't lead: the leader's address",
  503: "no leader, or no quorum: see Retry-After",
  504: "`outcome-unknown`: the change may or may not have been committed",
};

export function get(path: string, summary: string, handle: Route["handle"]): RouteBase {
  return { method: "get", path, summary, answers: { 200: summary }, handle };
}

/** A route for a change. Its parameters and headers say how long it may take, why it is made, and which version it expects. */
export function change(method: Method, path: string, summary: string, handle: Route["handle"]): RouteBase {
  const headers = ["If-Match", "Starling-Reason", "Starling-Forward"];
  const answers = { 200: summary, 412: "`version-mismatch`", ...REFUSED };
  return { method, path, summary, query: ["timeoutMs"], headers, answers, handle };
}

/** A route that can also report on one shard of a home. */
export function ofShard(route: RouteBase): RouteBase {
  return { ...route, query: ["shard"] };
}
