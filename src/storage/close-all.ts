// Cleanup of several resources, with aggregated errors.

export type Closer = () => Promise<void> | void;

/** Runs all closers, one after another, even if some fail. So a failure of one never leaves the lock or port of another open. Then
 *  rejects if anything went wrong. `before` holds earlier errors, which come first. */
export async function closeAll(closers: Iterable<Closer>, before: readonly unknown[] = []): Promise<void> {
  const failures = [...before];
  for (const close of closers)
    try {
      await close();
    } catch (error) {
      failures.push(error);
    }
  if (failures.length === 0) return;
  if (failures.length === 1) throw failures[0];
  throw new AggregateError(failures, failures.map(messageOf).join("; then: "));
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
