import { OpenAPIHono, z } from "@hono/zod-openapi";
import { JSON_TYPE, PROBLEM_TYPE } from "../../db/api.ts";
import { isJsonType, SIBLINGS_TYPE } from "../../kernel/content-types.ts";
import { CALLS } from "../../runtime/config/aliases.ts";
import { corrected } from "./generated-schemas.ts";
import type { Api } from "./handler/api.ts";
import type { Route } from "./handler/route.ts";
import { nameForms, type Schema } from "./named-forms.ts";
import { problem } from "./problem-schemas.ts";
import * as data from "./records/schemas.ts";
import { parametersOf, QUERY, REQUEST_HEADERS, RESPONSE_HEADERS, type ResponseHeader } from "./request/parameters.ts";
import { withRequiredMembers } from "./required-members.ts";
import { schemaNamed } from "./response-schemas.ts";

/** Describes all routes in OpenAPI 3.1, with the same schemas that check requests. The text is made once, at the first request
 *  for it. */
export function openApiDocument(api: Api, routes: readonly Route[]): string {
  const docs = new OpenAPIHono();
  const registry = docs.openAPIRegistry;
  for (const [name, description] of Object.entries(RESPONSE_HEADERS))
    registry.registerComponent("headers", name, { description, schema: { type: "string" } });
  registry.registerComponent("securitySchemes", "token", { type: "http", scheme: "bearer" });
  for (const route of routes) registry.registerPath(documented(route));
  const head = {
    openapi: "3.1.0",
    info: {
      title: "Starling",
      version: api.version,
      description:
        "Errors are application/problem+json; their `type` is a short name that stays the same. `{key}` may contain slashes. Keys that a path can't contain, such as `.` and `..`, are sent in ?key64= (base64url); the path then ends after the bucket, with or without a slash.",
    },
    // Whether a node requires a token depends on security.clients.
    security: [{}, { token: [] }],
    servers: [{ url: "/", description: "Any node: all nodes serve the same API." }],
  };
  const document = withRequiredMembers(registry.definitions, () => docs.getOpenAPI31Document(head));
  const schemas = document.components?.schemas as Record<string, Schema>;
  nameForms(schemas);
  return JSON.stringify(document, corrected);
}

type Documented = Parameters<OpenAPIHono["openAPIRegistry"]["registerPath"]>[0];
type Responses = Documented["responses"];

const COMMON_HEADERS: readonly ResponseHeader[] = [
  "Cache-Control",
  "Starling-Node",
  "Starling-Region",
  "Starling-Request-Id",
];
const TAGS = [
  [/^\/(health|livez|readyz|metrics|openapi)/, "health"],
  [/conflicts/, "conflicts"],
  [/^\/v1\/(kv|ops|holds|batch|import|export|explain)/, "data"],
  [/./, "cluster"],
] as const;
/** The tag of calls whose names are those of other systems. */
const ALIAS_TAG = "names of other systems";

function documented(route: Route): Documented {
  const { method, path, summary, query, required, body } = route;
  const headers = requestHeadersOf(route);
  const params = [...path.matchAll(/\{(\w+)\}/g)].map((match) => match[1] ?? "");
  return {
    method,
    path,
    summary,
    operationId: route.id,
    tags: [`${method} ${path}` in CALLS ? ALIAS_TAG : (TAGS.find(([pattern]) => pattern.test(path))?.[1] ?? "cluster")],
    request: {
      ...(params.length > 0 && { params: z.object(Object.fromEntries(params.map((name) => [name, z.string()]))) }),
      ...(query && { query: parametersOf(query, { ...QUERY, ...route.ownParameters }, required) }),
      ...(headers.length > 0 && { headers: parametersOf(headers, REQUEST_HEADERS) }),
      ...(body && {
        body: {
          required: !route.isBodyOptional,
          content: Object.fromEntries(Object.entries(body).map(([type, schema]) => [type, { schema }])),
        },
      }),
    },
    responses: responsesOf(route),
  };
}

/** The listener handles digests and the conditions of reads for all routes. Conditions are listed where the response has an ETag. */
function requestHeadersOf({ method, headers = [], responseHeaders, body }: Route): string[] {
  const hasTag = method === "get" && (headers.includes("If-None-Match") || responseHeaders?.includes("ETag"));
  return [
    ...new Set([...headers, ...(hasTag ? ["If-Match", "If-None-Match"] : []), ...(body ? ["Content-Digest"] : [])]),
  ];
}

const PROBLEM = { [PROBLEM_TYPE]: { schema: problem } };

function responsesOf(route: Route): Responses {
  const { answers, types, responseHeaders = [] } = route;
  const own = headerRefs([...COMMON_HEADERS, ...responseHeaders]);
  const onProblems = headerRefs([...COMMON_HEADERS, "Retry-After"]);
  const responses: Responses = { default: { description: "An error.", headers: onProblems, content: PROBLEM } };
  // The listener checks the conditions of all reads. `If-None-Match: *` matches even a response without an ETag.
  const unchanged = route.method === "get" && 200 in answers && { 304: "If-None-Match matches" };
  for (const [text, description] of Object.entries({ ...unchanged, ...answers })) {
    const status = Number(text);
    const json = jsonOf(route, status);
    if (status >= 400 && !json) responses[text] = { description, headers: onProblems, content: PROBLEM };
    else if ((status === 200 || status === 206) && types)
      responses[text] = {
        description,
        headers: own,
        content: Object.fromEntries(types.map((type) => [type, bodyOf(route, type, json)])),
      };
    else responses[text] = { description, headers: own, ...(json && { content: { [JSON_TYPE]: { schema: json } } }) };
  }
  return responses;
}

/** The schema of a response's JSON body; null if the response has none. */
export function jsonOf(route: Route | undefined, status: number): z.ZodType | null {
  const response = route?.response;
  if (!response || status === 204 || (status >= 300 && status < 400)) return null;
  if (typeof response === "string") return status < 300 ? schemaNamed(response) : null;
  const name = response[status];
  return name ? schemaNamed(name) : null;
}

/** OpenAPI 3.1 can't describe a stream, so a stream has the schema of one of its events. */
function bodyOf({ events }: Route, type: string, json: z.ZodType | null): { readonly schema: z.ZodType } {
  if (events?.[type]) return { schema: schemaNamed(events[type]) };
  if (type === SIBLINGS_TYPE) return { schema: data.siblings };
  if (isJsonType(type)) return { schema: json ?? data.anyJson };
  return { schema: type === "*/*" ? z.string().openapi({ format: "binary" }) : z.string() };
}

function headerRefs(names: readonly ResponseHeader[]): Record<string, { readonly $ref: string }> {
  return Object.fromEntries(names.map((name) => [name, { $ref: `#/components/headers/${name}` }]));
}
