import { type Context, isCounting, LEVEL_MS, usualLevel } from "../../../db/api.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { within } from "../../../runtime/async/timeout.ts";
import type { Sets } from "../../../security/auth/memberships.ts";
import { lookupsOf } from "../../../security/auth/set-lookups.ts";
import { flagOf, type HttpRequest, parseQuery, type Query } from "../../listener/request.ts";
import { contextOf, prefers } from "../request/context.ts";
import { targetOf } from "../request/target.ts";
import type { Api } from "./api.ts";

// Rights can come from set memberships, and sets are data. So a read's session, consistency level and staleness bound apply to its rights,
// too. A read of many keys omits those that its caller may not read: with stale sets, it would silently omit a newly joined team's records.

/** The allowance for the round trip to the holders, on top of the timeout that the client has chosen. */
const ROUND_TRIP_MS = 2_000;

/** A read that waits for other nodes' writes. Without a bucket, it may read any bucket. */
interface WaitingRead {
  readonly terms: Context;
  readonly bucket?: string;
}

/** True for a read whose caller has rights from sets. */
export function readsBySets({ method, caller }: HttpRequest): boolean {
  return method === "GET" && lookupsOf(caller) !== undefined;
}

/** Reads a record or a listing with rights that are no older than its data. @param family the path before the bucket */
export async function readKeys<T>(api: Api, call: HttpRequest, family: string, read: () => Promise<T>): Promise<T> {
  await beforeListing(api, call, family);
  const result = await read();
  return renewAfterRead(api, call) ? read() : result;
}

/** Waits until the caller's rights are as fresh as a listing requires. Null if no wait is needed. Rejects as the read itself would. */
function beforeListing(api: Api, call: HttpRequest, family: string): Promise<void> | null {
  const { bucket, key, query } = targetOf(call, family);
  if (bucket === null || key !== null || hasAllKeys(call, bucket, query)) return null;
  const context = contextOf(call, query);
  if (!context.bound && (context.readLevel ?? usualLevel(api, "r", bucket)) === "node") return null;
  // A partial listing is meant to succeed while shards are unreachable, and names them.
  const isPartial = flagOf(query, "partial");
  const waiting = waitForSets(api, call, { terms: context, bucket });
  return isPartial ? waiting.catch(() => {}) : waiting;
}

/** The same for the other routes that read many keys. */
export function beforeRoute(api: Api, call: HttpRequest, path: string): Promise<void> | null {
  const read = lookupsOf(call.caller) && waitingReadOf(call, path);
  return read ? waitForSets(api, call, read) : null;
}

/** The same for the session of a query. Its buckets are known only from its body, and the sets of other buckets may be unreachable. */
export async function beforeQuery(
  api: Api,
  call: HttpRequest,
  terms: Context,
  buckets: () => readonly string[],
): Promise<void> {
  if (!lookupsOf(call.caller)) return;
  const restricted = buckets().filter((bucket) => call.caller.keyRanges("read", bucket) !== null);
  await Promise.all(restricted.map((bucket) => waitForSets(api, call, { terms, bucket })));
}

/** Refreshes the rights of a read. True if they changed while it waited: its result may then include data that was written after its
 *  caller was removed from a set. */
export function renewAfterRead(api: Api, call: HttpRequest): boolean {
  return call.method === "GET" && lookupsOf(call.caller)?.isCurrent === false && renew(api, call);
}

function waitingReadOf(call: HttpRequest, path: string): WaitingRead | null {
  if (path === "/v1/changes" && prefers(call, "session")) {
    const [query, context] = [parseQuery(call.search), contextOf(call)];
    const bucket = query.get("bucket");
    if (bucket === undefined || !context.session || hasAllKeys(call, bucket, query)) return null;
    return { terms: { ...context, readLevel: "session" }, bucket };
  }
  if (path !== "/v1/query" && path !== "/v1/batch") return null;
  const context = contextOf(call, parseQuery(call.search));
  // A batch refuses by name each key that it may not read. So its session, which clients always send, needn't wait for all sets.
  const readLevel = context.readLevel && isCounting(context.readLevel) ? context.readLevel : "node";
  return context.bound || readLevel !== "node" ? { terms: { ...context, readLevel } } : null;
}

/** True if no further membership could add a key to the response. */
function hasAllKeys({ caller }: HttpRequest, bucket: string, query: Query): boolean {
  return caller.mayPrefix("read", { bucket, prefix: query.get("prefix") ?? "" });
}

async function waitForSets(api: Api, call: HttpRequest, { terms: context, bucket }: WaitingRead): Promise<void> {
  const isNeeded = (sets: Sets): boolean => !sets.refusal && sets.bucket === (bucket ?? sets.bucket);
  const needed = new Set(lookupsOf(call.caller)?.sets.filter(isNeeded));
  const timeoutMs = context.timeoutMs === undefined ? LEVEL_MS : context.timeoutMs + ROUND_TRIP_MS;
  const waiting = [...needed].map((sets) => sets.feed.waitForRead(context).then(() => needed.delete(sets)));
  await within(api.env, timeoutMs, Promise.all(waiting));
  if (needed.size > 0) throw notMet(context, timeoutMs);
  renew(api, call);
}

function renew({ access, credentials }: Api, call: HttpRequest): boolean {
  return access.renew(call, credentials.shownBy(call));
}

function notMet({ bound, readLevel }: Context, timeoutMs: number): ProblemError {
  const detail = `after ${Math.round(timeoutMs)} ms this node may still be missing changes of the sets on which your rights depend: try again, or use another node`;
  if (bound) return new ProblemError("staleness-not-met", detail, { members: { late: [] } });
  const slug = readLevel === "session" ? "session-not-met" : "level-not-met";
  return new ProblemError(slug, detail, { members: { missing: [] } });
}
