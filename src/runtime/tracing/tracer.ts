import { utf8 } from "../../core/kernel/bytes.ts";
import type { Span, Spans } from "../../core/kernel/span.ts";
import type { Env, Timer } from "../env/env.ts";

// Sampled distributed tracing, with a small OTLP exporter.

const CONTEXT = /^00-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})$/;
const SAMPLED = 1;
/** Spans of one request to the collector. */
const BATCH = 512;
/** Above it, spans are dropped: traces are no data. */
export const WAITING_MAX = 4_096;
/** How long a span waits for others at most. Longer: traces show later; shorter: more requests. */
const SEND_EVERY_MS = 2_000;

type Attributes = Readonly<Record<string, string | number>>;

/** The kinds of OpenTelemetry. */
const KIND = { internal: 1, server: 2 } as const;

const STATUS_ERROR = 2;

export interface TracerOptions {
  readonly env: Pick<Env, "clock" | "timers" | "rng">;
  /** What each span says of this node. */
  readonly resource: Attributes;
  /** The share of requests that are traced, of those about which nobody has decided. */
  readonly ratio: number;
  /** Sends a body to the collector. Resolves with false if the collector didn't take it; never rejects. */
  readonly send: (body: Uint8Array) => Promise<boolean>;
}

/** Notes how long the parts of some requests took, and sends this to a collector as OTLP in JSON. It never waits for the collector, and
 *  tries nothing again. */
export class Tracer implements Spans {
  readonly #o: TracerOptions;
  /** Wall-clock time at zero of the clock that never goes back. */
  readonly #originMs: number;
  #waiting: object[] = [];
  #timer: Timer | null = null;
  #isSending = false;
  readonly figures = { sent: 0, dropped: 0 };

  constructor(options: TracerOptions) {
    this.#o = options;
    const { clock } = options.env;
    this.#originMs = clock.wallMs() - clock.monotonicMs();
  }

  /** Begins the span of a request. Null: this request isn't traced.
   *  @param context the caller's `traceparent`
   *  @param mayDecide whether the caller may say if the request is traced. Otherwise anybody could let this node work more */
  take(context: string | null, mayDecide: boolean, name: string): Span | null {
    const [, trace, parent = "", flags = ""] = (context && CONTEXT.exec(context)) || [];
    const isWanted =
      trace !== undefined && mayDecide ? (Number.parseInt(flags, 16) & SAMPLED) === SAMPLED : this.#isChosen();
    return isWanted ? this.#begin(trace ?? this.#id(4), parent, name, KIND.server) : null;
  }

  begin(name: string): Span {
    return this.#begin(this.#id(4), "", name, KIND.internal);
  }

  continue(context: string, name: string): Span | null {
    const [, trace, parent] = CONTEXT.exec(context) ?? [];
    return trace !== undefined && parent !== undefined ? this.#begin(trace, parent, name, KIND.server) : null;
  }

  async stop(): Promise<void> {
    this.#timer?.cancel();
    this.#isSending = false;
    await this.#send();
  }

  #isChosen(): boolean {
    const { ratio, env } = this.#o;
    return ratio > 0 && env.rng.u32() < ratio * 2 ** 32;
  }

  #id(words: number): string {
    const { rng } = this.#o.env;
    return Array.from({ length: words }, () => rng.u32().toString(16).padStart(8, "0")).join("");
  }

  #begin(trace: string, parent: string, name: string, kind: number): Span {
    const id = this.#id(2);
    const startMs = this.#nowMs();
    return {
      context: `00-${trace}-${id}-01`,
      child: (childName) => this.#begin(trace, id, childName, KIND.internal),
      end: (attributes = {}) => {
        const times = { startTimeUnixNano: nanoseconds(startMs), endTimeUnixNano: nanoseconds(this.#nowMs()) };
        const ids = { traceId: trace, spanId: id, parentSpanId: parent };
        this.#add({ ...ids, name, kind, ...times, ...outcomeOf(attributes) });
      },
    };
  }

  #nowMs(): number {
    return this.#originMs + this.#o.env.clock.monotonicMs();
  }

  #add(span: object): void {
    if (this.#waiting.length >= WAITING_MAX) {
      this.figures.dropped += 1;
      return;
    }
    this.#waiting.push(span);
    if (this.#waiting.length >= BATCH) void this.#send();
    else this.#later();
  }

  #later(): void {
    this.#timer ??= this.#o.env.timers.after(SEND_EVERY_MS, () => {
      this.#timer = null;
      void this.#send();
    });
  }

  /** One request at a time: a collector that is slow must not get more of them. */
  async #send(): Promise<void> {
    if (this.#isSending || this.#waiting.length === 0) return;
    this.#isSending = true;
    const spans = this.#waiting.splice(0, BATCH);
    const resource = { attributes: attributesOf(this.#o.resource) };
    const body = { resourceSpans: [{ resource, scopeSpans: [{ scope: { name: "starling" }, spans }] }] };
    const isTaken = await this.#o.send(utf8(JSON.stringify(body)));
    this.figures[isTaken ? "sent" : "dropped"] += spans.length;
    this.#isSending = false;
    if (this.#waiting.length > 0) this.#later();
  }
}

/** By OpenTelemetry's conventions, a span with `error.type` has failed, and so has a server's answer of 5xx. One of 4xx is the caller's
 *  failure. All other spans have no status. */
function outcomeOf(attributes: Attributes): object {
  const code = Number(attributes["http.response.status_code"]);
  const error = attributes["error.type"] ?? (code >= 500 ? String(code) : null);
  if (error === null) return { attributes: attributesOf(attributes) };
  return { attributes: attributesOf({ ...attributes, "error.type": error }), status: { code: STATUS_ERROR } };
}

function attributesOf(attributes: Attributes): object[] {
  return Object.entries(attributes).map(([key, value]) => ({
    key,
    value: typeof value === "number" ? { intValue: String(Math.round(value)) } : { stringValue: value },
  }));
}

/** A double has no room for nanoseconds since 1970. */
function nanoseconds(ms: number): string {
  return `${Math.round(ms * 1_000)}000`;
}
