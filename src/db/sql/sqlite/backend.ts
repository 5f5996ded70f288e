import { sizesOf } from "../../../kernel/memory-sizes.ts";
import type { Env } from "../../../runtime/env/env.ts";
import type { QueryBackend } from "../backend.ts";
import { QueryProcess } from "./engine.ts";
import { SqliteTables } from "./table-files.ts";

// The SQLite implementation of the interface in ../backend.ts.

/** The tables of a real node: they are stored beside its data, and queried in a process of their own. */
export function sqliteQueries(dataDir: string, env: Pick<Env, "timers" | "log" | "memory" | "account">): QueryBackend {
  const files = new SqliteTables(dataDir, env.log, { copiersMax: sizesOf(env).sqlCopiers });
  return { files, engine: new QueryProcess(dataDir, env) };
}
