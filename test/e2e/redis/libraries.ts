import { fileURLToPath } from "node:url";
import type { Client } from "../client-record.ts";

// What both tests of Redis' libraries share.

/** Contains the scripts, and the npm libraries that they import. */
export const FOLDER: string = fileURLToPath(new URL(".", import.meta.url));

/** What the npm libraries need, and how to install it. */
export const NPM_NEEDS: Readonly<Record<string, string>> = {
  [`${FOLDER}node_modules`]: "npm ci --prefix test/e2e/redis",
};

export function redisClient(name: string): Client {
  const triedIn = ["redis-clients", ...(name === "connect-redis" ? ["redis-clients-regions"] : [])];
  return { of: "Redis", name, triedIn, isOfGateway: true };
}
