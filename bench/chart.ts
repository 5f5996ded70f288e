import { type HttpReport, type Row, summaryOf } from "./http-report.ts";
import { rounded } from "./machine.ts";

// The summary of the benchmark `http` as bars: a panel for each measure, with a bar for each system.

const MARGIN = 20;
const PANELS_LEFT = 120;
const PANELS_TOP = 70;
const PANEL_WIDTH = 190;
const PANELS_ACROSS = 4;
/** The rest of a panel is for the bar's figure. */
const BAR_WIDTH_MAX = 110;
const HEAD_HEIGHT = 30;
const BAR_HEIGHT = 26;
const GAP = 34;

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

const TITLE = "One node beside PostgreSQL and etcd, with the same records";

const escaped = (text: string): string => text.replaceAll("&", "&amp;").replaceAll("<", "&lt;");

function label(x: number, y: number, text: string, kind = ""): string {
  return `<text x="${x}" y="${y}"${kind && ` class="${kind}"`}>${escaped(text)}</text>`;
}

function panel({ title, unit, values }: Row, left: number, top: number): string[] {
  const most = Math.max(...values);
  const bars = values.flatMap((value, i) => {
    const [width, y] = [Math.round((BAR_WIDTH_MAX * value) / most) || 1, top + HEAD_HEIGHT + i * BAR_HEIGHT];
    return [
      `<rect x="${left}" y="${y}" width="${width}" height="20" rx="2" class="${i === 0 ? "ours" : "peer"}"/>`,
      label(left + width + 6, y + 15, rounded(value), i === 0 ? "strong" : ""),
    ];
  });
  return [label(left, top, title, "strong"), label(left, top + 17, unit, "faint"), ...bars];
}

/** Returns an SVG. */
export function chartOf({ machine, warning, results }: HttpReport): string {
  const { names, rows } = summaryOf(results);
  const topOf = (line: number): number => PANELS_TOP + line * (HEAD_HEIGHT + names.length * BAR_HEIGHT + GAP);
  const lines = Math.ceil(rows.length / PANELS_ACROSS);
  const [width, height] = [PANELS_LEFT + PANELS_ACROSS * PANEL_WIDTH, topOf(lines)];
  const namesOf = (line: number): string[] =>
    names.map((name, i) => label(MARGIN, topOf(line) + HEAD_HEIGHT + i * BAR_HEIGHT + 15, name, i ? "" : "strong"));
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}" role="img">`,
    `<title>${TITLE}</title>`,
    `<style>${STYLE}\n</style>`,
    `<rect x="0.5" y="0.5" width="${width - 1}" height="${height - 1}" rx="6" class="paper"/>`,
    label(MARGIN, 34, warning ? `${TITLE} (${warning})` : TITLE, "title"),
    ...Array.from({ length: lines }, (_, line) => namesOf(line)).flat(),
    ...rows.flatMap((row, i) =>
      panel(row, PANELS_LEFT + (i % PANELS_ACROSS) * PANEL_WIDTH, topOf(Math.floor(i / PANELS_ACROSS))),
    ),
    label(MARGIN, height - 16, `Shorter bars are better. ${machine}`, "faint"),
    "</svg>\n",
  ].join("\n");
}
