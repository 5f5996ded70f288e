import type { Rows } from "../row.ts";

// The commands that run nodes, and those that change or observe the cluster's members.

export const NODES: Rows = {};
