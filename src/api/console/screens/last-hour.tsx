import { usePolled } from "../node.ts";
import { amountText, sizeText, Table } from "../parts.tsx";
import type { LastHour } from "../response-types.ts";

/** The polling interval. Nodes report every 5 s, and the node that serves the console aggregates the reports in steps of 20 s. */
const POLL_MS = 10_000;
/** A node that has just started has little data. The curves begin at the earliest sample, but span at least five minutes. */
const SHOWN_MS_MIN = 300_000;
const WIDTH = 120;
const HEIGHT = 28;

type Values = readonly (number | null)[];
type Figure = Exclude<keyof LastHour["nodes"][number], "id">;

interface Column {
  readonly figure: Figure;
  readonly name: string;
  readonly text: (value: number) => string;
  /** True if all nodes share one scale, so that their curves can be compared. */
  readonly isShared: boolean;
}

const COLUMNS: readonly Column[] = [
  { figure: "writesPerSecond", name: "writes a second", text: amountText, isShared: true },
  { figure: "answeredMs", name: "99 % answered within", text: (ms) => `${amountText(ms)} ms`, isShared: true },
  { figure: "behindEntries", name: "changes to come", text: amountText, isShared: true },
  { figure: "conflicts", name: "conflicts", text: amountText, isShared: true },
  { figure: "diskFreeBytes", name: "free on disk", text: sizeText, isShared: false },
];

/** Shows the load of each node over the last hour, as small curves. */
export function LastHourOf({ nodes }: { nodes: readonly string[] }) {
  const { data } = usePolled("/cluster/last-hour", POLL_MS);
  if (!data) return null;
  const known = new Map(data.nodes.map((node) => [node.id, node]));
  const steps = shownSteps(data);
  const valuesOf = (id: string, figure: Figure): Values => (known.get(id)?.[figure] ?? []).slice(-steps);
  const minutes = Math.round((steps * data.stepSeconds) / 60);
  return (
    <>
      <h2>{minutes === 60 ? "The last hour" : `The last ${minutes} minutes`}</h2>
      <Table heads={["node", ...COLUMNS.map(({ name }) => name)]} label="The last hour" isStacked>
        {nodes.map((id) => (
          <tr key={id}>
            <th scope="row">{id}</th>
            {COLUMNS.map((column) => {
              const { figure, name, isShared } = column;
              const scale = (isShared ? nodes : [id]).flatMap((nodeId) => valuesOf(nodeId, figure));
              return (
                <td key={figure} data-name={name}>
                  <Curve of={id} column={column} values={valuesOf(id, figure)} top={highest(scale)} />
                </td>
              );
            })}
          </tr>
        ))}
      </Table>
      <p class="quiet">A gap means that the node was unreachable, or had nothing to measure.</p>
    </>
  );
}

function Curve({ of, column, values, top }: { of: string; column: Column; values: Values; top: number }) {
  const { name, text } = column;
  // The last step may have just begun.
  const now = values.at(-1) ?? values.at(-2) ?? null;
  const currentText = now === null ? "not known now" : `${text(now)} now`;
  const peakText = values.some((value) => value !== null) ? `, at most ${text(highest(values))}` : "";
  return (
    <div class="curve">
      <svg viewBox={`0 0 ${WIDTH} ${HEIGHT}`} role="img" aria-label={`${name}, ${of}: ${currentText}${peakText}`}>
        <title>{`${currentText}${peakText}`}</title>
        <line x1="0" y1={HEIGHT - 1} x2={WIDTH} y2={HEIGHT - 1} />
        <path d={pathOf(values, top)} />
      </svg>
      <span class={now === null ? "quiet" : undefined}>{now === null ? "–" : text(now)}</span>
    </div>
  );
}

/** Returns an SVG path through the known values. An isolated value becomes a dot. */
function pathOf(values: Values, top: number): string {
  const x = (i: number): string => (2 + (i / Math.max(1, values.length - 1)) * (WIDTH - 4)).toFixed(1);
  const y = (value: number): string => (HEIGHT - 2 - (top === 0 ? 0 : value / top) * (HEIGHT - 5)).toFixed(1);
  return values
    .map((value, i) => {
      if (value === null) return "";
      const isFirst = (values[i - 1] ?? null) === null;
      return isFirst ? `M${x(i)} ${y(value)}h0` : `L${x(i)} ${y(value)}`;
    })
    .join("");
}

/** How many steps are shown: all since the first one in which any node reported. */
function shownSteps({ nodes, stepSeconds }: LastHour): number {
  const steps = nodes[0]?.diskFreeBytes.length ?? 0;
  const known = Array.from({ length: steps }, (_, i) =>
    nodes.some((node) => COLUMNS.some(({ figure }) => (node[figure][i] ?? null) !== null)),
  );
  const first = known.indexOf(true);
  return Math.min(steps, Math.max(steps - Math.max(0, first), SHOWN_MS_MIN / 1_000 / stepSeconds));
}

function highest(values: Values): number {
  return Math.max(0, ...values.map((value) => value ?? 0));
}
