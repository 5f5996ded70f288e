/** The main function of a simulator whose seeds throw if they fail. It takes `A..B` from the command line, and prints the
 *  sums of what the seeds count. */
export async function tallySeeds(live: (seed: number) => Promise<Record<string, number>>): Promise<void> {
  const [first = 1, last = first] = (process.argv[2] ?? "1..100").split("..").map(Number);
  const totals: Record<string, number> = {};
  let failed = 0;
  for (let seed = first; seed <= last; seed++)
    try {
      for (const [what, count] of Object.entries(await live(seed))) totals[what] = (totals[what] ?? 0) + count;
    } catch (error) {
      failed += 1;
      console.log(`seed ${seed} FAILED: ${error instanceof Error ? error.message : error}`);
    }
  console.log(`${last - first + 1} seeds, ${failed} failed, ${JSON.stringify(totals)}`);
  process.exitCode = Number(failed > 0);
}
