// Classifies the errors of an edit, so that each editor protocol can tell its client whether to retry.

/** Errors that a retry of the same edit would get again, with their HTTP status. All other errors may be transient. */
const FINAL: ReadonlyMap<string, number> = new Map([
  ["bad-key", 400],
  ["bad-update", 400],
  ["too-deep", 400],
  ["forbidden", 403],
  ["wrong-engine", 409],
  ["bucket-type", 409],
  ["bucket-dropping", 409],
  ["bucket-dropped", 409],
  ["bucket-undeclared", 409],
  ["being-deleted", 409],
  ["document-too-large", 413],
  ["row-too-large", 413],
  ["write-too-large", 413],
  ["too-heavy", 413],
  ["too-many", 429],
]);

function slugOf(error: unknown): string | null {
  return error instanceof Error && "slug" in error ? String(error.slug) : null;
}

/** The HTTP status of a refusal after which an editor should not send the same edit again; null if it should try again. */
export function finalStatus(error: unknown): number | null {
  return FINAL.get(slugOf(error) ?? "") ?? null;
}

export function isBadMessage(error: unknown): boolean {
  return slugOf(error) === "bad-message";
}

/** True if the edits on which an edit builds are missing here: they were never sent, or were rolled back because their write failed. */
export function isBaseMissing(error: unknown): boolean {
  return ["no-base", "document-closed"].includes(slugOf(error) ?? "");
}

/** True if no further document or edit fits into memory (`NoPlaceError`). */
export function hasNoPlace(error: unknown): boolean {
  return error instanceof Error && error.name === "NoPlaceError";
}

export function reasonOf(error: unknown): string {
  return error instanceof Error ? error.message : "it failed";
}
