// The interface of tracing spans, so that lower layers can be traced without importing the tracer.

/** A part of a traced request: at one node, from its beginning to its end. */
export interface Span {
  /** Names this span to other programs and nodes, as the header `traceparent` does (W3C Trace Context). */
  readonly context: string;
  child(name: string): Span;
  end(attributes?: Readonly<Record<string, string | number>>): void;
}

/** The attributes of a span whose work has thrown. An error's message may contain a key, so only its class is reported. */
export function failedWith(error: unknown): Readonly<Record<string, string>> {
  return { "error.type": error instanceof Error ? error.name : "_OTHER" };
}

/** Begins the spans of this node. */
export interface Spans {
  /** How many spans the collector accepted, and how many were dropped. */
  readonly figures: { readonly sent: number; readonly dropped: number };
  /** Begins the span of a request. Null: this request isn't traced.
   *  @param context the caller's `traceparent`
   *  @param mayDecide whether the caller may say if the request is traced */
  take(context: string | null, mayDecide: boolean, name: string): Span | null;
  /** Begins a trace of rare work that the node does by itself. Such work is always traced. */
  begin(name: string): Span;
  /** Continues a trace that began at another node. Null if the context is malformed. */
  continue(context: string, name: string): Span | null;
}
