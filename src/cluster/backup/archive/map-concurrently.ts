// A map with bounded concurrency, because a backup has many files and each request to its target takes long.

/** How many files are read at the same time. */
const READS = 8;

/** Calls `run` for each item, for some of them at the same time. The results have the order of the items. */
export async function mapConcurrently<T, R>(items: readonly T[], run: (item: T) => Promise<R>): Promise<R[]> {
  const results: R[] = [];
  let next = 0;
  const work = async (): Promise<void> => {
    while (next < items.length) {
      const at = next++;
      results[at] = await run(items[at] as T).catch((error: unknown) => {
        // Nobody waits for the others any more.
        next = items.length;
        throw error;
      });
    }
  };
  await Promise.all(Array.from({ length: READS }, work));
  return results;
}
