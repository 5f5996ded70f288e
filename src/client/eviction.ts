/** Keeps a Map or a Set within its limit after one insertion. */
export function evictOldest<K>(entries: Map<K, unknown> | Set<K>, sizeMax: number): void {
  if (entries.size > sizeMax) entries.delete(entries.keys().next().value as K);
}
