import { existsSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Member, until } from "./member.ts";

export function residentBytesOf({ pid }: Pick<Member, "pid">): number {
  return Number(/^VmRSS:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1]) * 1_024;
}

/** A node writes here how much memory it holds after a collection, when it gets SIGUSR2. */
const HELD_FILE = join(tmpdir(), `starling-bench-held-${process.pid}`);
const TELLS_HELD = `import { writeFileSync } from "node:fs";
  process.on("SIGUSR2", () => {
    gc();
    const { heapUsed, external } = process.memoryUsage();
    writeFileSync(${JSON.stringify(HELD_FILE)}, String(heapUsed + external));
  });`;

/** The runtime's flags that `heldBytesOf` needs. */
export const HELD_FLAGS: readonly string[] = [
  "--expose-gc",
  `--import=data:text/javascript,${encodeURIComponent(TELLS_HELD)}`,
];

/** Makes a node collect its garbage, and returns the size of the rest. Ask one node at a time. */
export async function heldBytesOf({ pid }: Pick<Member, "pid">): Promise<number> {
  process.kill(pid, "SIGUSR2");
  await until("the node tells its memory", async () => existsSync(HELD_FILE) && readFileSync(HELD_FILE).length > 0);
  const bytes = Number(readFileSync(HELD_FILE, "utf8"));
  rmSync(HELD_FILE);
  return bytes;
}
