import { fileURLToPath } from "node:url";
import type { Client } from "../client-record.ts";

// What the tests of Redis' libraries share.

/** Contains the scripts, and the npm libraries that they import. */
export const FOLDER: string = fileURLToPath(new URL(".", import.meta.url));

/** What the npm libraries need, and how to install it. */
export const NPM_NEEDS: Readonly<Record<string, string>> = {
  [`${FOLDER}node_modules`]: "npm ci --prefix test/e2e/redis",
};

/** The libraries that also run in three regions, each with its test file. */
const IN_REGIONS: Readonly<Record<string, string>> = {
  "connect-redis": "redis-clients-regions",
  "rate-limiter-flexible": "redis-limiters-and-broadcasts",
  redlock: "redis-limiters-and-broadcasts",
  "@socket.io/redis-adapter": "redis-limiters-and-broadcasts",
};

export function redisClient(name: string): Client {
  const triedIn = ["redis-clients", IN_REGIONS[name] ?? []].flat();
  return { of: "Redis", name, triedIn, isOfGateway: true };
}
