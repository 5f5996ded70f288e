// Reads the structure of a Zod schema, as Zod describes it to libraries. This entry doesn't import Zod.

import type { Validated, ValueSchema } from "./kinds.ts";

/** A schema, or a schema inside another one. */
export interface ZodPart extends ValueSchema {
  readonly _zod: {
    readonly def: Definition;
    readonly version: { readonly major: number; readonly minor: number };
    /** Set if the output may be absent. */
    readonly optout?: string;
    /** Of a lazy schema. */
    readonly innerType?: ZodPart;
    /** Of a template literal. */
    readonly pattern?: RegExp;
    /** Of an enum or a literal. */
    readonly values?: ReadonlySet<unknown>;
  };
  readonly meta?: () => object | undefined;
}

/** A check such as `max(5)`, or a change such as `trim()`. */
export interface Check {
  readonly check?: string;
  readonly format?: string;
  readonly pattern?: RegExp;
  readonly minimum?: number;
  readonly maximum?: number;
  readonly length?: number;
  readonly value?: number;
  readonly normalize?: boolean;
  /** The function of a change. */
  readonly tx?: unknown;
}

/** Which members are set depends on `type`. A format such as `z.url()` is its own first check. */
export interface Definition extends Check {
  readonly type: string;
  readonly checks?: readonly { readonly _zod: { readonly def: Check } }[];
  readonly coerce?: boolean;
  readonly innerType?: ZodPart;
  readonly defaultValue?: unknown;
  readonly catchValue?: () => unknown;
  readonly in?: ZodPart;
  readonly out?: ZodPart;
  readonly transform?: (value: unknown, context: object) => unknown;
  readonly options?: readonly ZodPart[];
  readonly left?: ZodPart;
  readonly right?: ZodPart;
  readonly shape?: Readonly<Record<string, ZodPart>>;
  readonly catchall?: ZodPart;
  readonly keyType?: ZodPart;
  readonly valueType?: ZodPart;
  readonly mode?: string;
  readonly element?: ZodPart;
  readonly items?: readonly ZodPart[];
  readonly rest?: ZodPart | null;
}

/** Older releases count the length of a text in other units than nodes do, and don't reveal that a default is a function. */
export function isSupported(schema: ValueSchema): schema is ZodPart {
  const { major, minor } = (schema as Partial<ZodPart>)._zod?.version ?? { major: 0, minor: 0 };
  return Boolean(schema["~standard"].jsonSchema) && (major > 4 || (major === 4 && minor >= 7));
}

export function validated(schema: ValueSchema, value: unknown): Validated {
  const result = schema["~standard"].validate(value);
  if (!(result instanceof Promise)) return result;
  result.catch(() => {});
  return { issues: [{ message: "an edit can't wait for an asynchronous check" }] };
}

/** In the order in which they run. */
export function checksOf({ _zod: { def } }: ZodPart): Check[] {
  return [...(def.check ? [def] : []), ...(def.checks ?? []).map(({ _zod }) => _zod.def)];
}

/** The schemas to which a wrapper, a pipe, a union or an intersection passes its whole value. */
export function delegatesOf({ _zod: { def, innerType } }: ZodPart): ZodPart[] {
  const parts = [def.innerType ?? innerType, def.in, def.out, def.left, def.right, ...(def.options ?? [])];
  return parts.filter((part) => part !== undefined);
}

/** A schema and all its delegates, direct or not. The schemas of members and elements are not among them. */
export function layersOf(part: ZodPart): ZodPart[] {
  const layers = new Set([part]);
  for (const layer of layers) for (const delegate of delegatesOf(layer)) layers.add(delegate);
  return [...layers];
}
