import { utf8 } from "../../kernel/bytes.ts";
import type { Span, Spans } from "../../kernel/span.ts";
import type { Env, Timer } from "../env/env.ts";

// Sampled distributed tracing, with a small OTLP exporter.

const CONTEXT = /^00-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})$/;
const SAMPLED = 1;
/** The most spans in one request to the collector. */
const BATCH = 512;
/** With this many spans queued, further spans are dropped. Losing traces is acceptable. */
export const WAITING_MAX = 4_096;
/** The longest that a span waits for its batch. Longer: traces appear later; shorter: more requests. */
const SEND_EVERY_MS = 2_000;
/** Dropped spans are logged at most this often. */
const WARN_EVERY_MS = 60_000;
const REASON_CHARS_MAX = 200;

type Attributes = Readonly<Record<string, string | number>>;

/** OpenTelemetry's span kinds. */
const KIND = { internal: 1, server: 2 } as const;

const STATUS_ERROR = 2;

export type CollectorResponse = { readonly status: number; readonly text: string } | { readonly failure: string };

export interface TracerOptions {
  readonly env: Pick<Env, "clock" | "timers" | "rng" | "log">;
  /** The attributes that describe this node in each span. */
  readonly resource: Attributes;
  /** The share of requests that are traced when the caller has made no sampling decision. */
  readonly ratio: number;
  /** Sends a body to the collector. Never rejects. */
  readonly send: (body: Uint8Array) => Promise<CollectorResponse>;
}

/** Records spans for sampled requests, and sends them to a collector as OTLP in JSON. It never waits for the collector, and never
 *  retries. */
export class Tracer implements Spans {
  readonly #options: TracerOptions;
  /** The wall-clock time at which the monotonic clock was zero. */
  readonly #originMs: number;
  #waiting: object[] = [];
  #timer: Timer | null = null;
  #isSending = false;
  #warnedMs = Number.NEGATIVE_INFINITY;
  readonly figures = { sent: 0, dropped: 0 };

  constructor(options: TracerOptions) {
    this.#options = options;
    const { clock } = options.env;
    this.#originMs = clock.wallMs() - clock.monotonicMs();
  }

  /** Begins the span of a request. Null: this request isn't traced.
   *  @param context the caller's `traceparent`
   *  @param mayDecide whether to honour the caller's sampling flag. If all callers could set it, anybody could add load to this node */
  take(context: string | null, mayDecide: boolean, name: string): Span | null {
    const [, trace, parent = "", flags = ""] = (context && CONTEXT.exec(context)) || [];
    const isWanted =
      trace !== undefined && mayDecide ? (Number.parseInt(flags, 16) & SAMPLED) === SAMPLED : this.#isSampled();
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

  #isSampled(): boolean {
    const { ratio, env } = this.#options;
    return ratio > 0 && env.rng.u32() < ratio * 2 ** 32;
  }

  #id(words: number): string {
    const { rng } = this.#options.env;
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
    return this.#originMs + this.#options.env.clock.monotonicMs();
  }

  #add(span: object): void {
    if (this.#waiting.length >= WAITING_MAX) {
      this.#drop(1, "the collector is too slow");
      return;
    }
    this.#waiting.push(span);
    if (this.#waiting.length >= BATCH) void this.#send();
    else this.#scheduleSend();
  }

  #scheduleSend(): void {
    this.#timer ??= this.#options.env.timers.after(SEND_EVERY_MS, () => {
      this.#timer = null;
      void this.#send();
    });
  }

  /** One request at a time, so that a slow collector isn't overloaded further. */
  async #send(): Promise<void> {
    if (this.#isSending || this.#waiting.length === 0) return;
    this.#isSending = true;
    const spans = this.#waiting.splice(0, BATCH);
    const resource = { attributes: attributesOf(this.#options.resource) };
    const body = { resourceSpans: [{ resource, scopeSpans: [{ scope: { name: "starling" }, spans }] }] };
    const refusal = refusalIn(await this.#options.send(utf8(JSON.stringify(body))), spans.length);
    this.figures.sent += spans.length - (refusal?.spans ?? 0);
    if (refusal) this.#drop(refusal.spans, refusal.reason);
    this.#isSending = false;
    if (this.#waiting.length > 0) this.#scheduleSend();
  }

  #drop(spans: number, reason: string): void {
    const { clock, log } = this.#options.env;
    this.figures.dropped += spans;
    if (clock.monotonicMs() - this.#warnedMs < WARN_EVERY_MS) return;
    this.#warnedMs = clock.monotonicMs();
    log.warn("tracing.spans-dropped", { reason, sinceStart: this.figures.dropped });
  }
}

/** How many of the sent spans the collector didn't take, and why; null if it took all. The body of an error response is
 *  left out, because it may quote the credentials. */
function refusalIn(response: CollectorResponse, sent: number): { spans: number; reason: string } | null {
  if ("failure" in response) return { spans: sent, reason: `cannot reach the collector: ${response.failure}` };
  const { status, text } = response;
  if (status < 200 || status > 299) return { spans: sent, reason: `the collector responded with ${status}` };
  const { rejectedSpans, errorMessage } = partialSuccessIn(text);
  // OTLP may write the count as a string.
  const rejected = typeof rejectedSpans === "object" ? 0 : Number(rejectedSpans);
  if (!Number.isInteger(rejected) || rejected < 1) return null;
  const why = (typeof errorMessage === "string" && errorMessage.slice(0, REASON_CHARS_MAX)) || "no reason given";
  return { spans: Math.min(sent, rejected), reason: `the collector rejected spans: ${why}` };
}

/** A collector that rejects only some spans responds with 200, and names them in the body. */
function partialSuccessIn(text: string): { readonly rejectedSpans?: unknown; readonly errorMessage?: unknown } {
  try {
    return JSON.parse(text)?.partialSuccess ?? {};
  } catch {
    return {};
  }
}

/** By OpenTelemetry's conventions, a span has failed if it has `error.type`, or if the server responded with 5xx. A 4xx is the caller's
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

/** Returns a string, because a double can't hold nanoseconds since 1970 exactly. */
function nanoseconds(ms: number): string {
  return `${Math.round(ms * 1_000)}000`;
}
