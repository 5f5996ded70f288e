import { InputError } from "../../kernel/assert.ts";
import { isLoopbackHost } from "../../kernel/host-port.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { Config } from "../../runtime/config/types.ts";
import { mediaType } from "./body.ts";
import type { Origins } from "./cors.ts";
import type { HttpRequest } from "./request.ts";

/** Content types that a browser sends without a preflight request: those of forms. */
const FORM_TYPES = new Set(["application/x-www-form-urlencoded", "multipart/form-data", "text/plain"]);

/** Methods that change nothing. */
export const READS: ReadonlySet<string> = new Set(["GET", "HEAD", "OPTIONS"]);

/** Checks where a request comes from.
 *  @param changes whether the request may change something, if its method doesn't say so
 *  @param isInvited true if rules other than the node's own allow the page to send this request */
export type HostGuard = (call: HttpRequest, changes?: boolean, isInvited?: boolean) => void;

interface GuardOptions {
  readonly takesForms?: boolean;
  /** True for additional host names of this port. */
  readonly answersTo?: ((host: string) => boolean) | undefined;
  /** True if this request would be served without a token. */
  readonly needsNoToken: (call: HttpRequest) => boolean;
}

/** Throws 403 `foreign-host` unless `Host` is an IP address or one of this node's names. Otherwise a web page may have pointed its own
 *  name to this node (DNS rebinding). For requests that a port off loopback serves without a token. */
export function mustNameThisNode(
  client: Config["client"],
  call: HttpRequest,
  answersTo?: GuardOptions["answersTo"],
): void {
  const name = hostOf(call);
  if (name === "localhost" || IP_ADDRESS.test(name) || answersTo?.(name)) return;
  const { advertise, names, impliedNames } = client;
  if (name === advertise.host || names.includes(name) || impliedNames?.includes(name)) return;
  throw new InputError(
    "foreign-host",
    `without a token, this node accepts only IP addresses and its own names, not ${JSON.stringify(name.slice(0, 200))}: add that name to client.names`,
  );
}

/** No domain name has only digits and dots, or a colon. */
const IP_ADDRESS = /^(?:[\d.]*|[\da-f.]*:[\da-f:.]*)$/;

/** Only `Host` counts, not other headers about the name: a page that uses DNS rebinding can send those, too. */
function hostOf(call: HttpRequest): string {
  return hostName(call.headers.get("host") ?? call.authority);
}

/** Keeps foreign web pages away from this node. On a loopback listener every request must name this machine in `Host`; otherwise
 *  a page may have pointed its own name to 127.0.0.1 (DNS rebinding). Elsewhere, `Host` is checked if no token is needed.
 *  On loopback, and wherever origins are listed, a page may send requests only if it is this node's own or one of `origins`.
 *  Everywhere, no other page may change anything, and a POST is refused if its content type is one that forms can send, unless another
 *  system's protocol needs that. Throws 403 `foreign-host`, 403 `foreign-origin`, or 415. */
export function makeGuard(
  config: Pick<Config, "client">,
  origins: Origins,
  { takesForms = false, answersTo, needsNoToken }: GuardOptions,
): HostGuard {
  const { client } = config;
  const { bind, advertise } = client;
  const isLoopback = isLoopbackHost(bind.host);
  const names = new Set(["localhost", bind.host, advertise.host].map((host) => host.toLowerCase()));
  return (call, changes = !READS.has(call.method), isInvited = false) => {
    if (isLoopback) {
      const name = hostOf(call);
      if (!names.has(name) && !client.names.includes(name) && !isLoopbackHost(name) && !answersTo?.(name))
        throw new InputError(
          "foreign-host",
          "this node listens on loopback and accepts only names of this machine: use 127.0.0.1 or localhost, or add the name of its proxy to client.names",
        );
    } else if (needsNoToken(call)) mustNameThisNode(client, call, answersTo);
    const origin = call.headers.get("origin");
    if (!isInvited && (origin === null || !origins.allow(origin))) {
      const isForeign = origin !== null && !isOwnPage(origin, call.authority, client.names);
      const isRefused = isForeign && (isLoopback || origins.areListed);
      if (isRefused || (changes && isFromElsewhere(call, isForeign))) {
        const page = origin === null ? "another site" : JSON.stringify(origin.slice(0, 200));
        throw new InputError(
          "foreign-origin",
          `a page of ${page} may not talk to this node: client.allowed_origins names those that may`,
        );
      }
    }
    if (call.method === "POST" && !takesForms) {
      const type = mediaType(call);
      if (FORM_TYPES.has(type))
        throw new ProblemError("unsupported-type", `send application/json or application/x-ndjson, not ${type}`);
    }
  };
}

/** True if a browser may have sent the request for a page that this node doesn't know. Browsers send a POST without a body
 *  without a preflight. An `Authorization` header needs a preflight, so a page that sends that header has permission. */
function isFromElsewhere({ headers }: HttpRequest, isForeign: boolean): boolean {
  if (headers.has("authorization")) return false;
  const site = headers.get("sec-fetch-site");
  // A proxy may use another name than the page's; the browser knows that both are the same.
  return site === "cross-site" || (isForeign && site !== "same-origin");
}

/** True if this node served the page.
 *  @param configuredNames `client.names` */
export function isOwnPage(origin: string, authority: string, configuredNames: readonly string[]): boolean {
  const page = origin.slice(origin.indexOf("//") + 2).toLowerCase();
  // A proxy may use a name of its own, and not pass on the name that the browser requested.
  return page === authority.toLowerCase() || configuredNames.includes(hostName(page));
}

/** The name without port and brackets, in lower case. */
function hostName(authority: string): string {
  if (authority.startsWith("[")) return authority.slice(1, Math.max(1, authority.indexOf("]"))).toLowerCase();
  const colon = authority.indexOf(":");
  return (colon < 0 ? authority : authority.slice(0, colon)).toLowerCase();
}
