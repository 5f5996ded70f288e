import { Histogram, SECONDS } from "../../kernel/histogram.ts";
import type { Sample } from "./metric.ts";

interface Series {
  readonly statuses: Map<number, number>;
  readonly seconds: Histogram;
}

/** The maximum number of consistency levels that are counted separately. Clients choose the levels, so further ones count as "other". */
const LEVELS_MAX = 32;

const METHODS = new Set(["GET", "HEAD", "PUT", "POST", "PATCH", "DELETE", "OPTIONS"]);

/** Counts and latencies of served requests. They are kept as plain numbers until a scrape, because a library's counters took a seventh
 *  of the time of a read. */
export class RequestStats {
  readonly #routes = new Map<string, Map<string, Series>>();
  readonly #notMet = new Map<
    string,
    { readonly labels: { readonly request: string; readonly level: string }; n: number }
  >();
  /** Requests served on all ports. */
  answered = 0;
  /** The messages of pub/sub. */
  readonly messages = { published: 0, delivered: 0, dropped: 0 };

  /** @param route one of our patterns, never a path, so that there are few series */
  note(route: string, method: string, status: number, seconds: number): void {
    this.answered += 1;
    const series = this.#series(route, METHODS.has(method) ? method : "other");
    series.statuses.set(status, (series.statuses.get(status) ?? 0) + 1);
    series.seconds.note(seconds);
  }

  /** Notes a request that too few other nodes confirmed in time. */
  noteNotMet(request: "read" | "write", requestedLevel: string): void {
    const isKnown = this.#notMet.has(`${request} ${requestedLevel}`) || this.#notMet.size < LEVELS_MAX;
    const level = isKnown ? requestedLevel : "other";
    const known = this.#notMet.get(`${request} ${level}`);
    if (known) known.n += 1;
    else this.#notMet.set(`${request} ${level}`, { labels: { request, level }, n: 1 });
  }

  #series(route: string, method: string): Series {
    let methods = this.#routes.get(route);
    if (!methods) {
      methods = new Map();
      this.#routes.set(route, methods);
    }
    let series = methods.get(method);
    if (!series) {
      series = { statuses: new Map(), seconds: new Histogram() };
      methods.set(method, series);
    }
    return series;
  }

  counts(): Sample[] {
    return this.#all().flatMap(({ labels, series }) =>
      [...series.statuses].map(([status, value]) => ({ labels: { ...labels, status: String(status) }, value })),
    );
  }

  times(): Sample[] {
    return this.#all().map(({ labels, series }) => ({ labels, value: series.seconds }));
  }

  notMet(): Sample[] {
    return [...this.#notMet.values()].map(({ labels, n }) => ({ labels, value: n }));
  }

  /** Times of requests on single records, counted as in a Histogram. */
  recordTimes(): number[] {
    const sums = new Array<number>(SECONDS.length + 1).fill(0);
    for (const { labels, series } of this.#all())
      if (labels.route.endsWith("/{bucket}/{key}"))
        for (const [i, n] of series.seconds.counts.entries()) sums[i] = (sums[i] ?? 0) + n;
    return sums;
  }

  #all(): { readonly labels: { readonly route: string; readonly method: string }; readonly series: Series }[] {
    return [...this.#routes].flatMap(([route, methods]) =>
      [...methods].map(([method, series]) => ({ labels: { route, method }, series })),
    );
  }
}
