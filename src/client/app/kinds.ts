// The words of a declaration: what a record or a field holds. A Zod schema stands for a register. The other data types have a function each.

import type { Attachment, Counter, Flag, Hold, Register, SetOf } from "../types.ts";

/** A schema of Zod 4.7 or later, by its standard interface (https://standardschema.dev), so that this entry imports no validator. */
export interface ValueSchema<V = unknown> {
  readonly "~standard": {
    readonly validate: (value: unknown) => Validated | Promise<unknown>;
    readonly jsonSchema: {
      readonly output: (options: {
        readonly target: "draft-2020-12";
        readonly libraryOptions: Record<string, unknown>;
      }) => object;
    };
    readonly types?: { readonly input: unknown; readonly output: V } | undefined;
  };
}

export interface Validated {
  readonly value?: unknown;
  readonly issues?: readonly Issue[] | undefined;
}

interface Issue {
  readonly message: string;
  readonly path?: readonly unknown[] | undefined;
  readonly code?: string | undefined;
}

export interface FileLimits {
  /** The allowed content types, such as `image/jpeg`. */
  readonly types?: readonly string[];
  readonly maxBytes?: number;
}

export interface Bounds {
  readonly min?: number;
  readonly max?: number;
}

export type Kind =
  | ValueSchema
  | { readonly kind: "counter"; readonly bounds: Bounds }
  | { readonly kind: "flag" }
  | { readonly kind: "hold" }
  | { readonly kind: "file"; readonly limits: FileLimits }
  | { readonly kind: "set"; readonly element: ValueSchema<string | number | boolean> }
  | { readonly kind: "map"; readonly fields: FieldKinds }
  | { readonly kind: "mapOf"; readonly each: Kind };

export interface Renamed<K extends Kind = Kind> {
  readonly storedAs: string;
  readonly of: K;
}

export interface FieldKinds {
  readonly [name: string]: Kind | Renamed;
}

/** A number that adds up concurrent changes. As a field, it reads as 0 until its first change. With bounds, an edit
 *  creates the counter with `keepWithin({ value })`, and changes it only with `take` and `giveBack`. */
export function counter(bounds: Bounds = {}): { readonly kind: "counter"; readonly bounds: Bounds } {
  return { kind: "counter", bounds };
}

/** A boolean for which `enable` wins over a concurrent `disable`. */
export function flag(): { readonly kind: "flag" } {
  return { kind: "flag" };
}

/** A record that takes an amount from a counter with bounds for a limited time. It can't be a field. */
export function hold(): { readonly kind: "hold" } {
  return { kind: "hold" };
}

/** An attached file, such as a photo. */
export function file(limits: FileLimits = {}): { readonly kind: "file"; readonly limits: FileLimits } {
  return { kind: "file", limits };
}

/** A set for which `add` wins over a concurrent `remove`. */
export function setOf<E extends ValueSchema<string | number | boolean>>(
  element: E,
): { readonly kind: "set"; readonly element: E } {
  return { kind: "set", element };
}

/** Named fields, each of which merges by itself. */
export function map<const F extends FieldKinds>(fields: F): { readonly kind: "map"; readonly fields: F } {
  return { kind: "map", fields };
}

/** A map whose field names the application chooses while it runs, such as the ids of a checklist's steps. */
export function mapOf<K extends Kind>(each: K): { readonly kind: "mapOf"; readonly each: K } {
  return { kind: "mapOf", each };
}

/** Gives a field a stored name that differs from its name in code. To rename a field, pass its old name here. */
export function storedAs<K extends Kind>(name: string, kind: K): Renamed<K> {
  return { storedAs: name, of: kind };
}

/** The client's type for a kind, such as `Register<string>` for `z.string()`. */
export type TypeOf<K> =
  K extends ValueSchema<infer V>
    ? Register<Exclude<V, undefined>>
    : K extends Renamed<infer Inner>
      ? TypeOf<Inner>
      : K extends { readonly kind: "map"; readonly fields: infer F }
        ? { readonly map: { readonly [N in keyof F]: TypeOf<F[N]> }; readonly always: AlwaysPresent<F> }
        : K extends { readonly kind: "mapOf"; readonly each: infer Each }
          ? { readonly map: { readonly [name: string]: TypeOf<Each> } }
          : K extends { readonly kind: "set"; readonly element: ValueSchema<infer E extends string | number | boolean> }
            ? SetOf<E>
            : K extends { readonly kind: keyof SimpleTypes }
              ? SimpleTypes[K["kind"]]
              : never;

interface SimpleTypes {
  readonly counter: Counter;
  readonly flag: Flag;
  readonly hold: Hold;
  readonly file: Attachment;
}

/** The fields that a read always returns. A required field without a default isn't one: if a delete and an edit of a record are
 *  concurrent, only the edited fields remain. */
type AlwaysPresent<F> = { [N in keyof F]: HasDefault<F[N]> extends true ? N : never }[keyof F];

/** `z.coerce.string()` takes any input, also undefined, but has no default. */
type SuppliesValue<K, Input> = unknown extends Input
  ? K extends { readonly _zod: { readonly optin: "defaulted" } }
    ? true
    : false
  : undefined extends Input
    ? true
    : false;

type HasDefault<K> =
  K extends Renamed<infer Inner>
    ? HasDefault<Inner>
    : K extends ValueSchema<infer V>
      ? undefined extends V
        ? false
        : SuppliesValue<K, NonNullable<K["~standard"]["types"]>["input"]>
      : K extends { readonly kind: "file" }
        ? false
        : true;
