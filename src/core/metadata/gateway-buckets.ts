import { nameOfHome } from "./generations.ts";
import { type HomeMap, homeOf } from "./homes.ts";

// The buckets that gateways reserve.

export interface Gateway {
  readonly name: string;
}

const LOCKS: Gateway = { name: "advisory locks" };
const KEY_SERVER: Gateway = { name: "the key server" };
const SERVICES: Gateway = { name: "the registry of services" };

/** The buckets in which gateways keep their records, each with its gateway. Buckets of the object store have no fixed names. */
export const GATEWAY_BUCKETS: ReadonlyMap<string, Gateway> = new Map([
  ["locks", LOCKS],
  ["pgp", KEY_SERVER],
  ["pgp-confirmed", KEY_SERVER],
  ["pgp-forgotten", KEY_SERVER],
  ["pgp-index", KEY_SERVER],
  ["services", SERVICES],
]);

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
