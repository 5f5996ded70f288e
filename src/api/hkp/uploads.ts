import { problemOf, Unavailable } from "../../db/api.ts";
import { isLoopbackHost } from "../../kernel/host-port.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { BufferedResponse } from "../../runtime/env/env.ts";
import type { GatewayParts } from "../gateway/gateway.ts";
import { textAnswer } from "../listener/gateway-port.ts";
import type { HttpRequest } from "../listener/request.ts";
import { certificatesIn, packetBytesIn, UPLOAD } from "./bodies.ts";
import type { Keyring } from "./keyring.ts";
import type { Throttle } from "./throttle.ts";

/** Limits concurrent uploads, because each holds its body in memory. */
export const UNDER_WAY_MAX = 16;
const ADDRESSES_MAX = 4_096;
const MINUTE_MS = 60_000;

/** The outcome for each certificate of one upload. */
export interface Report {
  readonly inserted: string[];
  readonly updated: string[];
  readonly unchanged: string[];
  /** `certificate` counts from 1. */
  readonly refused: { readonly certificate: number; readonly status: number; readonly detail: string }[];
  /** How many packets were left out, by the reason. */
  readonly leftOut: Record<string, number>;
}

/** Accepts uploads of certificates, within the limits of this node and of each client's address. */
export class Uploads {
  readonly #parts: GatewayParts;
  readonly #keyring: Keyring;
  readonly #throttle: Throttle;
  readonly #counts = new LruMap<string, { count: number; readonly untilMs: number }>(ADDRESSES_MAX);
  #inFlight = 0;

  constructor(parts: GatewayParts, keyring: Keyring, throttle: Throttle) {
    this.#parts = parts;
    this.#keyring = keyring;
    this.#throttle = throttle;
  }

  /** Counts an upload against the rate limit for clients without a token. Throws 429. */
  count({ from }: HttpRequest): void {
    if (isLoopbackHost(from)) return;
    const nowMs = this.#parts.env.clock.monotonicMs();
    const known = this.#counts.get(from);
    const counted = known && known.untilMs > nowMs ? known : { count: 0, untilMs: nowMs + MINUTE_MS };
    this.#counts.set(from, counted, 1);
    const limit = this.#parts.config.settings["hkp.uploads_per_minute"];
    if (counted.count >= limit)
      throw new ProblemError(
        "too-many-requests",
        `an address may upload at most ${limit} certificates a minute (hkp.uploads_per_minute)`,
        {
          headers: { "retry-after": String(Math.ceil((counted.untilMs - nowMs) / 1000)) },
        },
      );
    counted.count += 1;
  }

  async take(call: HttpRequest, isCounted: boolean): Promise<BufferedResponse> {
    if (isCounted) this.count(call);
    if (this.#inFlight >= UNDER_WAY_MAX)
      throw new Unavailable("overloaded", "too many uploads are under way: try again");
    this.#inFlight += 1;
    try {
      return responseOf(await this.#add(call, isCounted));
    } finally {
      this.#inFlight -= 1;
    }
  }

  async #add(call: HttpRequest, isCounted: boolean): Promise<Report> {
    const bytes = await packetBytesIn(call, "keytext", UPLOAD, this.#throttle);
    const all = await this.#throttle.finish(certificatesIn(bytes));
    const counted = isCounted ? this.#counts.get(call.from) : undefined;
    if (counted) counted.count += all.length - 1;
    const report: Report = { inserted: [], updated: [], unchanged: [], refused: [], leftOut: {} };
    for (const [i, certificate] of all.entries())
      try {
        const { fingerprint, outcome, leftOut } = await this.#keyring.add(call, certificate);
        report[outcome].push(fingerprint);
        for (const [why, count] of leftOut) report.leftOut[why] = (report.leftOut[why] ?? 0) + count;
      } catch (error) {
        const problem = problemOf(error)?.problem;
        // The client can retry the whole upload, so a server error aborts it.
        if (!problem || problem.status >= 500) throw error;
        report.refused.push({ certificate: i + 1, status: problem.status, detail: problem.detail });
      }
    return report;
  }
}

/** gpg reads only the status, so if no certificate was accepted, the response has the status of the first rejection. */
function responseOf(report: Report): BufferedResponse {
  const isAccepted = report.inserted.length + report.updated.length + report.unchanged.length > 0;
  const status = isAccepted ? 200 : (report.refused[0]?.status ?? 400);
  return textAnswer(status, `${JSON.stringify(report)}\n`, { "content-type": "application/json" });
}
