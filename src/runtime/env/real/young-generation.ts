import { PerformanceObserver } from "node:perf_hooks";
import { getHeapSpaceStatistics, setFlagsFromString } from "node:v8";

// Keeps V8's young generation small on a small node. It takes up to three times the size of a semi-space, which is a fifth of 256 MiB at
// the usual `--max-semi-space-size=16`. V8 fixes that limit before any script runs, but it reads the factor of growth at each step.

/** Lets a semi-space grow only until it has this size. It may still shrink, and then grow again. */
export function limitYoungGeneration(semiSpaceBytes: number): void {
  let mayGrow = true;
  const allowGrowth = (isAllowed: boolean): void => {
    if (isAllowed !== mayGrow) setFlagsFromString(`--semi-space-growth-factor=${isAllowed ? 2 : 1}`);
    mayGrow = isAllowed;
  };
  // No observer runs while modules are loaded.
  allowGrowth(false);
  const observer = new PerformanceObserver(() => allowGrowth(1.5 * semiSpaceSize() < semiSpaceBytes));
  observer.observe({ type: "gc" });
}

function semiSpaceSize(): number {
  const space = getHeapSpaceStatistics().find(({ space_name }) => space_name === "new_space");
  return space ? space.space_used_size + space.space_available_size : Number.POSITIVE_INFINITY;
}
