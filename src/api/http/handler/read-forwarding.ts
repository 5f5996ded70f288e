import { ProblemError } from "../../../core/kernel/problem-error.ts";
import { clientAddressOf, urlOf } from "../../../db/addresses.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import { GRANTS_HEADER, grantsText } from "../../../security/auth/principal.ts";
import type { HttpRequest } from "../request/request.ts";
import { type Api, toResponse } from "./api.ts";
import type { Route } from "./route.ts";

// A node that starts with old data lacks the latest writes of the others. Until it has caught up, it passes reads to a node that
// is ready. If it reaches none, it refuses them.

/** Long enough for links to other nodes to come up, and to know which nodes are away. */
const WAIT_MS = 4_000;
const LOOK_EVERY_MS = 100;
/** The request headers on which the answer to a read depends. */
const HEADERS = ["starling-session", "if-none-match", "accept"];
/** Marks a request that one node passed to another: it is not passed on again. */
const FORWARD = "starling-forward";

/** True if this node may answer a read. Throws Unavailable if this node is no owner: such a node answers no reads at all.
 *  @param together whether the read needs several records that belong together */
export function isReadable({ replica }: Api, together = false): boolean {
  if (replica.readiness.check(together).ready) return true;
  replica.owners.mustServe();
  return false;
}

/** Returns the answer of a node that is ready, or null as soon as this node may answer by itself. Throws 503 `catching-up`. */
export function answerElsewhere(api: Api, call: HttpRequest): Promise<BufferedResponse | null> {
  const grants = grantsText(call.caller);
  const headers: Record<string, string> = { [FORWARD]: "no", ...(grants !== null && { [GRANTS_HEADER]: grants }) };
  for (const name of HEADERS) {
    const value = call.headers.get(name);
    if (value !== null) headers[name] = value;
  }
  const request = { target: call.search === "" ? call.path : `${call.path}?${call.search}`, headers };
  const mayForward = call.headers.get(FORWARD) !== "no";
  return untilReadable(api, async () => (mayForward ? api.others.read(request) : null));
}

/** Waits until this node may answer by itself, for requests that no other node can answer: long streams, and writes that depend
 *  on this node's data. Throws 503 `catching-up`. */
export async function mustBeReadable(api: Api, together = false): Promise<void> {
  await untilReadable(api, async () => null, together);
}

/** Calls `ask` until it has an answer, or this node may answer by itself. Throws 503 `catching-up`. */
export async function untilReadable(
  api: Api,
  ask: () => Promise<BufferedResponse | null>,
  together = false,
): Promise<BufferedResponse | null> {
  const { clock, timers } = api.env;
  const untilMs = clock.monotonicMs() + WAIT_MS;
  while (!isReadable(api, together)) {
    const answer = await ask();
    if (answer) return answer;
    if (clock.monotonicMs() >= untilMs) throw catchingUp(api);
    await new Promise<void>((resume) => {
      timers.after(LOOK_EVERY_MS, resume);
    });
  }
  return null;
}

function catchingUp(api: Api): ProblemError {
  const alive = new Set<string>(api.members().flatMap(({ id, state }) => (state === "alive" ? [id] : [])));
  const [ready] = [...api.others.told].filter(([node, told]) => told.ready && alive.has(node)).map(([node]) => node);
  const address = ready === undefined ? null : clientAddressOf(api, ready);
  const whom = address ? `ask ${ready}, at ${urlOf(api, address)}, or try again` : "try again";
  return new ProblemError("catching-up", `this node has old data and is catching up with the others: ${whom}`, {
    members: { ready: ready ?? null },
  });
}

/** Wraps the handler of a route that reads data: until this node has caught up, a ready node answers. */
export function read(api: Api, handle: Route["handle"]): Route["handle"] {
  return (call, id) => readOr(api, call, () => handle(call, id));
}

/** Returns the answer of a ready node if this node is still catching up, else what `readHere` returns. */
export async function readOr(
  api: Api,
  call: HttpRequest,
  readHere: () => Response | Promise<Response>,
): Promise<Response> {
  const answer = isReadable(api) ? null : await answerElsewhere(api, call);
  return answer ? toResponse(answer) : readHere();
}
