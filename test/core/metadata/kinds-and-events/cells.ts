// The table of kinds and events: what becomes of each kind of state in each event that writes it again. Its rows are `FIELDS` (fields.ts)
// and `KINDS` (../e2e/kinds-and-events/kinds.ts). docs/reference/what-is-kept.md is made from it.

export const EVENTS = {
  restart: "restart",
  copy: "copy to a new node",
  move: "move into a home",
  moveBack: "move there and back",
  restoreInto: "`restore --into`",
  restoreBucket: "`restore --bucket`",
  dropAndRestore: "drop, and restore",
  exportImport: "export, and import elsewhere",
  upgrade: "upgrade",
} as const;
export type EventName = keyof typeof EVENTS;
export const EVENT_NAMES = Object.keys(EVENTS) as EventName[];

export type Cell =
  | { readonly is: "kept" }
  | {
      /** `left out`: the state is no longer as it was. `refused`: it still is, because the command has changed nothing. */
      readonly is: "left out" | "refused";
      /** For the manual. */
      readonly why: string;
      /** What the command must print. */
      readonly says: RegExp;
    };
export type Cells = Readonly<Record<EventName, Cell>>;

export const KEPT = Object.fromEntries(EVENT_NAMES.map((event) => [event, { is: "kept" }])) as Cells;

export const leftOut = (why: string, says: RegExp): Cell => ({ is: "left out", why, says });
export const refused = (why: string, says: RegExp): Cell => ({ is: "refused", why, says });
