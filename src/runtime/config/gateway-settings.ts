import { live, optional, setting } from "./setting.ts";
import { address, duration, integer, networks, oneOf } from "./value-parsers.ts";

// The part of the settings table (settings.ts) that belongs to the gateways.

const PRIVATE_NETWORKS = "127.0.0.0/8,10.0.0.0/8,172.16.0.0/12,192.168.0.0/16,::1";

/** The settings of the ports for other systems' clients. */
export const GATEWAY_SETTINGS = {
  "postgres.bind": optional(address, "address for SQL queries of Postgres' clients (TCP)", "off"),

  "hkp.bind": optional(address, "address of the OpenPGP key server (TCP); its usual port is 11371", "off"),
  "hkp.without_token": live(
    oneOf("nothing", "read", "add"),
    "read",
    "with security.clients = tokens: what clients of the key server may do without a token",
  ),
  // gpg skips a certificate without a name, unless it has the key already.
  "hkp.show_names": setting(
    oneOf("all", "confirmed"),
    "all",
    "confirmed: show only addresses that `starling pgp confirm` named; gpg can't receive a new key without one",
  ),
  "hkp.uploads_per_minute": live(
    integer(1, 1_000_000),
    "60",
    "most certificates that one address may upload in a minute without a token; loopback has no limit",
  ),

  "consul.bind": optional(
    address,
    "address for Consul's clients, which register and find services (TCP); its usual port is 8500",
    "off",
  ),
  // Clouds serve the secrets of a machine at link-local addresses, and at some of fd00::/8.
  "consul.check_networks": live(
    networks,
    PRIVATE_NETWORKS,
    "networks that the HTTP and TCP checks of services may connect to",
  ),
  "dns.bind": optional(
    address,
    "address for questions of DNS about services (UDP and TCP); its usual port is 8600",
    "off",
  ),
  "dns.networks": live(networks, PRIVATE_NETWORKS, "networks that may ask DNS, which has no tokens"),

  "s3.bind": optional(address, "address of the object store for S3's clients (TCP); its usual port is 9000", "off"),
  "s3.keep": live(duration(0), "24h", "how long a node keeps the files of a deleted object, for undo"),
  "s3.sweep_every": live(duration(1000), "24h", "how often a node looks for files that no object needs"),
};
