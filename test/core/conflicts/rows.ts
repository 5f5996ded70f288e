import type { Add, Cell, Content, Dot, Row } from "../../../crdt/index.ts";
import { dotKey, EMPTY_ROW } from "../../../crdt/index.ts";
import { withTraces } from "../../../src/core/conflicts/field-provenance.ts";
import { LWW, type Policy, policyOf } from "../../../src/core/conflicts/policy.ts";
import { POLICY_NAMES, type PolicyName } from "../../../src/core/conflicts/policy-names.ts";
import { project } from "../../../src/core/conflicts/projection.ts";
import { fromUtf8, utf8 } from "../../../src/kernel/bytes.ts";
import { makeActorId, parseNodeId } from "../../../src/kernel/ids.ts";

export interface Written {
  /** JSON, unless a content type says otherwise. */
  readonly text: string;
  readonly contentType?: string;
  readonly ms?: number;
  readonly node?: string;
  readonly suspect?: boolean;
  readonly path?: readonly string[];
}

const REGIONS = new Map([
  ["eu-1", "eu"],
  ["us-1", "us"],
  ["ap-1", "ap"],
]);

export const policy = (show: PolicyName, regions?: readonly string[]): Policy =>
  policyOf({ show, ...(regions && { regions }) }, 7, REGIONS);

export const EVERY: readonly Policy[] = [
  LWW,
  ...POLICY_NAMES.filter((name) => name !== "lww").map((name) =>
    policy(name, ...(name === "region-order" ? [["us", "eu"]] : [])),
  ),
];

/** Values that stand side by side: each written by someone who had seen nothing. */
export function rowOf(...values: readonly Written[]): Row {
  return sideBySide(...values.map((value, i) => write(EMPTY_ROW, { seq: i + 1, ms: i + 1, ...value })));
}

export function sideBySide(...rows: readonly Row[]): Row {
  return { cells: new Map(rows.flatMap(({ cells }) => [...cells])), stubs: new Map() };
}

/** A write that replaces all there is at its place, as a node does it under `json-merge`. */
export function write(row: Row, { seq, ms = seq, node = "eu-1", path = [], ...value }: Written & { seq: number }): Row {
  const dot: Dot = { actor: makeActorId(parseNodeId(node), 1, 1), seq };
  const { text, contentType = "application/json", suspect = false } = value;
  const content: Content = { kind: "register", contentType, bytes: utf8(text) };
  const gone = [...row.cells.values()].filter((cell) => cell.path.join() === path.join()).map((cell) => cell.dot);
  const [add] = withTraces(row, { adds: [{ path, content }], removes: gone }) as [Add];
  const stamp = { hlc: { ms, counter: 0 }, author: "a", suspect };
  const cells = new Map([...row.cells].filter(([key]) => !gone.map(dotKey).includes(key)));
  const cell: Cell = { dot, stamp, ...add };
  return { cells: cells.set(dotKey(dot), cell), stubs: new Map() };
}

/** What a row shows, as text. */
export function shownText(row: Row, by: Policy): string {
  const shown = project(row, by);
  if (shown?.type !== "register") throw new Error(`a ${shown?.type ?? "nothing"} shows`);
  return fromUtf8(shown.bytes);
}
