import { utf8 } from "../kernel/bytes.ts";

// Keeps a table whose rows have a history within a number of bytes.

interface Version {
  readonly version: number;
}

/** Forgets the oldest versions until the others have room. Returns null if the present versions alone are too large.
 *  @param table each row has its newest version first */
export function shortened<Row extends { readonly versions: readonly Version[] }>(
  table: ReadonlyMap<string, Row>,
  bytesMax: number,
): ReadonlyMap<string, Row> | null {
  let bytes = [...table.values()].flatMap(({ versions }) => versions).reduce((sum, one) => sum + sizeOf(one), 0);
  if (bytes <= bytesMax) return table;
  const kept = new Map(table);
  const past = [...table.values()].flatMap(({ versions }) => versions.slice(1).map(({ version }) => version));
  for (const oldest of past.sort((a, b) => a - b)) {
    const [key, row] = [...kept].find(([, { versions }]) => versions.at(-1)?.version === oldest) ?? [];
    const gone = row?.versions.at(-1);
    if (key === undefined || !row || !gone) continue;
    kept.set(key, { ...row, versions: row.versions.slice(0, -1) });
    bytes -= sizeOf(gone);
    if (bytes <= bytesMax) return kept;
  }
  return null;
}

const sizes = new WeakMap<Version, number>();

/** Bytes of a version in the state. */
function sizeOf(version: Version): number {
  const known = sizes.get(version);
  if (known !== undefined) return known;
  const bytes = utf8(JSON.stringify(version)).length;
  sizes.set(version, bytes);
  return bytes;
}
