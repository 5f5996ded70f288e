import type { Written } from "./disk-state.ts";

/** What an atomic batch adds to one counter. */
export interface Part {
  readonly name: string;
  readonly key: string;
  readonly by: number;
}

type Write = Pick<Written, "key" | "lost" | "everAt" | "isInPeerLog"> & {
  readonly entry: Pick<Written["entry"], "actor">;
};

interface Disks<T extends Write> {
  readonly byTag: ReadonlyMap<string, readonly T[]>;
  disk(node: string): { readonly applied: ReadonlySet<T> };
}

export interface Torn<T> {
  /** What the remaining parts add to all counters together. */
  readonly sum: number;
  /** The lost writes of the missing parts. */
  readonly lost: readonly T[];
}

/** A batch is whole at each node, unless every disk that had one of its parts was lost. Returns what is left of such batches at a node. */
export function tornAt<T extends Write>(batches: readonly (readonly Part[])[], node: string, disks: Disks<T>): Torn<T> {
  const { applied } = disks.disk(node);
  const torn = batches.map((parts) => leftOf(parts, applied, disks));
  return { sum: torn.reduce((all, { sum }) => all + sum, 0), lost: torn.flatMap(({ lost }) => lost) };
}

function leftOf<T extends Write>(parts: readonly Part[], applied: ReadonlySet<T>, { byTag }: Disks<T>): Torn<T> {
  const writesOf = ({ name, key }: Part): T[] => (byTag.get(name) ?? []).filter((write) => write.key.key === key);
  const isHere = (write: T): boolean => applied.has(write);
  const here = parts.flatMap(writesOf).filter(isHere);
  // A batch that was taken at two nodes was written twice: what is here must lack what was written with it. Where both were lost with
  // the disk of their node, and one came back from what another node had held, the other must have come back with it.
  // But a snapshot has only one partition, and its source may lose the others before they are copied.
  const mayBeAlone = ({ lost, everAt, isInPeerLog }: T): boolean => !lost || (everAt.size > 1 && !isInPeerLog);
  const isLost = (write: T): boolean =>
    write.lost &&
    here.some((part) => part.entry.actor === write.entry.actor && (mayBeAlone(part) || write.everAt.size > 1));
  const missing = parts.filter((part) => !writesOf(part).some(isHere));
  const lost = missing.flatMap((part) => writesOf(part).find(isLost) ?? []);
  if (lost.length < missing.length) return { sum: 0, lost: [] };
  return { sum: parts.reduce((sum, part) => sum + (missing.includes(part) ? 0 : part.by), 0), lost };
}
