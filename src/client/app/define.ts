// Turns a declaration into what the client needs (`app.buckets`) and what `starling apply` needs (`app.configuration()`).

import type { DeclaredBucket } from "../codec.ts";
import { isObject } from "../places.ts";
import type { ValueOf } from "../types.ts";
import { withStoredNames } from "./bucket-rules.ts";
import { columnsOf, withSegments } from "./columns.ts";
import type { BucketConfiguration, Configuration, TableConfiguration } from "./configuration.ts";
import { recordSchemaOf } from "./json-schema.ts";
import type { Kind, TypeOf } from "./kinds.ts";
import { codecOf, type Shapes } from "./record-codec.ts";
import { checkRights, type Prefixes } from "./rights.ts";
import { DeclarationError, placeIn, recordShapeOf } from "./shape.ts";

export interface Declaration extends Omit<Configuration, "buckets" | "tables"> {
  readonly buckets?: Readonly<Record<string, BucketDeclaration>>;
  readonly tables?: Readonly<Record<string, TableDeclaration>>;
}

export interface BucketDeclaration extends BucketConfiguration {
  /** What the records hold, for each prefix of keys. */
  readonly records?: Readonly<Record<string, Kind>>;
}

/** Without `columns`, the table has a column for each field of its records. */
export type TableDeclaration = Omit<TableConfiguration, "columns"> &
  Partial<Pick<TableConfiguration, "columns">> & {
    /** Further columns, each with a segment of the key, counted from 1: `{ tenant: 2 }`. */
    readonly segments?: Readonly<Record<string, number>>;
  };

export interface App<D extends Declaration = Declaration> {
  /** Pass one of these to the client's `bucket`, in place of a name. */
  readonly buckets: { readonly [B in keyof D["buckets"]]: DeclaredBucket<KeysOfDeclared<D["buckets"][B]>> };
  /** The argument of `defineApp`, from which you can derive a variant, such as one for staging. */
  readonly declaration: D;
  /** Returns the cluster's configuration, with the derived schemas and columns. */
  configuration(): Configuration;
}

type KeysOfDeclared<B> = B extends { readonly records: infer R }
  ? { readonly [P in keyof R & string as `${P}${string}`]: TypeOf<R[P]> }
  : Record<never, never>;

/** The type of a declared bucket's keys, for `Bucket<…>` and `Offline<…>`: `KeysOf<typeof app.buckets.shop>`. */
export type KeysOf<B> = B extends DeclaredBucket<infer S> ? S : never;

/** What a read returns for the records under a declared prefix: `RecordOf<typeof app.buckets.shop, "product/">`. */
export type RecordOf<B, Prefix extends keyof KeysOf<B>> = ValueOf<KeysOf<B>[Prefix]>;

/** Declares an application. Throws a DeclarationError for a mistake in `records`; `starling apply` checks the rest. */
export function defineApp<const D extends Declaration>(declaration: D): App<D> {
  const shapes = new Map(
    Object.entries(declaration.buckets ?? {}).map(([bucket, given]) => [bucket, shapesOf(bucket, given)]),
  );
  const buckets = [...shapes].map(([name, ofBucket]) => [name, { name, codec: codecOf(name, ofBucket) }]);
  return {
    buckets: Object.fromEntries(buckets),
    declaration,
    configuration: () => configurationOf(declaration, shapes),
  };
}

function recordsPlace(bucket: string, prefix: string): string {
  return placeIn(`${placeIn("buckets", bucket)}.records`, prefix);
}

function shapesOf(bucket: string, given: BucketDeclaration): Shapes {
  if (!isObject(given)) throw new DeclarationError(placeIn("buckets", bucket), "expected an object");
  const { records = {}, schemas = {} }: BucketDeclaration = given;
  const prefixes = [...Object.keys(records), ...Object.keys(schemas)];
  return new Map(
    Object.entries(records).map(([prefix, kind], at) => {
      const place = recordsPlace(bucket, prefix);
      if (/[*{]/.test(prefix))
        throw new DeclarationError(place, "a prefix is plain text, without wildcards or placeholders");
      const inner = prefixes.find((other, otherAt) => otherAt !== at && other.startsWith(prefix));
      if (inner !== undefined)
        throw new DeclarationError(place, `the keys under ${JSON.stringify(inner)} would be declared twice`);
      return [prefix, recordShapeOf(kind, place)];
    }),
  );
}

function configurationOf(declaration: Declaration, shapes: ReadonlyMap<string, Shapes>): Configuration {
  const { buckets, tables, ...others } = declaration;
  checkRights(declaration.roles ?? {}, prefixesOf(declaration, shapes));
  const bucketOf = ({ records: _, ...declared }: BucketDeclaration, bucket: string): BucketConfiguration => {
    const given = withStoredNames(declared, shapes.get(bucket) ?? new Map(), placeIn("buckets", bucket));
    const derived = [...(shapes.get(bucket) ?? [])].map(([prefix, shape]) => [
      prefix,
      recordSchemaOf(shape, recordsPlace(bucket, prefix)),
    ]);
    return derived.length > 0 ? { ...given, schemas: { ...given.schemas, ...Object.fromEntries(derived) } } : given;
  };
  const derivedColumns = ({ bucket, prefix = "" }: TableDeclaration, name: string): TableConfiguration["columns"] => {
    const [declared, shape] = [...(shapes.get(bucket) ?? [])].find(([other]) => prefix.startsWith(other)) ?? [];
    if (!shape)
      throw new DeclarationError(
        placeIn("tables", name),
        `the bucket ${bucket} declares no records for the prefix ${JSON.stringify(prefix)}: correct the prefix, or give columns`,
      );
    return columnsOf(shape, recordsPlace(bucket, declared as string));
  };
  const tableOf = ({ segments, ...table }: TableDeclaration, name: string): TableConfiguration => {
    const columns = table.columns ?? derivedColumns(table, name);
    return { ...table, columns: segments ? withSegments(columns, segments, placeIn("tables", name)) : columns };
  };
  return {
    ...(buckets && { buckets: mapValues(buckets, bucketOf) }),
    ...(tables && { tables: mapValues(tables, tableOf) }),
    ...others,
  };
}

function prefixesOf({ buckets = {} }: Declaration, shapes: ReadonlyMap<string, Shapes>): Prefixes {
  return new Map(
    Object.entries(buckets).map(([bucket, { schemas = {} }]) => {
      const byHand = Object.keys(schemas).map((prefix) => [prefix, undefined] as const);
      return [bucket, new Map([...byHand, ...(shapes.get(bucket) ?? [])])];
    }),
  );
}

function mapValues<A, B>(given: Readonly<Record<string, A>>, change: (value: A, name: string) => B): Record<string, B> {
  return Object.fromEntries(Object.entries(given).map(([name, value]) => [name, change(value, name)]));
}
