import { splitHostPort } from "../../src/kernel/host-port.ts";
import { canonicalHost, type Endpoint, ipToBytes } from "../wire/address.ts";

// Addresses by region, for members behind NAT.

/** Name of the tag with the address at which members of a region reach this member, if it differs from the advertised address.
 *  A member behind NAT has an address for each side. */
export function contactTag(region: string): string {
  return `at.${region}`;
}

/** The address to which we, in `region`, send packets for a member with these tags. A tag that isn't `ip:port` is ignored. */
export function contactOf(
  advertised: Endpoint,
  meta: ReadonlyMap<string, string>,
  region: string | undefined,
): Endpoint {
  const text = region === undefined ? undefined : meta.get(contactTag(region));
  const at = text === undefined ? undefined : splitHostPort(text);
  if (!at || ipToBytes(at.host) === undefined || at.port === 0) return advertised;
  return { host: canonicalHost(at.host), port: at.port };
}
