import { beforeAll, vi } from "vitest";
import { LAYOUT } from "../../src/replica/replica.ts";

/** Gives the simulated nodes of this test file as many partitions as real nodes have. For claims that depend on that number, such as
 *  the sizes of tokens and frames. */
export function withRealLayout(): void {
  beforeAll(() => {
    vi.stubEnv("SIM_PARTITION_BITS", String(LAYOUT.partitionBits));
    return () => void vi.unstubAllEnvs();
  });
}
