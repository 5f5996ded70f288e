import { z } from "zod";
import { isLoopbackHost } from "../../kernel/host-port.ts";
import { count, MAX, name, text } from "./schemas.ts";

// Issuers: the OpenID Connect providers whose JWTs identify users (src/security/oidc).

export const ISSUERS_MAX = 16;
export const AUDIENCES_MAX = 4;
export const SKEW_MS_USUAL = 60_000;
export const SKEW_MS_MAX = 600_000;

/** The parts of a URL from which a node may fetch keys. */
export interface KeysPlace {
  readonly secure: boolean;
  readonly server: { readonly host: string; readonly port: number };
  readonly path: string;
}

// Not `URL`: what it accepts differs between versions of Node.js, and all nodes must decide alike.
const WEB_ADDRESS = /^http(s?):\/\/(?:([A-Za-z0-9._-]+)|\[([0-9A-Fa-f:]+)\])(?::(\d{1,5}))?(\/[!"$-~]*)?$/;

/** Returns null unless the URL is https, or http on this machine: an attacker who can change keys in transit can impersonate any user. */
export function keysPlaceOf(url: string): KeysPlace | null {
  const [, s, named, v6, digits, path = "/"] = WEB_ADDRESS.exec(url) ?? [];
  const host = named ?? v6;
  const secure = s === "s";
  const port = Number(digits ?? (secure ? 443 : 80));
  if (host === undefined || port < 1 || port > 65_535) return null;
  return secure || isLoopbackHost(host) ? { secure, server: { host, port }, path } : null;
}

const url = text(256).refine(
  (value) => keysPlaceOf(value) !== null,
  "must be a URL of https, or of http on this machine",
);

export const issuerSchema = z.strictObject({
  /** Exactly what the tokens have as `iss`. */
  url,
  /** The URL of the signing keys. If absent, it comes from the issuer's discovery document. */
  keysUrl: url.exactOptional(),
  /** A token's `aud` must name one of them. */
  audiences: z.array(text(256).min(1)).min(1).max(AUDIENCES_MAX),
  /** The roles of all the issuer's users; with `rolesClaim`, the roles from which that claim chooses. */
  roles: z.array(name).min(1).max(MAX.rolesOfToken),
  rolesClaim: text(128).min(1).exactOptional(),
  /** By how much the issuer's clock and a node's may differ. */
  skewMs: count.max(SKEW_MS_MAX),
});

export const agreedIssuerSchema = issuerSchema.extend({ issuer: name, version: count });
export type Issuer = z.infer<typeof agreedIssuerSchema>;

/** Returns why a cluster that needs its issuers to require tokens can't remove this one; null if it can. */
export function lastIssuerRefusal(issuers: Pick<ReadonlySet<string>, "size" | "has">, issuer: string): string | null {
  return issuers.size === 1 && issuers.has(issuer)
    ? `${issuer} is the last issuer, and without one, everybody could use this cluster without a token: ` +
        "first set security.clients to tokens or open on every node"
    : null;
}
