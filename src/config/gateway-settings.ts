import { address, integer, oneOf } from "./kinds.ts";
import { live, optional, setting } from "./setting.ts";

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
};
