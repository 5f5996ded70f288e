import { type Entry, lastSeq } from "../../../crdt/index.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import { failedWith, type Span, type Spans } from "../../kernel/span.ts";
import type { LogRecord } from "../../storage/store.ts";

// Propagation of trace context through replication, so that a trace shows when a write reached each node.

/** For each traced entry: its index in the frame, and the span that pushes it. */
export type TracedEntries = readonly (readonly [index: number, context: string])[];

/** Most writes that are remembered for peers that get them later. */
const WRITES_MAX = 1_024;

/** Follows traced writes to other nodes. Exists only if this node sends traces. */
export class Traces {
  readonly #spans: Spans;
  readonly #writes = new LruMap<string, Span>(WRITES_MAX);

  constructor(spans: Spans) {
    this.#spans = spans;
  }

  /** To be called before the entry is committed: it is pushed at once then. */
  wrote(partition: number, entry: Entry, span: Span): void {
    this.#writes.set(keyOf(partition, entry.actor, lastSeq(entry)), span, 1);
  }

  /** Begins a span for each traced entry that is pushed. Null if none is traced. */
  pushing(peer: string, records: readonly LogRecord[]): { readonly traces: TracedEntries; end(): void } | null {
    if (this.#writes.size === 0) return null;
    const begun = records.flatMap(({ partition, actor, last }, index) => {
      const span = this.#writes.get(keyOf(partition, actor, last))?.child(`push to ${peer}`);
      return span ? [{ index, span }] : [];
    });
    if (begun.length === 0) return null;
    const end = (): void => {
      for (const { span } of begun) span.end({ entries: records.length });
    };
    return { traces: begun.map(({ index, span }) => [index, span.context] as const), end };
  }

  /** Notes how long it takes to apply entries of a peer. */
  async applying<T>(traces: TracedEntries, apply: () => Promise<T>): Promise<T> {
    const begun = traces.flatMap(([, context]) => this.#spans.continue(context, "apply") ?? []);
    let outcome = {};
    try {
      return await apply();
    } catch (error) {
      outcome = failedWith(error);
      throw error;
    } finally {
      for (const span of begun) span.end(outcome);
    }
  }
}

function keyOf(partition: number, actor: string, seq: number): string {
  return `${partition} ${actor} ${seq}`;
}
