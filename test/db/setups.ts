import type { Context } from "../../src/db/context.ts";
import type { Database } from "../../src/db/database.ts";
import { EVERYBODY } from "../../src/security/auth/principal.ts";
import { makeNode, type Node } from "../api/http/harness.ts";
import { type RealNode, realNode } from "../api/http/real-node.ts";

// The three places where a bucket can live, as a caller of `Database` meets them. A suite runs each of its cases in all three:
// `describe.each(SETUPS)("$name", ({ open }) => …)`.

export interface Opened {
  readonly db: Database;
  /** The node around it: its HTTP API, its clock, and its replicas as if they were one. */
  readonly node: Node;
}

export interface Setup {
  readonly name: string;
  /** The shards of the home in which all buckets live; 0: there is no home. */
  readonly shards: number;
  /** @param index 0 or 1, for two owners that `exchange` their writes */
  open(index?: number): Opened;
  /** The same over real replicas without peers, for transactions, holds and expiry. */
  openReal(): Promise<{ readonly db: Database; readonly node: RealNode }>;
}

function setup(name: string, shards: number, holds: boolean): Setup {
  const open = (index = 0): Opened => {
    const node = makeNode(index, { shards, holds });
    return { db: node.app.parts.db, node };
  };
  const openReal: Setup["openReal"] = async () => {
    const node = await realNode({}, { shards, holds });
    return { db: node.app.parts.db, node };
  };
  return { name, shards, open, openReal };
}

export const SETUPS: readonly Setup[] = [
  setup("without a home", 0, false),
  setup("in a local shard", 1, true),
  setup("in four remote shards", 4, false),
];

/** The context of a caller who may do everything. */
export function contextWith(terms: Partial<Context> = {}): Context {
  return { caller: EVERYBODY, requestId: "request-1", from: "127.0.0.1", ...terms };
}
