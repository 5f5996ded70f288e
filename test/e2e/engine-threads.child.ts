import * as A from "@automerge/automerge";
import type { EngineName } from "../../src/replica/documents/engine.ts";
import { EngineThreadPool } from "../../src/replica/documents/threads/thread-pool.ts";
import { makeRealEnv } from "../../src/runtime/env/real/env.ts";

// A process with documents in threads, one of which gets an edit that takes too long. Prints what came of each step.

const nothing = (): void => {};
const log = { info: nothing, debug: nothing, error: nothing, warn: nothing, child: () => log };
const limits = { callMs: 60_000, callBytes: 2 ** 32 };
const threads = new EngineThreadPool({ ...makeRealEnv({ log }), log }, limits);
const small = A.getLastLocalChange(A.from({ text: "small" })) as Uint8Array;
const large = A.getLastLocalChange(A.from({ text: "a".repeat(60_000) })) as Uint8Array;

const open = async (key: string, name: EngineName, ...updates: readonly Uint8Array[]) =>
  (await threads.engineOf(name)).open(updates, key);
const saying = (done: Promise<unknown>): Promise<unknown> =>
  done.catch((error: unknown) => (error instanceof Error && "slug" in error ? error.slug : String(error)));

/** What an edit that takes too long is answered with. */
async function tryLarge(): Promise<unknown> {
  const heavy = await open("notes/heavy", "automerge", small);
  limits.callMs = 1;
  const said = await saying(heavy.apply(large));
  limits.callMs = 60_000;
  return said;
}

const other = await open("notes/other", "automerge", small);
let closed = 0;
other.onLost?.(() => closed++);
const first = await tryLarge();
const lost = await saying(other.json());
const again = await open("notes/other", "automerge", small);
const second = await tryLarge();
console.log(JSON.stringify({ first, lost, closed, second, kept: await saying(again.json()) }));
process.exit(0);
