import { InputError } from "../../src/kernel/assert.ts";
import { canonicalHost, type Endpoint, ipToBytes } from "../wire/address.ts";
import { fieldOf, listOf, parseJson, textOf } from "./json.ts";
import type { Ranked } from "./machine.ts";
import { isPort, type KubernetesSource } from "./notation.ts";

// Seed discovery through the EndpointSlices of Kubernetes: the request, and the parser of its response.

/** The most slices to request. Each has up to 1,000 endpoints (100 by default), so this is far more than is used. Without
 *  this limit, the response for a large service would exceed the size limit of responses. */
const SLICES_MAX = 16;
/** Most ports that an error message lists. */
const PORTS_SHOWN_MAX = 8;

/** The path of the request to the API server for the slices of a service. */
export function slicesPath({ namespace, service }: KubernetesSource): string {
  const selector = encodeURIComponent(`kubernetes.io/service-name=${service}`);
  return `/apis/discovery.k8s.io/v1/namespaces/${namespace}/endpointslices?labelSelector=${selector}&limit=${SLICES_MAX}`;
}

/** The endpoints in an EndpointSliceList: first the ready ones, then those that aren't ready, then those that terminate. (A
 *  starting node isn't ready, and in a new cluster all nodes are starting.) Names are left out (type FQDN, which no controller
 *  makes). Throws InputError if the response is not such a list, or if its endpoints don't have this port. */
export function sliceAddresses(body: string, port: string): Ranked {
  const slices = listOf(fieldOf(parseJson(body, "bad-kubernetes-answer"), "items"));
  if (slices === undefined) throw new InputError("bad-kubernetes-answer", "the response is not an EndpointSliceList");
  const ranks: [Endpoint[], Endpoint[], Endpoint[]] = [[], [], []];
  const otherPorts = new Set<string>();
  for (const slice of slices) {
    // The API server sends null for an empty list of endpoints or ports.
    const endpoints = listOf(fieldOf(slice, "endpoints")) ?? [];
    const number = portOf(slice, port, otherPorts);
    if (number === undefined) continue;
    for (const endpoint of endpoints) {
      // The API defines no meaning for further addresses of an endpoint, and controllers set only one.
      const host = textOf(listOf(fieldOf(endpoint, "addresses"))?.[0]);
      if (ipToBytes(host) === undefined) continue;
      ranks[rankOf(endpoint)].push({ host: canonicalHost(host), port: number });
    }
  }
  if (ranks.flat().length === 0 && otherPorts.size > 0) {
    const names = [...otherPorts].slice(0, PORTS_SHOWN_MAX).join(", ");
    throw new InputError("bad-kubernetes-answer", `the service has no port called ${port}; it has ${names}`);
  }
  return ranks;
}

/** A missing `ready` counts as ready, as the API defines it. */
function rankOf(endpoint: unknown): 0 | 1 | 2 {
  const conditions = fieldOf(endpoint, "conditions");
  if (fieldOf(conditions, "terminating") === true) return 2;
  return fieldOf(conditions, "ready") === false ? 1 : 0;
}

/** A port's name may stand for a UDP and for a TCP port: gossip uses the same number for both. */
function portOf(slice: unknown, wanted: string, others: Set<string>): number | undefined {
  if (/^\d+$/.test(wanted)) return Number(wanted);
  for (const entry of listOf(fieldOf(slice, "ports")) ?? []) {
    const name = textOf(fieldOf(entry, "name"));
    const number = fieldOf(entry, "port");
    if (name === wanted && isPort(number)) return number;
    if (/^[a-z0-9-]{1,63}$/.test(name)) others.add(name);
  }
  return undefined;
}

/** The API server's own explanation of a refusal (in a `Status` object), for the log. Empty if there is none. */
export function statusMessage(body: string): string {
  try {
    return textOf(fieldOf(parseJson(body, "bad-kubernetes-answer"), "message"));
  } catch (error) {
    if (error instanceof InputError) return "";
    throw error;
  }
}
