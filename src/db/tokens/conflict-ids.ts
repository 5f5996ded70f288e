// The id of a conflict in a home begins with its shard's name, because the key's hash alone doesn't identify the shard: `eu.7~c…`.

const SEPARATOR = "~";

/** The id as clients get it from this replica. */
export function idIn(shard: { readonly name: string; readonly number: number }, id: string): string {
  return shard.number === 0 ? id : `${shard.name}${SEPARATOR}${id}`;
}

/** The id as the replica knows it. */
export function bareId(id: string): string {
  return id.slice(id.indexOf(SEPARATOR) + 1);
}

/** Null for a conflict in the data that every node holds. */
export function shardNameOf(id: string): string | null {
  const at = id.indexOf(SEPARATOR);
  return at < 0 ? null : id.slice(0, at);
}
