import { OpenAPIHono } from "@hono/zod-openapi";
import { present } from "../../kernel/assert.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { Spans } from "../../kernel/span.ts";
import type { ReadRequest } from "../../replica/api.ts";
import type { Config } from "../../runtime/config/types.ts";
import type {
  BufferedHandler,
  BufferedResponse,
  Connection,
  Env,
  Listener,
  SocketHandler,
} from "../../runtime/env/env.ts";
import {
  ANONYMOUS,
  callerFrom,
  GRANTS_HEADER,
  type Principal,
  UNAUTHENTICATED,
} from "../../security/auth/principal.ts";
import { checksOf } from "../health/checks.ts";
import { homeFigures } from "../health/shards.ts";
import { hasContent, readBody, wholeBody } from "../listener/body.ts";
import { checkBodyHeaders, hasDigest } from "../listener/body-headers.ts";
import { answerForBrowser, responseForBrowser } from "../listener/browser-cache.ts";
import { Origins } from "../listener/cors.ts";
import { makeGuard } from "../listener/host-guard.ts";
import { clientLimits } from "../listener/limits.ts";
import { clientOriginOf } from "../listener/proxies.ts";
import { conditionalAnswer, conditionalResponse } from "../listener/read-conditions.ts";
import { type HttpRequest, openBufferedCall, openCall, percentDecode } from "../listener/request.ts";
import { whileRunning } from "../listener/running-requests.ts";
import { scrape } from "../metrics/metrics.ts";
import { METRICS_ELSEWHERE, routesElsewhere, withHints } from "./aliases.ts";
import { Forwarding } from "./forward/forwarding.ts";
import { type Handlers, withFollowers } from "./forward/upstream-proxy.ts";
import {
  type Api,
  type ApiParts,
  baseHeaders,
  makeApi,
  mustFitBody,
  problemAnswer,
  toResponse,
} from "./handler/api.ts";
import type { Route } from "./handler/route.ts";
import { checkRouteConditions } from "./handler/route-conditions.ts";
import { beforeRoute, readKeys, readsBySets } from "./handler/set-reads.ts";
import { mayHaveBody, refuseBody } from "./handler/unexpected-body.ts";
import { pageRoutes } from "./pages.ts";
import { KV, kv, OPS, ops } from "./records/kv.ts";
import { makeRoutes } from "./routes.ts";
import { demand } from "./security/rights.ts";
import { withinMemory } from "./streams/counted-stream.ts";
import { makeSockets } from "./streams/sockets.ts";
import { whileAllowed, whileCounted } from "./streams/stream-guard.ts";
import { makeStreamSockets } from "./streams/stream-socket.ts";
import { unknownRoute } from "./unknown-route.ts";

// The composition root of the HTTP API: it checks, routes and counts each request. Requests about one key take a fast path beside the
// router.

/** A node's HTTP API as functions of requests. It uses no socket, and takes time and random numbers only from the Env. Callers
 *  in the same process name this machine in the URL (`http://localhost/…`), as clients of a loopback listener must. `fetch` and
 *  `answer` never reject. */
export interface App {
  fetch(request: Request, body?: Uint8Array, by?: Connection): Promise<Response>;
  /** Handles requests for keys, without the cost of a Request and a Response. */
  readonly answer: BufferedHandler;
  readonly routes: readonly Route[];
  /** Handles clients that keep a connection open (WebSockets). */
  readonly sockets: SocketHandler;
  /** Serves a read that another node forwarded for its client. */
  read(request: ReadRequest): Promise<BufferedResponse>;
}

export function makeApp(deps: ApiParts): App {
  const api = makeApi(deps);
  const handlers = handlersOf(api);
  const routes = withHints(handlers.routes);
  routes.push(...routesElsewhere(routes), ...selfRoutes(api, routes), ...pageRoutes(api));
  const table = routeTable(api, routes);
  const origins = new Origins(deps.config);
  const guard = makeGuard(deps.config, origins, { needsNoToken: (call) => needsNoToken(api, call) });
  const { client } = deps.config;
  const { clock, cryptography, rng, spans } = deps.env;
  const nextId = requestIds(rng);
  const count = (route: string, { method }: HttpRequest, status: number, sinceMs: number): void =>
    api.requests.note(route, method, status, (clock.monotonicMs() - sinceMs) / 1000);

  /** Handles requests for keys. They bypass the router, because this path must be fast, and keys may contain characters that
   *  routers decode or split (api/http/records/kv.ts). */
  async function onKeys(call: HttpRequest): Promise<BufferedResponse> {
    const startedMs = clock.monotonicMs();
    const isOps = isUnder(OPS, call.path);
    let response: BufferedResponse;
    try {
      guard(call);
      const preflight = origins.preflight(call);
      const waiting = preflight ? null : authenticate(api, call);
      if (waiting) await waiting;
      if (spans) trace(spans, call, isOps ? OPS_LABEL : kvLabel(call.path));
      checkBodyHeaders(call, cryptography);
      // A PUT whose body has arrived builds nothing from it.
      if (hasContent(call) && !(call.method === "PUT" && call.body)) call.budget = api.requestMemory.forRequest();
      response = preflight ?? conditionalAnswer(call, await handleKeys(api, handlers, call, isOps));
      if (response.body) mustFitBody(api, call, response.body);
      const setsUpdated = api.setWrites.afterWrite(call, isOps ? OPS : KV, response);
      if (setsUpdated) await setsUpdated;
    } catch (error) {
      response = problemAnswer(api, call, error);
    }
    call.budget?.release();
    call.span?.end({ "http.response.status_code": response.status });
    count(isOps ? OPS_LABEL : kvLabel(call.path), call, response.status, startedMs);
    return origins.answer(call, answerForBrowser(call, response));
  }

  async function onOthers(call: HttpRequest, request: Request): Promise<Response> {
    const startedMs = clock.monotonicMs();
    const bindings: Bindings = { call, route: "other" };
    let response: Response;
    try {
      guard(call);
      const preflight = origins.preflight(call);
      call.budget = api.requestMemory.forRequest();
      response = preflight ? toResponse(preflight) : conditionalResponse(call, await table.fetch(request, bindings));
      response = withinMemory(api, response);
    } catch (error) {
      response = toResponse(problemAnswer(api, call, error));
    }
    call.budget?.release();
    call.span?.end({ "http.response.status_code": response.status });
    count(bindings.route, call, response.status, startedMs);
    return origins.response(call, responseForBrowser(call, response));
  }

  async function fetch(request: Request, body?: Uint8Array, by?: Connection, caller?: Principal): Promise<Response> {
    const call = openCall(request, nextId(), body, clientOriginOf(client.proxies, request.headers, by));
    if (caller) call.caller = caller;
    const isDirect = isUnder(KV, call.path) || isOnKeys(call.method, call.path);
    const response = isDirect ? toResponse(await onKeys(call)) : await onOthers(call, request);
    return call.method === "HEAD" ? new Response(null, response) : response;
  }

  const streams = makeStreamSockets(api, (call) =>
    onOthers(call, new Request("http://localhost/", { method: call.method })),
  );
  return {
    routes,
    sockets: makeSockets(api, guard, streams),
    fetch: (request, body, by) => fetch(request, body, by),
    async read({ target, headers }) {
      // The forwarding node holds all data itself, and has authenticated its client. So only the client's own rights limit this read.
      const caller = callerFrom("a node", headers[GRANTS_HEADER]);
      const response = await fetch(new Request(`http://localhost${target}`, { headers }), undefined, undefined, caller);
      const body = new Uint8Array(await response.arrayBuffer());
      return { status: response.status, headers: Object.fromEntries(response.headers), body };
    },
    answer(request, by) {
      return isOnKeys(request.method, request.target) && request.method !== "HEAD"
        ? onKeys(openBufferedCall(request, nextId(), clientOriginOf(client.proxies, request.headers, by)))
        : null;
    },
  };
}

/** A request to join has its own token, so the new node may use any name for this one. */
function needsNoToken({ access }: Api, { path }: HttpRequest): boolean {
  return !access.requiresToken && path !== "/cluster/join";
}

function requestIds(rng: Env["rng"]): () => string {
  const prefix = rng.u32().toString(16).padStart(8, "0");
  let calls = 0;
  return () => {
    calls += 1;
    return `${prefix}-${calls.toString(36)}`;
  };
}

function handleKeys(api: Api, handlers: Handlers, call: HttpRequest, isOps: boolean): Promise<BufferedResponse> {
  const handle = (): Promise<BufferedResponse> => handlers.onKeys(call, isOps);
  return whileRunning(api.requestMemory, call, readsBySets(call) ? () => readKeys(api, call, KV, handle) : handle);
}

/** These requests take the same code path whether their connection delivers the body buffered or as a stream. */
function isOnKeys(method: string, path: string): boolean {
  return path.startsWith(method === "POST" ? `${OPS}/` : `${KV}/`);
}

function handlersOf(api: Api): Handlers {
  const forwarding = api.placement && new Forwarding(api, api.placement, makeRoutes);
  return withFollowers(api, {
    routes: forwarding?.routes ?? makeRoutes(api),
    onKeys: (call, isOps) => forwarding?.onKeys(call, isOps) ?? (isOps ? ops(api, call) : kv(api, call)),
  });
}

/** The data that a handler gets besides the request. It stores the name of its route here. */
interface Bindings {
  readonly call: HttpRequest;
  route: string;
}

/** Authenticates the caller, unless another node has already done so. Returns a promise only if a JWT or sets have to be read first. */
function authenticate({ access, credentials }: Api, call: HttpRequest): Promise<unknown> | null {
  if (call.caller !== UNAUTHENTICATED) return null;
  const credential = credentials.shownBy(call);
  const checking = credential === null ? null : access.check(credential);
  if (checking) return checking.then(() => access.admit(call, credential));
  access.admit(call, credential);
  return null;
}

/** Starts the span of a request, if the request is sampled. Only callers with a token may ask for sampling: otherwise anybody could add
 *  load to this node. */
function trace(spans: Spans, call: HttpRequest, route: string): void {
  const span = spans.take(call.headers.get("traceparent"), call.caller.name !== ANONYMOUS, `${call.method} ${route}`);
  if (span) call.span = span;
}

type Table = OpenAPIHono<{ Bindings: Bindings }>;

function routeTable(api: Api, routes: readonly Route[]): Table {
  // Routes match the raw path, because a decoder would turn parts of keys into slashes.
  const table: Table = new OpenAPIHono({
    getPath: (_, options) => (present(options?.env, "fetch hands it over") as Bindings).call.path,
  });
  for (const route of routes) {
    if (isUnder(KV, route.path)) continue;
    // The other routes serve operators, who need them most while the node is overloaded.
    const isForRecords = /^(?:read|write|resolve)\b/.test(route.right);
    table.on(route.method.toUpperCase(), honoPath(route.path), async (c) => {
      c.env.route = route.path;
      const right = route.explainsWait && api.access.whyUndecided !== undefined ? "open" : route.right;
      if (right !== "open") {
        const waiting = authenticate(api, c.env.call);
        if (waiting) await waiting;
        if (api.env.spans) trace(api.env.spans, c.env.call, route.path);
        const setsReady = beforeRoute(api, c.env.call, route.path);
        if (setsReady) await setsReady;
        demand(c.env.call, route, right);
      }
      checkBodyHeaders(c.env.call, api.env.cryptography);
      checkRouteConditions(c.env.call, route);
      if (route.method !== "get" && !route.body && mayHaveBody(c.env.call)) await refuseBody(c.env.call);
      if (route.writesWhileReading && hasDigest(c.env.call)) await bufferBody(api, c.env.call);
      const named = c.req.param("id") ?? c.req.param("bucket");
      const name = (): string => (named === undefined ? "" : percentDecode(named, "bad-path"));
      route.authorize?.(c.env.call, name());
      const run = () => route.handle(c.env.call, name());
      const handle = isForRecords ? () => whileRunning(api.requestMemory, c.env.call, run) : run;
      const handled = route.path === "/v1/batch" ? api.setWrites.aroundBatch(c.env.call, handle) : handle();
      const { caller } = c.env.call;
      const response = caller.meter ? whileCounted(caller, handled) : handled;
      const mayLoseAccess = (api.config.clients !== "open" || caller.isPerson) && right !== "open";
      return mayLoseAccess ? whileAllowed(api, c.env.call, { route, right }, response) : response;
    });
  }
  const patterns = routes.map((route) => ({ pattern: patternOf(route.path), method: route.method.toUpperCase() }));
  table.notFound((c) => {
    const { path } = c.env.call;
    const allowed = new Set(patterns.filter(({ pattern }) => pattern.test(path)).map(({ method }) => method));
    if (allowed.size === 0) throw unknownRoute();
    if (allowed.has("GET")) allowed.add("HEAD");
    throw new ProblemError("method-not-allowed", `this takes ${[...allowed].join(", ")}`, {
      headers: { allow: [...allowed].join(", ") },
    });
  });
  table.onError((error, c) => toResponse(problemAnswer(api, c.env.call, error)));
  return table;
}

/** A digest is known to match only at the end of the body, and nothing may be written before that. */
async function bufferBody({ config }: Api, call: HttpRequest): Promise<void> {
  const limit = { ...wholeBody(config.limits.bodyBytes), setting: "limits.body_bytes, for a body with a digest" };
  call.body = await readBody(call, limit);
  call.source = null;
}

function isUnder(family: string, path: string): boolean {
  return path.startsWith(family) && (path.length === family.length || path[family.length] === "/");
}

const OPS_LABEL = `${OPS}/{bucket}/{key}`;

const BUCKET_LABEL = `${KV}/{bucket}`;
const KEY_LABEL = `${KV}/{bucket}/{key}`;

function kvLabel(path: string): string {
  if (path.length <= KV.length + 1) return KV;
  return path.indexOf("/", KV.length + 1) < 0 ? BUCKET_LABEL : KEY_LABEL;
}

/** `{id}` matches one segment; a `{key}` at the end matches the rest of the path. */
function honoPath(path: string): string {
  return path.replace("/{bucket}/{key}", "/*").replaceAll(/\{(\w+)\}/g, ":$1");
}

function patternOf(path: string): RegExp {
  return new RegExp(`^${path.replace("{key}", ".+").replaceAll(/\{\w+\}/g, "[^/]+")}$`);
}

/** The routes that describe the API itself. */
function selfRoutes(api: Api, others: readonly Route[]): Route[] {
  let document: string | null = null;
  const routes: Route[] = [
    {
      method: "get",
      path: "/metrics",
      id: "getMetrics",
      right: "known",
      summary: "Returns metrics in Prometheus' text format",
      answers: { 200: "figures" },
      types: ["text/plain"],
      handle: async (call) => {
        const checks = await checksOf(api, api.replica.status());
        const { contentType, text } = await scrape(api, api.requests, homeFigures(api), checks);
        return new Response(text + METRICS_ELSEWHERE, {
          headers: { ...baseHeaders(api, call), "content-type": contentType },
        });
      },
    },
    {
      method: "get",
      path: "/openapi.json",
      id: "getOpenApi",
      right: "caller",
      response: "records.anyJson",
      summary: "Returns the OpenAPI description of this API",
      answers: { 200: "OpenAPI 3.1" },
      handle: async (call) => {
        // The descriptions take 2 MB of memory, and most nodes never get this request.
        const { openApiDocument } = await import("./openapi.ts");
        document ??= openApiDocument(
          api,
          others.filter(({ isPage }) => !isPage),
        );
        return new Response(document, { headers: { ...baseHeaders(api, call), "content-type": "application/json" } });
      },
    },
  ];
  return routes;
}

/** Opens the client port. */
export function serveClients(config: Config, { network }: Env, app: App): Promise<Listener> {
  return network.serveHttp(config.client.bind, app.fetch, clientLimits(config), app.answer, app.sockets);
}
