import { InputError } from "../../src/kernel/assert.ts";
import { canonicalHost, type Endpoint } from "../wire/address.ts";
import { fieldOf, listOf, parseJson, textOf } from "./json.ts";
import type { Ranked } from "./machine.ts";
import { type ConsulSource, isHost, isPort } from "./notation.ts";

// Seed discovery through Consul's health API: the request, and the parser of its response.

/** The path of the request to Consul's HTTP API. `stale` lets any server answer, even while the servers have no leader: that is
 *  when members need each other most. */
export function consulPath({ service, tags, dc, passing }: ConsulSource): string {
  const query = [
    "stale",
    ...(passing ? ["passing"] : []),
    ...tags.map((tag) => `tag=${encodeURIComponent(tag)}`),
    ...(dc === undefined ? [] : [`dc=${encodeURIComponent(dc)}`]),
  ];
  return `/v1/health/service/${encodeURIComponent(service)}?${query.join("&")}`;
}

/** The instances of a service in a response to `/v1/health/service/:service`, those with passing checks first. Entries without a
 *  usable address are left out. Throws InputError if no entry is usable, or if the response has another form. */
export function consulAddresses(body: string): Ranked {
  const entries = listOf(parseJson(body, "bad-consul-answer"));
  if (entries === undefined)
    throw new InputError(
      "bad-consul-answer",
      "the response is not a list of instances from Consul's /v1/health/service",
    );
  const passing: Endpoint[] = [];
  const others: Endpoint[] = [];
  for (const entry of entries) {
    const address = addressOf(entry);
    if (address) (isPassing(entry) ? passing : others).push(address);
  }
  if (entries.length > 0 && passing.length + others.length === 0)
    throw new InputError("bad-consul-answer", "no instance of the service has an address and a port");
  return [passing, others];
}

/** The service's address, or that of its node if it has none. */
function addressOf(entry: unknown): Endpoint | undefined {
  const service = fieldOf(entry, "Service");
  const host = textOf(fieldOf(service, "Address")) || textOf(fieldOf(fieldOf(entry, "Node"), "Address"));
  const port = fieldOf(service, "Port");
  return isHost(host) && isPort(port) ? { host: canonicalHost(host), port } : undefined;
}

function isPassing(entry: unknown): boolean {
  return (listOf(fieldOf(entry, "Checks")) ?? []).every((check) => fieldOf(check, "Status") === "passing");
}
