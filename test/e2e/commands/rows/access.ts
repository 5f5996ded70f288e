import type { Rows } from "../row.ts";

// The commands role, token, keys, security and audit.

export const ACCESS: Rows = {};
