import type { Cost } from "./cost.ts";
import { type HttpReport, rounded } from "./http-report.ts";

// The cost of a write as bars: a row for each system, and a panel for each measure.

interface Panel {
  readonly title: string;
  readonly hint: string;
  of(cost: Cost): number;
}

const PANELS: readonly Panel[] = [
  { title: "processor time, µs", hint: "less is better", of: ({ processorUs }) => processorUs },
  { title: "writes a second", hint: "more is better", of: ({ perSecond }) => perSecond },
  { title: "p99, ms", hint: "less is better", of: ({ p99Ms }) => p99Ms },
  { title: "kB to disk", hint: "less is better", of: ({ diskBytes }) => diskBytes / 1_000 },
];

const MARGIN = 20;
const PANELS_LEFT = 160;
const PANEL_WIDTH = 180;
/** The rest of a panel is for the bar's figure. */
const BAR_WIDTH_MAX = 110;
const ROWS_TOP = 100;
const ROW_HEIGHT = 30;

/** The chart has its own background. A page may be dark while the system that picks these colours is light. */
const STYLE = `
  text { font: 14px system-ui, sans-serif; fill: #1f2328 }
  .title { font-size: 17px; font-weight: 600 }
  .strong { font-weight: 600 }
  .faint { font-size: 12px; fill: #59636e }
  .paper { fill: #ffffff; stroke: #d1d9e0 }
  .ours { fill: #0969da }
  .peer { fill: #8c959f }
  @media (prefers-color-scheme: dark) {
    text { fill: #f0f6fc }
    .faint { fill: #9198a1 }
    .paper { fill: #0d1117; stroke: #3d444d }
    .ours { fill: #4493f8 }
    .peer { fill: #656c76 }
  }`;

export const CHART_TITLE = "A durable write of a new key at one node";

const escaped = (text: string): string => text.replaceAll("&", "&amp;").replaceAll("<", "&lt;");
const topOf = (row: number): number => ROWS_TOP + row * ROW_HEIGHT;

function label(x: number, y: number, text: string, kind = ""): string {
  return `<text x="${x}" y="${y}"${kind && ` class="${kind}"`}>${escaped(text)}</text>`;
}

function panel({ title, hint, of }: Panel, left: number, costs: readonly Cost[]): string[] {
  const most = Math.max(...costs.map(of));
  const bars = costs.flatMap((cost, row) => {
    const width = Math.max(1, Math.round((BAR_WIDTH_MAX * of(cost)) / most));
    return [
      `<rect x="${left}" y="${topOf(row)}" width="${width}" height="20" rx="2" class="${row === 0 ? "ours" : "peer"}"/>`,
      label(left + width + 6, topOf(row) + 15, rounded(of(cost)), row === 0 ? "strong" : ""),
    ];
  });
  return [label(left, ROWS_TOP - 30, title, "strong"), label(left, ROWS_TOP - 13, hint, "faint"), ...bars];
}

/** Returns an SVG. */
export function chartOf({ machine, warning, results: { writes } }: HttpReport): string {
  const [width, height] = [PANELS_LEFT + PANELS.length * PANEL_WIDTH, topOf(writes.length) + 34];
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}" role="img">`,
    `<title>${CHART_TITLE}</title>`,
    `<style>${STYLE}\n</style>`,
    `<rect x="0.5" y="0.5" width="${width - 1}" height="${height - 1}" rx="6" class="paper"/>`,
    label(MARGIN, 34, warning ? `${CHART_TITLE} (${warning})` : CHART_TITLE, "title"),
    ...writes.map(({ name }, row) => label(MARGIN, topOf(row) + 15, name, row === 0 ? "strong" : "")),
    ...PANELS.flatMap((one, i) => panel(one, PANELS_LEFT + i * PANEL_WIDTH, writes)),
    label(MARGIN, height - 16, machine, "faint"),
    "</svg>\n",
  ].join("\n");
}
