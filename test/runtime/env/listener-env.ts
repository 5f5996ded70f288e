import type { Env } from "../../../src/runtime/env/env.ts";
import { makeRealEnv as makeFromSource } from "../../../src/runtime/env/real/env.ts";

// The real Env for tests of the HTTP listener, with or without a socket thread.

// This module starts a worker from a compiled file.
const COMPILED = new URL("../../../dist/src/runtime/env/real/env.js", import.meta.url).href;

/** Makes Envs in which each listener has a socket thread. */
export async function envsWithThreads(): Promise<typeof makeFromSource> {
  const compiled: { makeRealEnv: typeof makeFromSource } = await import(COMPILED);
  return (parts) => {
    const env = compiled.makeRealEnv({ ...parts, clientThreads: 1 });
    // Only a listener with a BufferedHandler gets a thread. This one leaves every request to Node's server.
    const serveHttp: Env["network"]["serveHttp"] = (local, handler, limits, whole, sockets) =>
      env.network.serveHttp(local, handler, limits, whole ?? (() => null), sockets);
    return { ...env, network: { ...env.network, serveHttp } };
  };
}

export const makeRealEnv: typeof makeFromSource =
  process.env.STARLING_CLIENT_THREADS === "1" ? await envsWithThreads() : makeFromSource;
