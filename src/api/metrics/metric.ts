import type { Histogram } from "../../kernel/histogram.ts";

export type Labels = Readonly<Record<string, string>>;

/** Null: the value isn't known, and has no line. */
export type Value = number | Histogram | null;

export interface Sample {
  readonly labels: Labels;
  readonly value: Value;
}

/** One metric of `/metrics`. `Inputs` is the data that a scrape has collected. */
export interface Metric<Inputs> {
  readonly type: "gauge" | "counter" | "histogram";
  readonly help: string;
  readonly read: (inputs: Inputs) => Value | readonly Sample[];
  /** True if a `…_total` metric is also exposed as a gauge without `_total`: its original name, which programs may still read. */
  readonly isGaugeToo?: true;
}

/** Adds a metric in seconds for each one in milliseconds, as Prometheus' conventions require. The conventions reserve the label `quantile`
 *  for summaries, so the added metrics call it `stat`. The names in milliseconds stay, because programs read them. */
export function withSeconds<Inputs>(metrics: Readonly<Record<string, Metric<Inputs>>>): Record<string, Metric<Inputs>> {
  const all = { ...metrics };
  for (const [name, { type, help, read }] of Object.entries(metrics)) {
    const inSeconds = name.replace(/_ms(?=(?:_total)?$)/, "_seconds");
    all[inSeconds] ??= { type, help, read: (inputs) => samplesIn(read(inputs)).map(sampleInSeconds) };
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
export function textOf<Inputs>(metrics: Readonly<Record<string, Metric<Inputs>>>, inputs: Inputs): string {
  const lines = Object.entries(metrics).flatMap(([name, { type, help, read, isGaugeToo }]) => {
    const samples = samplesIn(read(inputs)).filter(({ value }) => value !== null);
    if (samples.length === 0) return [];
    const originalName = name.replace(/_total$/, "");
    return [
      ...familyLines(name, type, help, samples),
      ...(isGaugeToo ? familyLines(originalName, "gauge", `${help} Use ${name}.`, samples) : []),
    ];
  });
  return `${lines.join("\n")}\n`;
}

export const CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8";

function samplesIn(reading: Value | readonly Sample[]): readonly Sample[] {
  return isList(reading) ? reading : [{ labels: {}, value: reading }];
}

function isList(reading: Value | readonly Sample[]): reading is readonly Sample[] {
  return Array.isArray(reading);
}

function familyLines(name: string, type: string, help: string, samples: readonly Sample[]): string[] {
  const header = [`# HELP ${name} ${escaped(help)}`, `# TYPE ${name} ${type}`];
  return [
    ...header,
    ...samples.flatMap(({ labels, value }) => {
      if (value === null) return [];
      if (typeof value === "number") return [`${name}${labelText(labels)} ${numberText(value)}`];
      return histogramLines(name, labels, value);
    }),
  ];
}

function histogramLines(name: string, labels: Labels, { bounds, counts, sum }: Histogram): string[] {
  let cumulative = 0;
  const buckets = counts.map((n, i) => {
    cumulative += n;
    return `${name}_bucket${labelText({ ...labels, le: String(bounds[i] ?? "+Inf") })} ${cumulative}`;
  });
  return [...buckets, `${name}_sum${labelText(labels)} ${sum}`, `${name}_count${labelText(labels)} ${cumulative}`];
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
