import type { z } from "zod";
import type { BucketType } from "../../../crdt/type-names.ts";
import type { HomeSettings } from "../../core/metadata/homes.ts";
import type { issuerSchema } from "../../core/metadata/issuers.ts";
import type { AccessRole, Limits, Policy } from "../../core/metadata/schemas.ts";
import type { Declaration } from "../../core/metadata/tables.ts";
import { type KeysSchema, prefixOfKeys } from "../framework/schema-fields.ts";
import { type Path, placeText } from "./mistakes.ts";

// The form in which a file and a cluster are compared: a list of items, each of which one request can set. Their values have the
// control plane's units and defaults.

/** In a file, null removes a setting, and a setting that is left out is kept. */
export interface BucketSettings {
  readonly type?: BucketType | null;
  readonly quotaBytes?: number | null;
  readonly historyMs?: number | null;
  readonly ttlMs?: number | null;
  readonly unique?: readonly string[] | null;
}

export interface Values {
  /** A setting of the whole cluster. A cluster has the item only while it is on. */
  readonly switch: boolean;
  readonly home: Omit<HomeSettings, "shards"> & { readonly shards?: number };
  readonly bucket: BucketSettings;
  readonly schema: object | boolean;
  readonly policy: Policy;
  readonly table: Declaration;
  readonly limits: Limits;
  readonly role: AccessRole["grants"];
  readonly issuer: z.infer<typeof issuerSchema>;
}

export type Kind = keyof Values;

export interface Address {
  readonly kind: Kind;
  /** For a schema or a policy, the name of its bucket. */
  readonly name: string;
  /** Only schemas and policies have one. "" stands for the whole bucket. */
  readonly prefix?: string;
}

export type ItemOf<K extends Kind> = Address & {
  readonly kind: K;
  readonly value: Values[K];
  /** The version in the cluster, if it can be the condition of a change. */
  readonly version?: number;
  /** `starling dev` has made it. Unless a file declares it, it is neither listed, pruned nor exported. */
  readonly isOfDev?: boolean;
};

export const DECLARED_ONLY = { kind: "switch", name: "declaredBucketsOnly" } as const;

export type Item = { [K in Kind]: ItemOf<K> }[Kind];

export function pathOf({ kind, name, prefix = "" }: Address): Path {
  if (kind === "switch") return [name];
  if (kind === "schema" || kind === "policy")
    return ["buckets", name, kind === "schema" ? "schemas" : "policies", prefix];
  return [kind === "limits" ? kind : `${kind}s`, name];
}

/** Identifies an item, also for users. */
export function placeOf(address: Address): string {
  return placeText(pathOf(address));
}

export function ofKind<K extends Kind>(items: readonly Item[], kind: K): ItemOf<K>[] {
  return items.filter((item) => item.kind === kind) as ItemOf<K>[];
}

/** The buckets that take writes under `declaredBucketsOnly`. */
export function bucketsIn(items: readonly Item[]): Set<string> {
  return new Set(items.flatMap(({ kind, name }) => (["bucket", "schema", "policy"].includes(kind) ? [name] : [])));
}

/** The schema that applies to the keys of a bucket that begin with `start`. */
export function schemaIn(items: readonly Item[], bucket: string, start: string): KeysSchema {
  const schemas = new Map(
    ofKind(items, "schema").flatMap(({ name, prefix = "", value }) =>
      name === bucket ? [[prefix, value] as const] : [],
    ),
  );
  const { prefix, hasExceptions } = prefixOfKeys([...schemas.keys()], start);
  return prefix === undefined ? {} : { schema: schemas.get(prefix), hasExceptions };
}
