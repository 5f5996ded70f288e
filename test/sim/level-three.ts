import { onTestFinished, vi } from "vitest";
import { ReplicaSet } from "../../src/replica/types/replica-set.ts";

/** For the rest of this test, nodes replicate as they do until an upgrade to feature level 4 is finalized. */
export function replicateAtLevelThree(): void {
  replicateAtLevel(3);
}

/** For the rest of this test, replicas act at this feature level, whatever their cluster has agreed on. */
export function replicateAtLevel(highest: number): void {
  const { agree } = ReplicaSet.prototype;
  const spy = vi.spyOn(ReplicaSet.prototype, "agree").mockImplementation(function (this: ReplicaSet, level) {
    agree.call(this, level && Math.min(level, highest));
  });
  onTestFinished(() => spy.mockRestore());
}
