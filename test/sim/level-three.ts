import { onTestFinished, vi } from "vitest";
import { ReplicaSet } from "../../src/replica/types/replica-set.ts";

/** For the rest of this test, nodes replicate as they do until an upgrade to feature level 4 is finalized. */
export function replicateAtLevelThree(): void {
  const { agree } = ReplicaSet.prototype;
  const spy = vi.spyOn(ReplicaSet.prototype, "agree").mockImplementation(function (this: ReplicaSet, level) {
    agree.call(this, level && Math.min(level, 3));
  });
  onTestFinished(() => spy.mockRestore());
}
