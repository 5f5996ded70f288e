import { base64 } from "../../client/headers.ts";
import { assemble, compare, type Line } from "./compare.ts";
import { isSame, type Json, parseJson } from "./json.ts";
import type { PlaceView, SiblingView } from "./response-types.ts";

// Turns a conflict into a table of choices, and the user's choices into a request or a command that resolves the conflict.

/** A record or field in conflict, with its concurrent values line by line, so that a user can choose which to keep. */
export interface Sides {
  readonly place: PlaceView;
  readonly lines: readonly Line[];
}

/** The dot of the value that was chosen for each place and line. The choice stays when another value arrives. */
export type Picks = ReadonlyMap<string, string>;

/** Returns the lines of a place in conflict. Types other than registers have one line, because they can only be kept or dropped whole. */
export function tableOf(place: PlaceView): Sides {
  const { siblings, base } = place;
  const shown = Math.max(
    0,
    siblings.findIndex(({ dots }) => dots.some(({ dot }) => dot === place.shown)),
  );
  const isJson = place.kind === "siblings" && siblings.every(({ contentType }) => isJsonType(contentType));
  const values = siblings.map(({ value }) => value);
  if (isJson) {
    const sides = values.map((value) => value ?? null);
    return { place, lines: compare(sides, shown, base ? { value: base.value ?? null } : undefined) };
  }
  return { place, lines: [{ path: [], values, changedBy: "several", proposed: shown }] };
}

/** Returns the fields in which the sides of a place differ, with each different value once. */
export function differences(place: PlaceView): {
  readonly path: readonly string[];
  readonly shown: Json | undefined;
  readonly others: readonly (Json | undefined)[];
}[] {
  const { lines } = tableOf(place);
  return lines
    .filter(({ changedBy }) => changedBy !== "none")
    .map(({ path, values, proposed }) => {
      const shown = values[proposed];
      const others = values.filter(
        (value, i) => !isSame(value, shown) && values.findIndex((other) => isSame(other, value)) === i,
      );
      return { path: [...place.path, ...path], shown, others };
    });
}

export function isJsonType(contentType: string | undefined): boolean {
  return contentType === undefined || /[/+]json\b/.test(contentType);
}

export function pickKey({ place }: Sides, { path }: Line): string {
  return JSON.stringify([place.path, path]);
}

/** Returns the index of the side that was chosen for a line, or else of the proposed one. */
export function sideOf(table: Sides, line: Line, picks: Picks): number {
  const picked = picks.get(pickKey(table, line));
  const at = table.place.siblings.findIndex(({ dots }) => dots.some(({ dot }) => dot === picked));
  return at < 0 ? line.proposed : at;
}

/** The value that an operator wants for a place: one of the sides, or a new value. */
export type ChosenValue =
  | { readonly kind: "side"; readonly sibling: SiblingView }
  | { readonly kind: "value"; readonly value: Json; readonly contentType: string | undefined };

/** Returns the wanted value from the choices. If it equals one of the sides, that side is returned, so that its type and bytes stay the same. */
export function wantedOf(table: Sides, picks: Picks): ChosenValue {
  const { lines, place } = table;
  const value = assemble(lines, (line) => line.values[sideOf(table, line, picks)]) ?? null;
  const [only] = lines;
  const chosenSide =
    lines.length === 1 && only?.path.length === 0 ? place.siblings[sideOf(table, only, picks)] : undefined;
  const sibling = chosenSide ?? place.siblings.find((side) => isSame(side.value, value));
  return sibling ? { kind: "side", sibling } : { kind: "value", value, contentType: place.siblings[0]?.contentType };
}

/** Returns a value as text for an editor. `typedValue` reads this text. */
export function editable(value: Json | undefined, contentType: string | undefined): string {
  return typeof value === "string" && !isJsonType(contentType) ? value : JSON.stringify(value, null, 2);
}

/** Converts typed text to the content type that the sides have. */
export function typedValue(text: string, contentType: string | undefined): ChosenValue {
  return { kind: "value", value: isJsonType(contentType) ? parseJson(text) : text, contentType };
}

export function valueOfChoice(wanted: ChosenValue): Json | undefined {
  return wanted.kind === "side" ? wanted.sibling.value : wanted.value;
}

/** The body of `POST /v1/conflicts/{id}/resolve`. */
export interface Resolution {
  readonly choose?: readonly string[];
  readonly values?: readonly { readonly path: readonly string[]; readonly value: unknown }[];
  readonly reason?: string;
}

export function resolution(wanted: readonly (readonly [Sides, ChosenValue])[], reason: string): Resolution {
  const choose: string[] = [];
  const values: { path: readonly string[]; value: unknown }[] = [];
  for (const [{ place }, choice] of wanted) {
    const dot = choice.kind === "side" ? choice.sibling.dots[0]?.dot : undefined;
    if (dot !== undefined) choose.push(dot);
    else values.push({ path: place.path, value: contentOf(choice) });
  }
  return { ...(choose.length > 0 && { choose }), ...(values.length > 0 && { values }), ...(reason && { reason }) };
}

/** Returns the value for the request. Text that isn't JSON is sent with its content type. */
function contentOf(choice: ChosenValue): unknown {
  const value = valueOfChoice(choice);
  if (choice.kind === "side" || isJsonType(choice.contentType) || typeof value !== "string") return value;
  return { $b64: base64(value), contentType: choice.contentType };
}

/** Quotes a text for a shell. */
export function quoted(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`;
}

/** Returns the command that resolves the conflict in the same way. If the command line can't express a new value, returns the command
 *  that shows the conflict. */
export function commandOf(id: string, { choose = [], values = [], reason }: Resolution): string {
  const [only] = values;
  const isWhole = values.length === 1 && choose.length === 0 && only?.path.length === 0;
  const isText = values.some(({ value }) => typeof value === "object" && value !== null && "$b64" in value);
  if (isText || (!isWhole && values.some(({ path }) => path.length === 0))) return `conflicts show ${id}`;
  const flags = [
    ...choose.map((dot) => `--choose ${quoted(dot)}`),
    ...values.map(({ path, value }) =>
      isWhole
        ? `--value ${quoted(JSON.stringify(value))}`
        : `--set ${quoted(`${path.join(".")}=${JSON.stringify(value)}`)}`,
    ),
    ...(reason === undefined ? [] : [`--reason ${quoted(reason)}`]),
  ];
  return `conflicts resolve ${id} ${flags.join(" ")}`;
}
