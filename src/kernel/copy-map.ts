/** Copies a Map faster than `new Map(map)`, which uses the iterator. Each write needs several copies. */
export function copyMap<K, V>(map: ReadonlyMap<K, V>): Map<K, V> {
  const copy = new Map<K, V>();
  if (map.size > 0)
    map.forEach((value, key) => {
      copy.set(key, value);
    });
  return copy;
}
