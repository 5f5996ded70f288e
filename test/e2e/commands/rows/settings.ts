import type { Rows } from "../row.ts";

// The commands issuer, limits, policy, bucket, home, move, rebalance, table and query.

export const SETTINGS: Rows = {};
