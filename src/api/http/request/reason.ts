import { InputError } from "../../../core/kernel/assert.ts";
import { fromUtf8 } from "../../../core/kernel/bytes.ts";
import { checkReason } from "../../../db/keys.ts";
/** Reads the text of a `Starling-Reason` header. Headers carry bytes; those of a reason are UTF-8. */
export function reasonOf(header: string | null): string | undefined {
  if (header === null) return undefined;
  let reason = header;
  try {
    reason = fromUtf8(Uint8Array.from(header, (char) => char.charCodeAt(0)));
  } catch {
    throw new InputError("bad-reason", "Starling-Reason must be UTF-8");
  }
  return checkReason(reason);
}
