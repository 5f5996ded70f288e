import type { Rows } from "../row.ts";

// The commands backup and restore.

export const BACKUPS: Rows = {};
