import { utf8 } from "../../kernel/bytes.ts";

// Trims the version history of a table's rows to a size limit.

interface Version {
  readonly version: number;
}

/** Drops the oldest versions until the rest fits. Returns null if the current versions alone are too large.
 *  @param table each row has its newest version first */
export function shortened<Row extends { readonly versions: readonly Version[] }>(
  table: ReadonlyMap<string, Row>,
  bytesMax: number,
): ReadonlyMap<string, Row> | null {
  let bytes = [...table.values()].flatMap(({ versions }) => versions).reduce((sum, entry) => sum + sizeOf(entry), 0);
  if (bytes <= bytesMax) return table;
  const kept = new Map(table);
  const past = [...table.values()].flatMap(({ versions }) => versions.slice(1).map(({ version }) => version));
  for (const oldest of past.sort((a, b) => a - b)) {
    const [key, row] = [...kept].find(([, { versions }]) => versions.at(-1)?.version === oldest) ?? [];
    const dropped = row?.versions.at(-1);
    if (key === undefined || !row || !dropped) continue;
    kept.set(key, { ...row, versions: row.versions.slice(0, -1) });
    bytes -= sizeOf(dropped);
    if (bytes <= bytesMax) return kept;
  }
  return null;
}

const sizes = new WeakMap<Version, number>();

/** Bytes of a version in the state. */
function sizeOf(version: Version): number {
  const cached = sizes.get(version);
  if (cached !== undefined) return cached;
  const bytes = utf8(JSON.stringify(version)).length;
  sizes.set(version, bytes);
  return bytes;
}
