import { z } from "@hono/zod-openapi";
import { type Context, check, LOCKS_BUCKET } from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import { utf8 } from "../../../kernel/bytes.ts";
import { nextTurn } from "../../../runtime/async/sleep.ts";
import { checkType, readJson } from "../../listener/body.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, baseHeaders } from "../handler/api.ts";
import { get, type Route } from "../handler/route.ts";
import { linesResponse } from "../records/import-export.ts";
import { contextOf } from "../request/context.ts";

const LOCK = "/v1/locks/{id}";
const LEVEL = ["level", "timeoutMs"];
const NOT_MET = { 504: "`level-not-met`: too few nodes can be reached" };

const LEVELS: readonly string[] = ["quorum", "local-quorum", "node"];
const BODY_BYTES = 4_096;

const leaseId = z.string().regex(/^[0-9a-f]{32}$/, "must be the lease from an earlier response");
const ttl = z.string().max(32).openapi({ description: "How long the lease lasts, from 1s to 24h." });
const acquireRequest = z.strictObject({ ttl, holder: z.string().max(256).optional() }).openapi("LockRequest");
const renewRequest = z.strictObject({ ttl, lease: leaseId }).openapi("LeaseRequest");

/** Checks the caller's right before the body is read, and builds the context with the lock's level. */
function lockContextOf(call: HttpRequest): Context {
  call.caller.must(call.method === "GET" || call.method === "HEAD" ? "read" : "write", LOCKS_BUCKET);
  const query = parseQuery(call.search);
  checkParameters(query, [...LEVEL, ...(call.method === "DELETE" ? ["lease"] : [])]);
  const level = query.get("level") ?? "quorum";
  if (!LEVELS.includes(level)) throw new InputError("bad-level", `the level of a lock is ${LEVELS.join(", ")}`);
  return { ...contextOf(call, query), readLevel: level, writeLevel: level };
}

async function lockBodyOf<T>(call: HttpRequest, schema: z.ZodType<T>): Promise<T> {
  checkType(call, ["application/json"]);
  return check(schema, await readJson(call, BODY_BYTES), "bad-lock");
}

const SLICE_CHARS = 256 * 2 ** 10;

/** Serializes `{"instances": […]}`, one slice per turn of the event loop: the tags of one node's instances alone can take 32 MiB. */
async function* slicesOf({ env }: Api, instances: readonly unknown[]): AsyncGenerator<Uint8Array, undefined> {
  let text = '{"instances":[';
  for (const [index, instance] of instances.entries()) {
    text += (index === 0 ? "" : ",") + JSON.stringify(instance);
    if (text.length < SLICE_CHARS) continue;
    yield utf8(text);
    text = "";
    await nextTurn(env.timers);
  }
  yield utf8(`${text}]}`);
}

/** The routes for the registry of services, and for locks. */
export function serviceRoutes(api: Api): Route[] {
  const { locks } = api.db;
  const json = (call: HttpRequest, value: unknown): Response =>
    new Response(JSON.stringify(value), { headers: { ...baseHeaders(api, call), "content-type": "application/json" } });
  return [
    {
      ...get("/v1/services", "Lists the instances of services in all regions", async (call) => {
        const query = parseQuery(call.search);
        checkParameters(query, ["service"]);
        call.caller.must("read", "services");
        // The call may come from a follower in another region.
        api.db.router.mustBeAllowed(api.db.router.shardOf({ bucket: "services", key: "" }), call);
        const instances = (await api.services?.(query.get("service") ?? null)) ?? [];
        return linesResponse(api, call, slicesOf(api, instances), { "content-type": "application/json" });
      }),
      id: "listServices",
      // The handlers check these rights on the buckets `services` and `locks`.
      right: "read some",
      response: "services.services",
      query: ["service"],
    },
    {
      ...get(LOCK, "Says who holds a lock", async (call, id) =>
        json(call, await locks.claims(lockContextOf(call), id)),
      ),
      id: "getLock",
      right: "read some",
      response: "services.lock",
      query: LEVEL,
    },
    {
      method: "post",
      path: LOCK,
      summary: "Takes an advisory lock for a limited time",
      query: LEVEL,
      id: "acquireLock",
      right: "write some",
      response: "services.lease",
      headers: ["Idempotency-Key"],
      body: { "application/json": acquireRequest },
      answers: { 200: "the lease", 409: "`lock-held`", ...NOT_MET },
      handle: async (call, id) => {
        const context = lockContextOf(call);
        const { ttl, holder } = await lockBodyOf(call, acquireRequest);
        return json(call, await locks.acquire(context, id, ttl, holder));
      },
    },
    {
      method: "put",
      path: LOCK,
      summary: "Renews the lease of a lock",
      query: LEVEL,
      id: "renewLock",
      right: "write some",
      response: "services.lease",
      body: { "application/json": renewRequest },
      answers: { 200: "the lease", 409: "`lease-lost`", ...NOT_MET },
      handle: async (call, id) => {
        const context = lockContextOf(call);
        const { ttl, lease } = await lockBodyOf(call, renewRequest);
        return json(call, await locks.renew(context, id, ttl, lease));
      },
    },
    {
      method: "delete",
      path: LOCK,
      summary: "Releases a lock",
      query: ["lease", ...LEVEL],
      required: ["lease"],
      id: "releaseLock",
      right: "write some",
      answers: { 204: "the lease has ended", ...NOT_MET },
      handle: async (call, id) => {
        const context = lockContextOf(call);
        await locks.release(context, id, check(leaseId, parseQuery(call.search).get("lease"), "bad-parameter"));
        return new Response(null, { status: 204, headers: baseHeaders(api, call) });
      },
    },
  ];
}
