import { InputError } from "../../../../core/kernel/assert.ts";

// The error for an invalid backup location, shared by the kinds of targets.

export function badPlace(place: string, advice: string): InputError {
  return new InputError("bad-backup-place", `${JSON.stringify(place)} is no place for backups: ${advice}`);
}
