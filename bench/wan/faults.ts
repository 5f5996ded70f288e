import { type Deployment, serverIn } from "./deployment.ts";
import { CENTRE, CITIES, EDGE, type Region } from "./geography.ts";
import type { DelayingProxy } from "./proxy.ts";

// Each fault strikes once in the region of the leader or primary, and once in another region.

export interface Fault {
  readonly name: string;
  /** Returns the function that ends the fault. */
  begin(proxy: DelayingProxy, deployment: Deployment): Promise<() => void>;
}

export const cutOff = (region: Region): Fault => ({
  name: `${CITIES[region]} cut off`,
  async begin(proxy) {
    proxy.cutOff(region);
    return () => proxy.heal();
  },
});

export const killed = (region: Region): Fault => ({
  name: `${CITIES[region]}'s node killed`,
  async begin(_, deployment) {
    const server = serverIn(deployment, region);
    await server.kill();
    return () => server.startAgain();
  },
});

/** @param count of the regions that the faults strike. With 1, they strike only the leader's region. */
export function faultsIn(count: number): Fault[] {
  const regions = [EDGE, CENTRE].slice(-count);
  return [...regions.map(cutOff), ...regions.map(killed)];
}
