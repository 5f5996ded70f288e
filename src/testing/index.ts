// `starlingdb/testing`: a real cluster of three regions for an application's tests, with users, devices and network
// partitions.

import type { Configuration } from "../client/app/configuration.ts";
import { Cluster } from "./cluster.ts";
import type { Declared, TestCluster } from "./types.ts";

export type * from "./types.ts";

/** Starts the regions eu, us and ap on free ports. Resolves when each node has the application's configuration. */
export function startCluster(app: Declared | Configuration, ...more: never[]): Promise<TestCluster> {
  return more.length > 0 ? Promise.reject(new TypeError("startCluster takes no options")) : Cluster.start(app);
}
