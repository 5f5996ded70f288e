import type { World } from "../../world/world.ts";
import type { QueryMachine } from "../machine.ts";
import { QueryProcess } from "./engine.ts";
import { SqliteTables } from "./table-files.ts";

/** The tables of a real node: they are stored beside its data, and queried in a process of their own. */
export function sqliteQueries(dataDir: string, world: Pick<World, "timers" | "log">): QueryMachine {
  return { files: new SqliteTables(dataDir, world.log), engine: new QueryProcess(dataDir, world) };
}
