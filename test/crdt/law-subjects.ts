import { createHash } from "node:crypto";
import type { Cell, Op, Row, SlotOp } from "../../crdt/index.ts";
import {
  bounded,
  counter,
  document,
  encodeElement,
  flag,
  lifeOf,
  register,
  set,
  slotTypeOf,
} from "../../crdt/index.ts";
import type { LawSubject, LawTools } from "../../crdt/replicas.test-kit.ts";
import { assertNever } from "../../src/kernel/assert.ts";
import { toHex } from "../../src/kernel/bytes.ts";
import { planByDots } from "./dot-expiry-writer.ts";
import { NaiveTwin } from "./twin.ts";

/** Cases for each law. The long run: LAW_RUNS=10000 npx vitest run test/crdt */
export const RUNS = Number(process.env.LAW_RUNS ?? 300);

type Draw = (n: number) => number;

export const sha256 = (bytes: Uint8Array): Uint8Array => createHash("sha256").update(bytes).digest();

/** What a row shows, in the words of the twin. */
export function showRow(row: Row): string {
  const life = lifeOf(row);
  if (!life) return showValues(row);
  const phases = life.phases.map((phase) => `${showValues(phase.row)} until ${phase.untilMs}`);
  return `${phases.join(", then ")}; the last end is ${life.endMs}, and none covers ${showValues(life.lasting)}`;
}

function showValues(row: Row): string {
  const slots = new Map<string, Cell[]>();
  for (const cell of row.cells.values()) {
    const name = `${JSON.stringify(cell.path)} ${slotTypeOf(cell.content)}`;
    const cells = slots.get(name);
    if (cells) cells.push(cell);
    else slots.set(name, [cell]);
  }
  return [...slots]
    .map(([name, cells]) => `${name} ${showSlot(cells)}`)
    .sort()
    .join("\n");
}

function showSlot(cells: readonly Cell[]): string {
  const type = slotTypeOf((cells[0] as Cell).content);
  switch (type) {
    case "register":
      return register
        .show(cells)
        .map((sibling) => `${sibling.contentType}:${toHex(sibling.bytes)}`)
        .join(" ");
    case "counter":
      return String(counter.show(cells));
    case "bounded":
      return String(bounded.show(cells).value);
    case "flag":
      return String(flag.show(cells));
    case "set":
      return set.show(cells).map(toHex).join(" ");
    case "document":
      return document.show(cells).length === 0
        ? ""
        : [...new Set(cells.map(({ stamp }) => `edit ${stamp.hlc.ms}`))].sort().join(" ");
    default:
      return assertNever(type);
  }
}

export const lawTools: LawTools = { sha256, makeTwin: () => new NaiveTwin(), show: showRow };

const ELEMENTS = ["x", "y", 1, true].map(encodeElement);
const drawElements = (draw: Draw): Uint8Array[] =>
  Array.from({ length: 1 + draw(3) }, () => ELEMENTS[draw(ELEMENTS.length)] as Uint8Array);

const OPS = {
  register: (draw: Draw): SlotOp => ({
    op: "assign",
    contentType: draw(4) === 0 ? "application/json" : "text/plain",
    bytes: Uint8Array.from({ length: draw(3) }, () => draw(3)),
  }),
  counter: (draw: Draw): SlotOp =>
    draw(4) === 0 ? { op: "reset" } : { op: "increment", by: BigInt(draw(9) - 3) * (draw(9) === 0 ? 2n ** 70n : 1n) },
  bounded: (draw: Draw): SlotOp => ({ op: "increment", by: BigInt(draw(12) - 6) }),
  flag: (draw: Draw): SlotOp => ({ op: draw(2) === 0 ? "disable" : "enable" }),
  set: (draw: Draw): SlotOp =>
    draw(8) === 0 ? { op: "clear" } : { op: draw(3) === 0 ? "remove" : "add", elements: drawElements(draw) },
  document: (draw: Draw): SlotOp => ({
    op: "edit",
    engine: "yjs",
    update: Uint8Array.from({ length: draw(3) }, () => draw(3)),
  }),
} as const;

const UPDATES = {
  register: OPS.register,
  counter: (draw: Draw): SlotOp => ({ op: "increment", by: BigInt(1 + draw(9)) }),
  bounded: (draw: Draw): SlotOp => ({ op: "increment", by: BigInt(1 + draw(3)) }),
  flag: (): SlotOp => ({ op: "enable" }),
  set: (draw: Draw): SlotOp => ({ op: "add", elements: drawElements(draw) }),
  document: OPS.document,
} as const;

type SlotName = keyof typeof OPS;

function subjectOf(name: SlotName): LawSubject {
  const one = (draw: Draw): Op => (draw(8) === 0 ? { path: [], removeAll: true } : { path: [], slot: OPS[name](draw) });
  return {
    name,
    request: (draw) => Array.from({ length: name !== "document" && draw(4) === 0 ? 3 : 1 }, () => one(draw)),
    update: (draw) => [{ path: [], slot: UPDATES[name](draw) }],
    isOwn: ({ content }) => slotTypeOf(content) === name,
  };
}

const bound = (draw: Draw): Op => {
  const value = BigInt(draw(20));
  return { path: [], slot: { op: "bound", value, min: 0n, max: draw(3) > 0 ? null : 20n } };
};

/** Bounds are set where there is no counter yet: the first increment there would begin one without bounds. Now and then that happens,
 *  and somebody sets bounds where there are some. */
const withBounds: LawSubject = {
  ...subjectOf("bounded"),
  request: (draw, row) => {
    let isThere = isBounded(row);
    return Array.from({ length: draw(4) === 0 ? 3 : 1 }, (): Op => {
      const isRemoval = draw(8) === 0;
      const begins = isThere === (draw(12) === 0);
      isThere = !isRemoval;
      if (isRemoval) return { path: [], removeAll: true };
      return begins ? bound(draw) : { path: [], slot: OPS.bounded(draw) };
    });
  },
  update: (draw, row) => [isBounded(row) ? { path: [], slot: UPDATES.bounded(draw) } : bound(draw)],
};

const isBounded = ({ cells }: Row): boolean => [...cells.values()].some(({ content }) => content.kind === "share");

/** Fields with the type that they mostly have; `draw` sometimes gives another one, so that types clash. */
const FIELDS: readonly (readonly [readonly string[], SlotName])[] = [
  [["a"], "register"],
  [["n"], "counter"],
  [["__proto__"], "set"],
  [["m", "f"], "flag"],
  [["m", "n"], "counter"],
  [["m", "", "s"], "set"],
  [["m", "r"], "register"],
  [["m"], "register"],
  [[], "set"],
];
const SLOT_NAMES: readonly SlotName[] = ["register", "counter", "flag", "set"];

function drawField(draw: Draw): readonly [readonly string[], SlotName] {
  const [path, type] = FIELDS[draw(draw(4) === 0 ? FIELDS.length : FIELDS.length - 2)] ?? [[], "set"];
  return [path, draw(10) === 0 ? (SLOT_NAMES[draw(4)] ?? type) : type];
}

const map: LawSubject = {
  name: "map",
  request: (draw) =>
    Array.from({ length: 1 + draw(3) }, (): Op => {
      const [path, type] = drawField(draw);
      if (draw(6) === 0) return { path: path.slice(0, draw(path.length + 1)), removeAll: true };
      return { path, slot: OPS[type](draw) };
    }),
  update: (draw) => {
    const [path, type] = drawField(draw);
    return [{ path, slot: UPDATES[type](draw) }];
  },
  isOwn: ({ path }) => path.length > 0,
};

/** Records of any type with writes that set, keep and remove a TTL. There are few different times, so that they meet.
 *  The twin knows only TTLs by dots. test/sim/serial-order checks the meaning of the current form. */
const mortal: LawSubject = {
  name: "records with TTLs",
  request: (draw, row) => subjectFor(row, draw).request(draw, row),
  update: (draw, row) => subjectFor(row, draw).update(draw, row),
  isOwn: ({ content }, { expiries }) => content.kind === "expiry" || expiries !== undefined,
  hasNoTwin: true,
  wish: (draw) => {
    const nowMs = draw(8);
    const first = draw(4) === 0 ? { firstEndMs: nowMs + 1 + draw(4) } : {};
    return { nowMs, ...first, ...(draw(2) === 0 && { endMs: draw(4) === 0 ? null : nowMs + 1 + draw(8) }) };
  },
};

/** The same records as feature levels below 6 have stored them. */
const mortalByDots: LawSubject = { ...mortal, name: "records with TTLs by dots", plan: planByDots, hasNoTwin: false };

/** Mostly of the type that is there: the others would refuse to write. */
function subjectFor(row: Row, draw: Draw): LawSubject {
  const [there] = [...row.cells.values()].filter(({ content }) => content.kind !== "expiry");
  if (!there || draw(8) === 0) return draw(3) === 0 ? map : subjects[SLOT_NAMES[draw(4)] ?? "set"];
  return there.path.length > 0 ? map : subjects[slotTypeOf(there.content)];
}

export const subjects: Readonly<Record<SlotName | "map" | "mortal" | "mortalByDots", LawSubject>> = {
  register: subjectOf("register"),
  counter: subjectOf("counter"),
  bounded: withBounds,
  flag: subjectOf("flag"),
  set: subjectOf("set"),
  document: subjectOf("document"),
  map,
  mortal,
  mortalByDots,
};
