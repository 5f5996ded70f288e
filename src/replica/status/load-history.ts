import type { Clock } from "../../runtime/env/env.ts";
import type { HealthReport, Load, LoadFigure, LoadHistoryView } from "../types/status.ts";

// A short in-memory time series of each node's load, so that charts need no monitoring system.

const STEP_MS = 20_000;
const STEPS = 180;
/** The most members of a cluster. Above it, the node that has been silent the longest is dropped. */
const NODES_MAX = 256;

type Point = Readonly<Record<LoadFigure, number | null>>;

/** Of several reports in one step, the worst value is kept. */
const WORSE: Readonly<Record<LoadFigure, (a: number, b: number) => number>> = {
  requestsPerSecond: Math.max,
  writesPerSecond: Math.max,
  answeredMs: Math.max,
  behindEntries: Math.max,
  conflicts: Math.max,
  diskFreeBytes: Math.min,
};
const FIGURES = Object.keys(WORSE) as LoadFigure[];

/** What nodes reported about their load during the last hour, in steps of STEP_MS. It is lost when this node stops. */
export class LoadHistory {
  readonly #clock: Clock;
  /** By node and number of the step. */
  readonly #points = new Map<string, Map<number, Point>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  note(node: string, { load, behindEntries }: Pick<HealthReport, "load" | "behindEntries">): void {
    const step = this.#step();
    const points = this.#points.get(node) ?? new Map<number, Point>();
    const point = { ...EMPTY_LOAD, ...load, behindEntries };
    points.set(step, worse(points.get(step) ?? point, point));
    for (const old of points.keys()) if (old <= step - STEPS) points.delete(old);
    this.#points.delete(node);
    this.#points.set(node, points);
    const [silent] = this.#points.keys();
    if (silent !== undefined && this.#points.size > NODES_MAX) this.#points.delete(silent);
  }

  view(): LoadHistoryView {
    const step = this.#step();
    const untilMs = this.#clock.wallMs() + (step + 1) * STEP_MS - this.#clock.monotonicMs();
    const steps = Array.from({ length: STEPS }, (_, i) => step - STEPS + 1 + i);
    const nodes = [...this.#points].filter(([, points]) => steps.some((index) => points.has(index)));
    const valuesOf = (points: ReadonlyMap<number, Point>): Record<LoadFigure, (number | null)[]> => {
      const of = (figure: LoadFigure): (number | null)[] => steps.map((index) => points.get(index)?.[figure] ?? null);
      return Object.fromEntries(FIGURES.map((figure) => [figure, of(figure)])) as Record<LoadFigure, (number | null)[]>;
    };
    return { untilMs, stepMs: STEP_MS, nodes: new Map(nodes.map(([node, points]) => [node, valuesOf(points)])) };
  }

  /** Steps are counted by a clock that never goes back. */
  #step(): number {
    return Math.floor(this.#clock.monotonicMs() / STEP_MS);
  }
}

const EMPTY_LOAD: Load = {
  requestsPerSecond: null,
  writesPerSecond: null,
  answeredMs: null,
  conflicts: null,
  diskFreeBytes: null,
};

function worse(a: Point, b: Point): Point {
  const of = (figure: LoadFigure): number | null => {
    const x = a[figure];
    const y = b[figure];
    return x === null || y === null ? (x ?? y) : WORSE[figure](x, y);
  };
  return Object.fromEntries(FIGURES.map((figure) => [figure, of(figure)])) as unknown as Point;
}
