import { onTestFinished, vi } from "vitest";
import { sizesOf } from "../../src/kernel/memory-sizes.ts";

/** A simulated node has ample memory, so its lasting claims may exceed the account. Until the test ends, they may not, as on a small node. */
export function removeExtraRoom(): void {
  const extra = vi.spyOn(sizesOf(), "lastingExtraBytes", "get").mockReturnValue(0);
  onTestFinished(() => extra.mockRestore());
}
