import type { Engine, EngineName } from "./engine.ts";

// Lazy loading of the document engines, so that a node without documents doesn't pay for them.

/** Gives access to the libraries, wherever they run. */
export interface Engines {
  engineOf(name: EngineName): Promise<Engine>;
  stop?(): void;
}

/** A library in this thread. It is loaded when the first document needs it, as that takes time and memory. */
export async function engineOf(name: EngineName): Promise<Engine> {
  return name === "yjs" ? (await import("./yjs.ts")).yjs : (await import("./automerge.ts")).automerge;
}
