import type { Problem } from "../../db/api.ts";
import { fromUtf8 } from "../../kernel/bytes.ts";
import type { Config } from "../../runtime/config/types.ts";
import {
  type Address,
  type BufferedResponse,
  type Env,
  formatAddress,
  type HttpHandler,
  type HttpLimits,
  type Listener,
} from "../../runtime/env/env.ts";
import type { OpenPorts } from "../metrics/open-ports.ts";
import type { RequestStats } from "../metrics/request-stats.ts";
import { checkBodyHeaders } from "./body-headers.ts";
import { Origins } from "./cors.ts";
import { makeGuard, READS } from "./host-guard.ts";
import { clientLimits } from "./limits.ts";
import { clientOriginOf } from "./proxies.ts";
import { conditionalAnswer, conditionalResponse } from "./read-conditions.ts";
import { cutTarget, type HttpRequest, openCall } from "./request.ts";
import type { Responder } from "./responses.ts";
import { problemAnswer, toResponse } from "./responses.ts";
import { refuseWriteConditions } from "./write-conditions.ts";

/** What a protocol's own rules of CORS say about a request. */
export interface CrossOrigin {
  readonly isAllowed: boolean;
  /** Added to the response, whatever its status. */
  readonly headers: Readonly<Record<string, string>>;
}

/** A protocol of another system that runs over HTTP. */
export interface Protocol {
  /** Names the gateway in logs and metrics. */
  readonly name: string;
  /** Finds the caller and checks its rights. Rejects with the errors of the HTTP API. @param parts as in HttpHandler */
  answer(call: HttpRequest, parts?: AsyncIterable<Uint8Array>): Promise<BufferedResponse | Response>;
  /** Writes an error as the protocol's clients expect it. */
  refusal(problem: Problem, call: HttpRequest): BufferedResponse;
  /** The headers that pages of other origins may read, if they differ from those of the HTTP API. */
  readonly exposed?: RegExp;
  /** Called for each request with `Origin`. Null if `client.allowed_origins` decides. */
  crossOrigin?(call: HttpRequest): Promise<CrossOrigin | null>;
  /** True for host names that this port accepts in addition to those of the client port. */
  readonly answersTo?: (host: string) => boolean;
  /** Headers about the body to which the protocol gives its own meaning. */
  readonly ownBodyHeaders?: readonly string[];
  /** True if the protocol has its own rules for conditional requests. */
  readonly hasOwnConditions?: boolean;
  /** Changes the limits of the client port for this port. */
  readonly limits?: PropertyDescriptorMap & ThisType<HttpLimits>;
}

export interface PortParts extends Responder {
  readonly config: Config;
  readonly env: Env;
  readonly requests: RequestStats;
  readonly ports: OpenPorts;
  readonly access: { readonly requiresToken: boolean };
}

/** Opens a gateway's port, with the TLS, the guard against foreign web pages, the metrics and the audit log of the client port. */
export async function openPort(parts: PortParts, bind: Address, protocol: Protocol): Promise<Listener> {
  const { config, env, requests } = parts;
  // Derived and not copied, because a reload changes settings in place.
  const client: Config["client"] = Object.create(config.client, { bind: { value: bind } });
  const origins = new Origins({ client, dev: config.dev }, protocol.exposed);
  const guard = makeGuard({ client }, origins, {
    takesForms: true,
    answersTo: protocol.answersTo,
    needsNoToken: () => !parts.access.requiresToken,
  });
  const idPrefix = `${protocol.name}-${env.rng.u32().toString(16)}`;
  let calls = 0;
  const callProtocol: Protocol["answer"] = async (call, pieces) => {
    const verifier = checkBodyHeaders(call, env.cryptography, protocol.ownBodyHeaders);
    if (!protocol.hasOwnConditions) refuseWriteConditions(call);
    const result = await protocol.answer(call, verifier && pieces ? verifier.verified(() => pieces) : pieces);
    if (protocol.hasOwnConditions) return result;
    return isBuffered(result) ? conditionalAnswer(call, result) : conditionalResponse(call, result);
  };
  const respond = async (
    call: HttpRequest,
    pieces?: AsyncIterable<Uint8Array>,
  ): Promise<[BufferedResponse | Response, CrossOrigin | null]> => {
    let cors: CrossOrigin | null = null;
    try {
      if (protocol.crossOrigin && call.headers.has("origin")) cors = await protocol.crossOrigin(call);
      // A read that no rule allows gets a response without CORS headers, so the browser hides it from the page.
      guard(call, undefined, cors !== null && (cors.isAllowed || READS.has(call.method)));
      if (cors?.isAllowed && call.method === "OPTIONS") return [{ status: 200, headers: {}, body: null }, cors];
      return [(cors ? null : origins.preflight(call)) ?? (await callProtocol(call, pieces)), cors];
    } catch (error) {
      const { body, headers } = problemAnswer(parts, call, error);
      const refusal = protocol.refusal(
        JSON.parse(typeof body === "string" ? body : fromUtf8(body as Uint8Array)),
        call,
      );
      return [{ ...refusal, headers: { ...headers, ...refusal.headers } }, cors];
    }
  };
  const handle: HttpHandler = async (request, body, connection, target, pieces) => {
    const startedMs = env.clock.monotonicMs();
    const origin = clientOriginOf(client.proxies, request.headers, connection);
    const opened = openCall(request, `${idPrefix}-${(++calls).toString(36)}`, body, origin);
    const call = target?.startsWith("/") ? Object.assign(opened, cutTarget(target, 0, target.length)) : opened;
    const [result, cors] = await respond(call, pieces);
    // Releasing the body lets the server discard the rest of it, and keep the connection.
    void pieces?.return(undefined);
    const response = isBuffered(result) ? toResponse(result) : result;
    requests.note(protocol.name, call.method, response.status, (env.clock.monotonicMs() - startedMs) / 1000);
    const sent = call.method === "HEAD" ? new Response(null, response) : response;
    if (!cors) return origins.response(call, sent);
    for (const [name, value] of Object.entries(cors.headers)) sent.headers.set(name, value);
    return sent;
  };
  const limits: HttpLimits = Object.create(clientLimits(config), protocol.limits ?? {});
  const listener = await env.network.serveHttp(bind, handle, limits);
  parts.ports.add(protocol.name, listener);
  env.log.info("gateway.listening", { gateway: protocol.name, at: formatAddress(listener.local) });
  return listener;
}

function isBuffered(response: BufferedResponse | Response): response is BufferedResponse {
  return !("ok" in response);
}

/** Keeps browsers from treating a client's text as a web page. */
export const PLAIN_HEADERS: Readonly<Record<string, string>> = {
  "cache-control": "no-cache",
  "x-content-type-options": "nosniff",
};

export function textAnswer(
  status: number,
  text: string,
  more: Readonly<Record<string, string>> = {},
): BufferedResponse {
  return { status, headers: { ...PLAIN_HEADERS, "content-type": "text/plain; charset=utf-8", ...more }, body: text };
}
