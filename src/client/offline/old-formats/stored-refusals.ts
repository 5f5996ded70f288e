import type { Refusal } from "../device.ts";

/** Earlier releases stored this refusal without the member `isMoved`. */
export function wasMovedByUpgrade({ detail }: Refusal): boolean {
  return detail === "upgrade has moved this or an earlier edit";
}
