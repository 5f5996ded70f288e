import { ipToBytes } from "../../../gossip/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { concatBytes, toBase64Url, utf8 } from "../../kernel/bytes.ts";
import { Mac } from "../../kernel/mac.ts";
import { isIn } from "../../runtime/config/networks.ts";
import { type Address, parseAddress } from "../../runtime/env/env.ts";
import type { GatewayParts } from "../gateway/gateway.ts";
import type { Check } from "./instance.ts";

export type Result = Pick<Check, "status" | "output">;

/** Callers need the right to write this bucket, which has no records, to make a node connect to an address. */
export const PROBES_RIGHT = "consul-checks";
/** As many as Consul follows. */
const REDIRECTS_MAX = 10;
const REDIRECTS: readonly number[] = [301, 302, 303, 307, 308];

/** Runs HTTP and TCP checks. Clients choose the targets, so only the configured networks are allowed, and no response body is shown. */
export class Probes {
  readonly #parts: GatewayParts;
  readonly #mac: Mac;

  constructor(parts: GatewayParts) {
    this.#parts = parts;
    const { sha256 } = parts.env;
    this.#mac = new Mac(sha256, sha256(concatBytes([utf8("checks of services"), parts.config.cluster.salt])));
  }

  /** A MAC of the target. The bucket is an ordinary one, so without it a caller could store a check that it may not register. */
  #permitOf({ target }: Check): string {
    return toBase64Url(this.#mac.end(this.#mac.begin().text(target)).finish().slice(-16));
  }

  /** Throws InputError if the target is an address outside the allowed networks. Host names are checked at each probe. */
  permitted(check: Check): Check {
    const { host } = serverOf(check);
    if (ipToBytes(host) && !this.#isAllowed(host)) throw new InputError("bad-service", notAllowedText(host));
    return { ...check, permit: this.#permitOf(check) };
  }

  #isAllowed(ip: string): boolean {
    return isIn(this.#parts.config.settings["consul.check_networks"], ip);
  }

  /** Never rejects. */
  async run(check: Check, signal: AbortSignal): Promise<Result> {
    try {
      if (check.permit !== this.#permitOf(check))
        throw new Error("this check was not registered here: register the service again");
      return await this.#probe(check, signal);
    } catch (error) {
      return { status: "critical", output: error instanceof Error ? error.message : String(error) };
    }
  }

  async #probe(check: Check, signal: AbortSignal): Promise<Result> {
    const { network, clock } = this.#parts.env;
    const untilMs = clock.monotonicMs() + check.timeoutMs;
    const { kind, target, timeoutMs } = check;
    const { host, port } = serverOf(check);
    const addresses = ipToBytes(host) ? [host] : await network.resolve(host, { timeoutMs, signal });
    // Connect to the address that was checked, whatever the name resolves to a moment later.
    const allowed = addresses.filter((ip) => this.#isAllowed(ip));
    const ip = allowed.find((address) => !address.includes(":")) ?? allowed[0];
    if (ip === undefined) throw new Error(notAllowedText(host));
    if (kind === "tcp") {
      const stream = await network.connect({ host: ip, port }, timeoutMs);
      stream.open({ onData: () => {}, onClose: () => {} });
      stream.close();
      return { status: "passing", output: `TCP connect ${target}: Success` };
    }
    return this.#probeHttp(check, ip, untilMs, signal);
  }

  /** Follows redirects on the same host only, because only that host's address was checked, and the permit names it. */
  async #probeHttp(check: Check, ip: string, untilMs: number, signal: AbortSignal): Promise<Result> {
    const { network, clock } = this.#parts.env;
    const { target, method = "GET" } = check;
    const resultOf = (status: Result["status"], what: string): Result => ({
      status,
      output: `HTTP ${method} ${target}: ${what}`,
    });
    for (let [url, redirects] = [new URL(target), 0]; redirects <= REDIRECTS_MAX; redirects++) {
      const { status, location } = await network.httpGet({
        secure: url.protocol === "https:",
        server: { host: ip, port: portOf(url) },
        path: url.pathname + url.search,
        headers: { host: url.host, "user-agent": "Consul Health Check" },
        bodyBytesMax: null,
        method,
        signal,
        // In whole seconds, so that the output of a check that times out stays the same.
        timeoutMs: Math.min(check.timeoutMs, 1_000 * Math.max(1, Math.ceil((untilMs - clock.monotonicMs()) / 1_000))),
      });
      if (location === undefined || !REDIRECTS.includes(status) || check.disableRedirects)
        return resultOf(
          status >= 200 && status < 300 ? "passing" : status === 429 ? "warning" : "critical",
          `${status}`,
        );
      const next = URL.canParse(location, url.href) ? new URL(location, url) : null;
      if (next?.hostname !== url.hostname || !/^https?:$/.test(next.protocol))
        return resultOf("critical", `${status}, and a redirect to another host is not followed`);
      url = next;
    }
    return resultOf("critical", `more than ${REDIRECTS_MAX} redirects`);
  }
}

const portOf = ({ port, protocol }: URL): number => Number(port || (protocol === "https:" ? 443 : 80));

function notAllowedText(host: string): string {
  return `${host} is in none of the networks that checks may reach (consul.check_networks)`;
}

function serverOf({ kind, target }: Check): Address {
  if (kind === "tcp") return parseAddress(target);
  const url = new URL(target);
  return { host: url.hostname.replaceAll(/^\[|\]$/g, ""), port: portOf(url) };
}
