import { present } from "../../../core/kernel/assert.ts";
import { sleep } from "../../../runtime/async/sleep.ts";
import type { Config } from "../../../runtime/config/types.ts";
import type { Address, Env, HttpHandler, Network } from "../../../runtime/env/env.ts";

// An in-process node without a network, through which restored data is read with the ordinary API.

/** Starts a node on an Env. */
export type StartNode = (config: Config, env: Env) => Promise<{ stop(): Promise<void> }>;

export interface PrivateNode {
  /** Asks the node's API. @param path begins with a slash */
  ask(path: string, request?: RequestInit): Promise<Response>;
  stop(): Promise<void>;
}

const READY_MS = 30_000;
const LOOK_MS = 20;

/** Starts a node that nobody else can reach, because it has no sockets: only this process can read its data. */
export async function startPrivately(config: Config, env: Env, start: StartNode): Promise<PrivateNode> {
  let api: HttpHandler | null = null;
  const network = withoutSockets((handler) => {
    api = handler;
  });
  const node = await start(config, { ...env, network });
  const ask = async (path: string, request: RequestInit = {}): Promise<Response> =>
    present(api, "a node that has started serves clients")(new Request(`http://localhost${path}`, request));
  const untilMs = env.clock.monotonicMs() + READY_MS;
  while ((await ask("/health/ready")).status !== 200) {
    if (env.clock.monotonicMs() >= untilMs) {
      await node.stop();
      throw new Error("a node on the restored data didn't get ready");
    }
    await sleep(env.timers, LOOK_MS);
  }
  return { ask, stop: () => node.stop() };
}

/** A network on which nobody is. */
function withoutSockets(onApi: (handler: HttpHandler) => void): Network {
  const nobody = (): Promise<never> => Promise.reject(new Error("this node has no network"));
  let port = 0;
  const listening = (local: Address): { readonly local: Address; close(): Promise<void> } => {
    port += 1;
    return { local: { host: local.host, port }, close: async () => {} };
  };
  return {
    bindDatagrams: async (local) => ({ ...listening(local), send: () => {}, receiveBufferBytes: 0, close: () => {} }),
    listen: async (local) => listening(local),
    connect: nobody,
    serveHttp: async (local, handler) => {
      onApi(handler);
      return listening(local);
    },
    resolve: nobody,
    resolveServices: nobody,
    httpGet: nobody,
  };
}
