import type { Histogram } from "../../core/kernel/histogram.ts";

export type Labels = Readonly<Record<string, string>>;

/** Null: the value isn't known, and has no line. */
export type Value = number | Histogram | null;

export interface Sample {
  readonly labels: Labels;
  readonly value: Value;
}

/** One metric of `/metrics`. `Seen` is what a scrape has found out. */
export interface Metric<Seen> {
  readonly type: "gauge" | "counter" | "histogram";
  readonly help: string;
  readonly read: (seen: Seen) => Value | readonly Sample[];
  /** True for `…_total` if a gauge without `_total` has the same value. Programs may read that name, which was the first one. */
  readonly isGaugeToo?: true;
}

/** Adds a metric in seconds for each one in milliseconds, as Prometheus' conventions ask. These keep the label `quantile` for summaries,
 *  so it is called `stat` there. The names in milliseconds stay, because programs read them. */
export function withSeconds<Seen>(metrics: Readonly<Record<string, Metric<Seen>>>): Record<string, Metric<Seen>> {
  const all = { ...metrics };
  for (const [name, { type, help, read }] of Object.entries(metrics)) {
    const inSeconds = name.replace(/_ms(?=(?:_total)?$)/, "_seconds");
    all[inSeconds] ??= { type, help, read: (seen) => samplesIn(read(seen)).map(sampleInSeconds) };
  }
  return all;
}

function sampleInSeconds({ labels: { quantile, ...labels }, value }: Sample): Sample {
  return {
    labels: quantile === undefined ? labels : { ...labels, stat: quantile },
    value: typeof value === "number" ? value / 1_000 : null,
  };
}

/** Returns the metrics in Prometheus' text format 0.0.4, with a line break after each line. */
export function textOf<Seen>(metrics: Readonly<Record<string, Metric<Seen>>>, seen: Seen): string {
  const lines = Object.entries(metrics).flatMap(([name, { type, help, read, isGaugeToo }]) => {
    const samples = samplesIn(read(seen)).filter(({ value }) => value !== null);
    if (samples.length === 0) return [];
    const first = name.replace(/_total$/, "");
    return [
      ...familyLines(name, type, help, samples),
      ...(isGaugeToo ? familyLines(first, "gauge", `${help} Use ${name}.`, samples) : []),
    ];
  });
  return `${lines.join("\n")}\n`;
}

export const CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8";

function samplesIn(found: Value | readonly Sample[]): readonly Sample[] {
  return isList(found) ? found : [{ labels: {}, value: found }];
}

function isList(found: Value | readonly Sample[]): found is readonly Sample[] {
  return Array.isArray(found);
}

function familyLines(name: string, type: string, help: string, samples: readonly Sample[]): string[] {
  const about = [`# HELP ${name} ${escaped(help)}`, `# TYPE ${name} ${type}`];
  return [
    ...about,
    ...samples.flatMap(({ labels, value }) => {
      if (value === null) return [];
      if (typeof value === "number") return [`${name}${labelText(labels)} ${numberText(value)}`];
      return histogramLines(name, labels, value);
    }),
  ];
}

function histogramLines(name: string, labels: Labels, { bounds, counts, sum }: Histogram): string[] {
  let below = 0;
  const buckets = counts.map((n, i) => {
    below += n;
    return `${name}_bucket${labelText({ ...labels, le: String(bounds[i] ?? "+Inf") })} ${below}`;
  });
  return [...buckets, `${name}_sum${labelText(labels)} ${sum}`, `${name}_count${labelText(labels)} ${below}`];
}

function labelText(labels: Labels): string {
  const pairs = Object.entries(labels).map(([name, value]) => `${name}="${escaped(value).replaceAll('"', '\\"')}"`);
  return pairs.length > 0 ? `{${pairs.join(",")}}` : "";
}

function escaped(text: string): string {
  return text.replaceAll("\\", "\\\\").replaceAll("\n", "\\n");
}

function numberText(value: number): string {
  return Number.isFinite(value) ? String(value) : String(value).replace("Infinity", "Inf");
}
