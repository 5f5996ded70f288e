import { InputError } from "../../../core/kernel/assert.ts";
import type { Column } from "../../../core/metadata/tables.ts";

/** The type of a value. Where null is allowed, it means that only the rows tell the type. */
export type Kind = Column["type"];

/** The types that a cast can name, as Postgres' catalogue calls them. */
export type TypeName =
  | ("int2" | "int4" | "int8" | "oid" | "numeric" | "float4" | "float8")
  | ("text" | "varchar" | "bpchar" | "char" | "name" | "uuid" | "bool" | "json" | "jsonb");

/** The type that a value has in Postgres. Several of them are one kind in SQLite. */
export interface Type {
  /** Null while the value's place decides. */
  readonly name: TypeName | null;
  /** The digits after the point of a `numeric`; the length of a `bpchar`. */
  readonly size?: number | undefined;
  /** True if no cast led to it, as for the number 1. It counts beside a cast, and clients are told the kind's usual type. */
  readonly isImplied?: boolean;
}

export interface Typed {
  readonly kind: Kind | null;
  readonly type?: Type | undefined;
}

export interface Named extends Typed {
  readonly name: string;
}

/** The common type of several values, as in a CASE. Null if no type fits all. */
export function together(kinds: readonly Kind[]): Kind | null {
  const [first = null] = kinds;
  if (kinds.every((kind) => kind === first)) return first;
  if (kinds.every((kind) => kind === "text" || kind === "json")) return "text";
  if (kinds.some((kind) => kind === "text" || kind === "json")) return null;
  return kinds.includes("real") ? "real" : "integer";
}

/** How strongly a place needs a type. A cast only proposes one. Beside a column's name, SQLite itself turns a text into a number. */
export type ConstraintStrength = "cast" | "column" | "value";

export interface Param {
  readonly kind: Kind;
  /** True for `= ANY($1)`: the parameter is then a list of such values. */
  readonly isList: boolean;
  /** The type of its first cast, unless another place needs another kind. */
  readonly cast?: TypeName | undefined;
}

/** Collects the types that the places of a statement's parameters need. */
export class ParamConstraints {
  readonly #asked = new Map<number, { readonly kind: Kind; readonly by: ConstraintStrength }[]>();
  readonly #casts = new Map<number, { readonly kind: Kind; readonly name: TypeName }>();
  readonly #lists = new Set<number>();
  readonly #sent: readonly (Kind | null)[];
  #count = 0;

  /** @param sent the numbers and booleans that the client says it sends */
  constructor(sent: readonly (Kind | null)[]) {
    this.#sent = sent;
  }

  sent(param: number): Kind | null {
    return this.#sent[param - 1] ?? null;
  }

  see(param: number): void {
    this.#count = Math.max(this.#count, param);
  }

  ask(param: number, kind: Kind, by: ConstraintStrength): void {
    const asked = this.#asked.get(param) ?? [];
    if (!asked.some((one) => one.kind === kind && one.by === by)) this.#asked.set(param, [...asked, { kind, by }]);
  }

  /** Proposes a type. It counts only if no other place needs another one. */
  cast(param: number, kind: Kind, name: TypeName): void {
    this.ask(param, kind, "cast");
    if (!this.#casts.has(param)) this.#casts.set(param, { kind, name });
  }

  list(param: number): void {
    this.#lists.add(param);
  }

  /** The parameters in their order. Throws InputError `bad-params` if no type fits all places of a parameter. */
  get params(): Param[] {
    return Array.from({ length: this.#count }, (_, i) => {
      const [kind, cast] = [this.#kindOf(i + 1), this.#casts.get(i + 1)];
      return { kind, isList: this.#lists.has(i + 1), cast: cast?.kind === kind ? cast.name : undefined };
    });
  }

  #kindOf(param: number): Kind {
    const asked = this.#asked.get(param) ?? [];
    const places = asked.filter(({ by }) => by !== "cast");
    if (places.length === 0) return this.sent(param) ?? asked[0]?.kind ?? "text";
    const kind = together(places.map((place) => place.kind));
    if (kind !== null) return kind;
    if (places.every((place) => place.by === "column" || place.kind === "text")) return "text";
    throw new InputError(
      "bad-params",
      `$${param} stands beside a text and beside a number: write it twice, as two parameters, or with a cast`,
    );
  }
}
