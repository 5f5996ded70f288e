// The rule by which a read of many rows ends at its limit in bytes.

/** Reads one item after another, as long as they fit into `maxBytes` together. The first item that has any bytes always fits. */
export function readWithin<Key, Item>(
  keys: readonly Key[],
  maxBytes: number,
  read: (key: Key, at: number) => Item,
  bytesOf: (item: Item) => number,
): Item[] {
  const items: Item[] = [];
  for (let at = 0, total = 0; at < keys.length; at++) {
    const item = read(keys[at] as Key, at);
    const bytes = bytesOf(item);
    if (total > 0 && bytes > 0 && total + bytes > maxBytes) break;
    total += bytes;
    items.push(item);
  }
  return items;
}

/** 0 for an absent or damaged row. */
export function bodyBytes(row: { readonly body: Uint8Array | null } | undefined): number {
  return row?.body?.length ?? 0;
}

export function sumOfBodies(rows: readonly Parameters<typeof bodyBytes>[0][]): number {
  return rows.reduce((sum, row) => sum + bodyBytes(row), 0);
}
