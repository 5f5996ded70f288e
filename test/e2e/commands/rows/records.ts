import type { Rows } from "../row.ts";

// The commands kv, hold, import, export, history, conflicts and explain.

export const RECORDS: Rows = {};
