import type { Column } from "../../../core/metadata/tables.ts";
import { InputError } from "../../../kernel/assert.ts";

// The types that the translator infers for values, and the inference of parameter types from their uses.

/** The type of a value. Where null is allowed, it means that the type is known only at run time. */
export type Kind = Column["type"];

/** The types that a cast can name, as Postgres' catalogue calls them. */
export type TypeName =
  | ("int2" | "int4" | "int8" | "oid" | "numeric" | "float4" | "float8")
  | ("text" | "varchar" | "bpchar" | "char" | "name" | "uuid" | "bool" | "json" | "jsonb");

/** The type that a value has in Postgres. Several of them are one kind in SQLite. */
export interface Type {
  /** Null while the value's context still has to decide. */
  readonly name: TypeName | null;
  /** The digits after the point of a `numeric`; the length of a `bpchar`. */
  readonly size?: number | undefined;
  /** True if no cast led to the type, as for the number 1. It matters when combined with a cast; clients get the kind's usual type. */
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
export function commonKind(kinds: readonly Kind[]): Kind | null {
  const [first = null] = kinds;
  if (kinds.every((kind) => kind === first)) return first;
  if (kinds.every((kind) => kind === "text" || kind === "json")) return "text";
  if (kinds.some((kind) => kind === "text" || kind === "json")) return null;
  return kinds.includes("real") ? "real" : "integer";
}

/** How strongly a use of a parameter needs a type. A cast only proposes one. Next to a column, SQLite itself converts text to numbers. */
export type ConstraintStrength = "cast" | "column" | "value";

export interface Param {
  readonly kind: Kind;
  /** True for `= ANY($1)`: the parameter is then a list of such values. */
  readonly isList: boolean;
  /** The type of its first cast, unless another use needs another kind. */
  readonly cast?: TypeName | undefined;
}

/** Collects the types that the uses of a statement's parameters need. */
export class ParamConstraints {
  readonly #constraints = new Map<number, { readonly kind: Kind; readonly by: ConstraintStrength }[]>();
  readonly #casts = new Map<number, { readonly kind: Kind; readonly name: TypeName }>();
  readonly #lists = new Set<number>();
  readonly #sent: readonly (Kind | null)[];
  #count = 0;

  /** @param sent the parameter kinds that the client declared, if they are numbers or booleans */
  constructor(sent: readonly (Kind | null)[]) {
    this.#sent = sent;
  }

  sent(param: number): Kind | null {
    return this.#sent[param - 1] ?? null;
  }

  see(param: number): void {
    this.#count = Math.max(this.#count, param);
  }

  requireKind(param: number, kind: Kind, by: ConstraintStrength): void {
    const constraints = this.#constraints.get(param) ?? [];
    if (!constraints.some((constraint) => constraint.kind === kind && constraint.by === by))
      this.#constraints.set(param, [...constraints, { kind, by }]);
  }

  /** Proposes a type. It applies only if no other use needs a different one. */
  cast(param: number, kind: Kind, name: TypeName): void {
    this.requireKind(param, kind, "cast");
    if (!this.#casts.has(param)) this.#casts.set(param, { kind, name });
  }

  list(param: number): void {
    this.#lists.add(param);
  }

  /** The parameters in their order. Throws InputError `bad-params` if no type fits all uses of a parameter. */
  get params(): Param[] {
    return Array.from({ length: this.#count }, (_, i) => {
      const [kind, cast] = [this.#kindOf(i + 1), this.#casts.get(i + 1)];
      return { kind, isList: this.#lists.has(i + 1), cast: cast?.kind === kind ? cast.name : undefined };
    });
  }

  #kindOf(param: number): Kind {
    const constraints = this.#constraints.get(param) ?? [];
    const uses = constraints.filter(({ by }) => by !== "cast");
    if (uses.length === 0) return this.sent(param) ?? constraints[0]?.kind ?? "text";
    const kind = commonKind(uses.map((use) => use.kind));
    if (kind !== null) return kind;
    if (uses.every((use) => use.by === "column" || use.kind === "text")) return "text";
    throw new InputError(
      "bad-params",
      `$${param} is used both as a text and as a number: write it twice, as two parameters, or with a cast`,
    );
  }
}
