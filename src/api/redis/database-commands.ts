import type { Context } from "../../db/api.ts";
import type { Words } from "./command-reader.ts";
import type { Hold, Reply } from "./replies.ts";

// The interface of keyspace.ts. The table of commands depends only on this, because holders load the table, and the
// implementation sends calls to holders.

/** A client's database. */
export interface Scope {
  readonly context: Context;
  readonly bucket: string;
}

export interface DatabaseCommands {
  scan(scope: Scope, args: Words): Promise<Reply>;
  keys(scope: Scope, pattern: string, hold: Hold): Promise<Reply>;
  size(scope: Scope): Promise<Reply>;
  flush(scope: Scope, options: Words): Promise<Reply>;
}
