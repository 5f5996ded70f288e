import { nameOfHome } from "./generations.ts";
import { type HomeMap, homeOf } from "./homes.ts";

// The buckets that gateways reserve, so that a change of homes can't take them from a gateway unnoticed.

/** The settings that open a port of these gateways. */
export const GATEWAY_PORTS = ["hkp.bind", "consul.bind", "dns.bind"] as const;

export interface Gateway {
  readonly name: string;
  /** Empty if the client port serves it. While no member has one of these ports, an application may use the bucket's name. */
  readonly ports: readonly (typeof GATEWAY_PORTS)[number][];
}

const LOCKS: Gateway = { name: "advisory locks", ports: [] };
const KEY_SERVER: Gateway = { name: "the key server", ports: ["hkp.bind"] };
const SERVICES: Gateway = { name: "the registry of services", ports: ["consul.bind", "dns.bind"] };

/** The buckets in which gateways keep their records, each with its gateway. Without the feature `gatewayHomes`, a gateway refuses all
 *  calls while one of its buckets has a home. Buckets of the object store have no fixed names. */
export const GATEWAY_BUCKETS: ReadonlyMap<string, Gateway> = new Map([
  ["locks", LOCKS],
  ["pgp", KEY_SERVER],
  ["pgp-confirmed", KEY_SERVER],
  ["pgp-forgotten", KEY_SERVER],
  ["pgp-index", KEY_SERVER],
  ["services", SERVICES],
]);

/** The buckets of gateways that live everywhere before a change, and in a home after it. */
export function gatewayBucketsTaken(before: HomeMap, after: HomeMap): string[] {
  return [...GATEWAY_BUCKETS.keys()].filter((bucket) => !homeOf(before, bucket) && homeOf(after, bucket));
}

/** The other buckets of this bucket's gateway that don't live in that home.
 *  @param home null stands for everywhere */
export function gatewayBucketsOutside(homes: HomeMap, bucket: string, home: string | null): string[] {
  const gateway = GATEWAY_BUCKETS.get(bucket);
  return [...GATEWAY_BUCKETS]
    .filter(
      ([other, otherGateway]) =>
        otherGateway === gateway && other !== bucket && nameOfHome(homeOf(homes, other)?.home ?? "") !== (home ?? ""),
    )
    .map(([other]) => other);
}
