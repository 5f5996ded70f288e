import { z } from "zod";
import { check, type Problem, parseToStore } from "../../db/api.ts";
import { InputError } from "../../kernel/assert.ts";
import { Pace } from "../../runtime/async/pace.ts";
import type { BufferedResponse } from "../../runtime/env/env.ts";
import type { GatewayParts } from "../gateway/gateway.ts";
import { readBody } from "../listener/body.ts";
import { type Protocol, textAnswer } from "../listener/gateway-port.ts";
import { type HttpRequest, percentDecode } from "../listener/request.ts";
import type { Agent } from "./agent.ts";
import { type AgentCommand, type AgentRouter, hostOf } from "./agent-routing.ts";
import { WATCHES_MAX } from "./blocking-queries.ts";
import type { CatalogSync } from "./catalog-sync.ts";
import { fitsDns } from "./dns-names.ts";
import { BUCKET, STATUSES, type Status } from "./instance.ts";
import { PROBES_RIGHT, type Probes } from "./probes.ts";
import { ConsulReads } from "./reads.ts";
import { notOffered, OUTPUT_CHARS_MAX, registrationOf } from "./registration.ts";

export const BODY = { bytes: 64 * 2 ** 10, slug: "body-too-large", setting: "of a registration" } as const;
/** The calls whose path ends with a name or an id, which may have slashes. */
const NAMED = {
  read: /^\/v1\/((?:health\/(?:service|checks|state|node)|catalog\/(?:service|node|node-services)|agent\/service)\/)(.+)$/,
  write: /^\/v1\/(agent\/(?:service\/(?:deregister|maintenance)|check\/(?:pass|warn|fail|update))\/)(.+)$/,
} as const;
const NO_REASON = "Maintenance mode is enabled for this service, and no reason was given";
const HEARTBEAT_STATUSES: ReadonlyMap<string, Status> = new Map([
  ["agent/check/pass/", "passing"],
  ["agent/check/warn/", "warning"],
  ["agent/check/fail/", "critical"],
]);
const updateSchema = z.object({ status: z.enum(STATUSES), output: z.string().nullish() });

export interface ConsulHttpApiParts extends GatewayParts {
  readonly directory: CatalogSync;
  readonly agent: Agent;
  readonly orders: AgentRouter;
  readonly probes: Probes;
}

/** The part of Consul's HTTP API that deals with services (docs/protocols/services.md). */
export class ConsulHttpApi implements Protocol {
  readonly name = "consul";
  readonly limits: NonNullable<Protocol["limits"]>;
  readonly #parts: ConsulHttpApiParts;
  readonly #reads: ConsulReads;
  readonly #writing: Pace;

  constructor(parts: ConsulHttpApiParts) {
    this.#parts = parts;
    this.#reads = new ConsulReads(parts, parts.directory);
    this.#writing = new Pace(parts.env);
    // Each watched name holds a connection.
    this.limits = { connections: { get: () => parts.config.limits.connections + WATCHES_MAX } };
  }

  /** Maps errors to Consul's status codes: its clients keep their previous data after a 500, and don't know 401. */
  refusal({ status, detail }: Problem): BufferedResponse {
    return textAnswer(status === 401 ? 403 : status === 503 || status === 504 ? 500 : status, detail);
  }

  async answer(call: HttpRequest): Promise<BufferedResponse | Response> {
    const { access, credentials } = this.#parts;
    const query = new URLSearchParams(call.search);
    const credential = call.headers.get("x-consul-token") || query.get("token") || credentials.shownBy(call);
    const isRead = call.method === "GET" || call.method === "HEAD";
    const verb = isRead ? "read" : "write";
    await access.check(credential);
    access.admit(call, credential).must(verb, BUCKET);
    const [, route = call.path.replace(/^\/v1\//, ""), escaped = ""] = NAMED[verb].exec(call.path) ?? [];
    const name = percentDecode(escaped, "bad-path");
    const response = await (isRead
      ? this.#reads.answer(call, query, route, name)
      : this.#writing.run(() => this.#write(call, query, route, name)));
    // A watch may outlast its token, so check the token again.
    if (access.requiresToken && query.has("index")) access.login(call, credential).must("read", BUCKET);
    if (response) return response;
    if (/^(?:kv|session|txn)\b/.test(route))
      throw notOffered(
        "Consul's keys and sessions are not offered, because clients rely on them as strictly exclusive locks: see /v1/locks on the client port",
      );
    throw notOffered(
      `${call.method} ${call.path.slice(0, 200)} is not offered: this port registers, checks and finds services`,
    );
  }

  async #write(
    call: HttpRequest,
    query: URLSearchParams,
    route: string,
    name: string,
  ): Promise<BufferedResponse | null> {
    if (call.method !== "PUT") return null;
    if (route === "agent/service/register") await this.#register(call, query);
    else {
      const command = await parseCommand(call, query, route, name);
      if (!command) return null;
      await this.#parts.orders.route(call, command);
    }
    return textAnswer(200, "");
  }

  async #register(call: HttpRequest, query: URLSearchParams): Promise<void> {
    const { agent, probes, env, directory } = this.#parts;
    const body = await readBody(call, BODY);
    // Many bodies can arrive in one turn.
    const registration = await this.#writing.run(() => registrationOf(parseToStore(body)));
    if (registration.checks.some(({ kind }) => kind !== "ttl")) call.caller.must("write", PROBES_RIGHT);
    const checks = registration.checks.map((serviceCheck) =>
      serviceCheck.kind === "ttl" ? serviceCheck : probes.permitted(serviceCheck),
    );
    await agent.ready();
    const replacesChecks = flagIn(query, "replace-existing-checks") ?? false;
    await agent.register(call, { ...registration, checks }, { host: hostOf(call, agent), replacesChecks });
    // Consul also accepts such names, and clients that don't use DNS rely on that.
    if (!fitsDns(registration.name))
      env.log.warn("services.not-in-dns", directory.mirror.isOutside ? {} : { service: registration.name });
  }
}

/** Clients send JSON under any content type. */
async function jsonIn(call: HttpRequest): Promise<unknown> {
  return parseToStore(await readBody(call, BODY));
}

/** Null if the parameter is absent. The spellings are those of Go. */
function flagIn(query: URLSearchParams, name: string): boolean | null {
  const value = query.get(name);
  if (value === null) return null;
  if (!/^(?:|1|t|true|0|f|false)$/i.test(value)) throw new InputError("bad-parameter", `${name} is true or false`);
  return !/^[0f]/i.test(value);
}

async function parseCommand(
  call: HttpRequest,
  query: URLSearchParams,
  route: string,
  name: string,
): Promise<AgentCommand | null> {
  const heartbeat = (status: Status, output: string): AgentCommand => ({
    check: name,
    result: { status, output: output.slice(0, OUTPUT_CHARS_MAX) },
  });
  if (route === "agent/service/deregister/") return { deregister: name };
  if (route === "agent/service/maintenance/") {
    if (!query.get("enable")) throw new InputError("bad-parameter", "Missing value for enable");
    const reason = (query.get("reason") || NO_REASON).slice(0, OUTPUT_CHARS_MAX);
    return { maintain: name, reason: flagIn(query, "enable") ? reason : null };
  }
  const known = HEARTBEAT_STATUSES.get(route);
  if (known) return heartbeat(known, query.get("note") ?? "");
  if (route !== "agent/check/update/") return null;
  const fields = Object.entries((await jsonIn(call)) ?? {}).map(([field, value]) => [field.toLowerCase(), value]);
  const { status, output } = check(updateSchema, Object.fromEntries(fields), "bad-check");
  return heartbeat(status, output ?? "");
}
