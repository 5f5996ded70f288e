/** Copies a Map. Each write needs several copies, and the Map's own iterator takes longer. */
export function copyMap<K, V>(map: ReadonlyMap<K, V>): Map<K, V> {
  const copy = new Map<K, V>();
  if (map.size > 0)
    map.forEach((value, key) => {
      copy.set(key, value);
    });
  return copy;
}
