import type { Rows } from "../row.ts";

// The commands apply, config, reload, schema, doc, pgp, services and lock.

export const APPLY: Rows = {};
