import type { Configuration } from "../../client/app/configuration.ts";
import { SKEW_MS_USUAL } from "../../core/metadata/issuers.ts";
import { requestOf } from "../../core/metadata/tables.ts";
import { compareText } from "../../kernel/bytes.ts";
import { formatDuration, formatSize } from "../../runtime/config/units.ts";
import { grantText } from "../../security/auth/grant-text.ts";
import { type Item, type Kind, pathOf, type Values } from "./items.ts";
import { isSame, plainData } from "./json-values.ts";

// Writes items as a file has them, without defaults. Two items mean the same if these forms are equal, so lists whose order means
// nothing are sorted.

const sortedSet = (texts: readonly string[]): string[] => [...new Set(texts)].sort(compareText);
const unless = <T>(value: T, usual: unknown): T | undefined => (isSame(value, usual) ? undefined : value);
const formatted = (amount: number | null | undefined, format: (amount: number) => string): string | undefined =>
  typeof amount === "number" ? format(amount) : undefined;

/** Prefers `10GB`, which somebody has typed, to `9765625KiB`. */
function sizeText(bytes: number): string {
  const decimal = ["kB", "MB", "GB", "TB"].flatMap((unit, at) =>
    bytes % 1000 ** (at + 1) === 0 ? `${bytes / 1000 ** (at + 1)}${unit}` : [],
  );
  return decimal.reduce(
    (best, text) => (Number.parseInt(text, 10) < Number.parseInt(best, 10) ? text : best),
    formatSize(bytes),
  );
}

const FORMS: { readonly [K in Kind]: (value: Values[K]) => unknown } = {
  switch: (isOn) => isOn,
  bucket: ({ type, quotaBytes, historyMs, ttlMs, unique }) => ({
    type: type ?? undefined,
    quota: formatted(quotaBytes, sizeText),
    history: formatted(historyMs, formatDuration),
    ttl: formatted(ttlMs, formatDuration),
    unique: unique ? sortedSet(unique) : undefined,
  }),
  schema: (schema) => schema,
  policy: (policy) => {
    const { show, settle, ...others } = { settle: false, ...policy };
    return settle || Object.keys(others).length > 0 ? { policy: show, ...others, settle: settle || undefined } : show;
  },
  role: (grants) => sortedSet(grants.map(grantText)),
  issuer: ({ url, audiences, roles, rolesClaim, keysUrl, skewMs }) => ({
    url,
    audiences: sortedSet(audiences),
    roles: sortedSet(roles),
    rolesClaim,
    keysUrl,
    skew: formatted(unless(skewMs, SKEW_MS_USUAL), formatDuration),
  }),
  table: (declaration) => {
    const { bucket, prefix, columns, indexes } = requestOf(declaration);
    return {
      bucket,
      prefix,
      columns: columns.map(({ name, type, path, segment, default: value }) => ({
        name,
        type,
        path: unless(path, segment === undefined ? [name] : []),
        segment,
        default: value,
      })),
      indexes: unless(
        [...indexes].sort((a, b) => compareText(String(a), String(b))),
        [],
      ),
    };
  },
  home: ({ regions, buckets, shards, outside, together, segment }) => ({
    regions: sortedSet(regions.map(({ region, copies }) => `${region}=${copies}`)),
    buckets: unless(sortedSet(buckets), []),
    shards,
    outside: unless(outside, "send-on"),
    together: together ?? undefined,
    segment,
  }),
  limits: ({ reads, writes, bytes, streams, connections }) => ({
    reads: reads && `${reads}/s`,
    writes: writes && `${writes}/s`,
    bytes: bytes && `${sizeText(bytes)}/s`,
    streams,
    connections,
  }),
};

export function fileFormOf<K extends Kind>({ kind, value }: { readonly kind: K; readonly value: Values[K] }): unknown {
  return plainData(FORMS[kind](value));
}

/** @param items each bucket comes before its schemas and policies */
export function configurationOf(items: readonly Item[]): Configuration {
  // Without a prototype, because a bucket may be called `__proto__` or `constructor`.
  const root = Object.create(null);
  for (const item of items) {
    const path = pathOf(item);
    const parent = path.slice(0, -1).reduce((node, step) => (node[step] ??= Object.create(null)), root);
    parent[path.at(-1) ?? ""] = fileFormOf(item);
  }
  return plainData(root) as Configuration;
}
