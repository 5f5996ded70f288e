// Checks the promises of unique keys against what clients have seen, and nothing else. Each creation writes its own name
// into the record, and each update and delete is based on a read, so the history says which record it meant.

export interface Creation {
  readonly key: string;
  readonly name: string;
  /** `refused`: each attempt got an error that promises that nothing was written. */
  readonly outcome: "won" | "lost" | "refused" | "unknown";
  readonly endMs: number;
}

/** A delete that was sent, whatever its response. */
export interface Delete {
  readonly key: string;
  readonly name: string;
  readonly startMs: number;
}

export interface Read {
  readonly key: string;
  /** The creations whose values, or whose updates' values, the response had, also as concurrent values. */
  readonly names: readonly string[];
  /** A client's own reads follow each other in one session. */
  readonly session: string;
  readonly isQuorum: boolean;
  readonly startMs: number;
  readonly endMs: number;
}

export interface History {
  readonly creations: Creation[];
  readonly deletes: Delete[];
  readonly reads: Read[];
  /** At each node, after all faults have ended. */
  readonly finals: Pick<Read, "key" | "names">[];
}

export function violationsIn({ creations, deletes, reads, finals }: History): string[] {
  const found: string[] = [];
  const isDeletedBy = (name: string, ms: number): boolean =>
    deletes.some((sent) => sent.name === name && sent.startMs <= ms);
  const winners = creations.filter(({ outcome }) => outcome === "won");
  for (const winner of winners) {
    const { key, name } = winner;
    for (const other of winners.filter((other) => other.key === key && other.name < name))
      if (!isDeletedBy(name, other.endMs) && !isDeletedBy(other.name, winner.endMs))
        found.push(`${name} and ${other.name} have both created ${key}, without a delete between them`);

    const sawWinner = new Set<string>();
    for (const read of reads.filter((read) => read.key === key && !isDeletedBy(name, read.endMs))) {
      const isAfter = sawWinner.has(read.session) || (read.isQuorum && read.startMs > winner.endMs);
      if (isAfter && String(read.names) !== name)
        found.push(`${read.session} read [${read.names}] at ${key} after the winner ${name}, at ${read.endMs} ms`);
      if (read.names.includes(name)) sawWinner.add(read.session);
    }
    for (const final of finals.filter((final) => final.key === key && !isDeletedBy(name, Number.POSITIVE_INFINITY)))
      if (String(final.names) !== name) found.push(`${key} ends as [${final.names}], although ${name} has won`);
  }
  for (const { key, name, outcome } of creations) {
    if (outcome === "unknown") found.push(`the retries of ${name} never learned its outcome`);
    const mustNotShow = outcome === "refused" ? [...reads, ...finals] : outcome === "lost" ? finals : [];
    if (mustNotShow.some(({ names }) => names.includes(name))) found.push(`${key} shows ${name}, which was ${outcome}`);
  }
  for (const { key, names } of [...reads, ...finals])
    if (names.length > 1) found.push(`${key} has values of ${names.join(" and ")} side by side`);
  return [...new Set(found)];
}
