import type { Written } from "./disk-state.ts";
import type { Copy } from "./named.ts";

// An increment rewrites its node's sums, and leaves out what the resets at that node have cancelled. So if such an increment is kept, these
// counts stay cancelled, even after every disk has lost the reset.

/** For each lost reset that a kept write has seen: the reset, as far as it concerns the sums that this write has replaced. */
export function resetsCarriedBy(
  kept: readonly Written[],
  copies: ReadonlyMap<Written, Copy>,
): { readonly reset: Written; readonly carried: Copy }[] {
  return kept.flatMap((write) =>
    [...write.here].flatMap((reset) => {
      const request = copies.get(reset)?.request;
      if (!request?.effects.some(({ kind }) => kind === "reset") || kept.includes(reset)) return [];
      const runs = runsReplacedBy(write);
      const cancelled = [...reset.here].filter((count) => runs.has(count.entry.actor) && write.here.has(count));
      const here = new Set(cancelled.flatMap((count) => copies.get(count) ?? []));
      return here.size > 0 ? { reset, carried: { request, here } } : [];
    }),
  );
}

function runsReplacedBy({ here, removes }: Written): Set<string> {
  const replaced = [...here].flatMap(({ cells }) => [...cells].filter(([dot]) => removes.has(dot)));
  return new Set(
    replaced.flatMap(([, { dot, content }]) => {
      if (content.kind === "past") return content.runs.map(({ actor }) => actor);
      return content.kind === "counter" ? [dot.actor] : [];
    }),
  );
}
