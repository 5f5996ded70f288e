import { InputError } from "../../../../core/kernel/assert.ts";

export function badPlace(place: string, advice: string): InputError {
  return new InputError("bad-backup-place", `${JSON.stringify(place)} is no place for backups: ${advice}`);
}
