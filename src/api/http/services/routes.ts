import { utf8 } from "../../../core/kernel/bytes.ts";
import { type Api, baseHeaders } from "../handler/api.ts";
import { get, type Route } from "../handler/route.ts";
import { linesResponse } from "../records/export.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../request/request.ts";
import { acquireRequest, Lock, renewRequest } from "./locks.ts";

const LOCK = "/v1/locks/{id}";
const LEVEL = ["level", "timeoutMs"];
const NOT_MET = { 504: "`level-not-met`: too few nodes can be reached" };

const SLICE_CHARS = 256 * 2 ** 10;

/** `{"instances": […]}`, a slice in each turn of the event loop: the tags of one node's instances alone can have 32 MiB. */
async function* slicesOf({ env }: Api, instances: readonly unknown[]): AsyncGenerator<Uint8Array, undefined> {
  let text = '{"instances":[';
  for (const [place, instance] of instances.entries()) {
    text += (place === 0 ? "" : ",") + JSON.stringify(instance);
    if (text.length < SLICE_CHARS) continue;
    yield utf8(text);
    text = "";
    await new Promise<void>((resume) => env.timers.soon(resume));
  }
  yield utf8(`${text}]}`);
}

/** The routes for the registry of services, and for locks. */
export function serviceRoutes(api: Api): Route[] {
  const json = (call: HttpRequest, value: unknown): Response =>
    new Response(JSON.stringify(value), { headers: { ...baseHeaders(api, call), "content-type": "application/json" } });
  return [
    {
      ...get("/v1/services", "Lists the instances of services in all regions", async (call) => {
        const query = parseQuery(call.search);
        checkParameters(query, ["service"]);
        call.caller.must("read", "services");
        const instances = (await api.services?.(query.get("service") ?? null)) ?? [];
        return linesResponse(api, call, slicesOf(api, instances), { "content-type": "application/json" });
      }),
      id: "listServices",
      // The handlers ask for these rights on the buckets `services` and `locks`.
      right: "read some",
      response: "services.services",
      query: ["service"],
    },
    {
      ...get(LOCK, "Says who holds a lock", async (call, id) => json(call, await new Lock(api, call, id).claims())),
      id: "getLock",
      right: "read some",
      response: "services.lock",
      query: LEVEL,
    },
    {
      ...{ method: "post", path: LOCK, summary: "Takes an advisory lock for a limited time", query: LEVEL },
      id: "acquireLock",
      right: "write some",
      response: "services.lease",
      headers: ["Idempotency-Key"],
      body: { "application/json": acquireRequest },
      answers: { 200: "the lease", 409: "`lock-held`", ...NOT_MET },
      handle: async (call, id) => json(call, await new Lock(api, call, id).acquire()),
    },
    {
      ...{ method: "put", path: LOCK, summary: "Renews the lease of a lock", query: LEVEL },
      id: "renewLock",
      right: "write some",
      response: "services.lease",
      body: { "application/json": renewRequest },
      answers: { 200: "the lease", 409: "`lease-lost`", ...NOT_MET },
      handle: async (call, id) => json(call, await new Lock(api, call, id).renew()),
    },
    {
      ...{ method: "delete", path: LOCK, summary: "Gives a lock back", query: ["lease", ...LEVEL] },
      id: "releaseLock",
      right: "write some",
      answers: { 204: "the lease has ended", ...NOT_MET },
      handle: async (call, id) => {
        await new Lock(api, call, id).release();
        return new Response(null, { status: 204, headers: baseHeaders(api, call) });
      },
    },
  ];
}
