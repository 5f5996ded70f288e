import { present } from "../../../kernel/assert.ts";
import { sleep } from "../../../runtime/async/sleep.ts";
import type { Config } from "../../../runtime/config/types.ts";
import type { Address, Env, HttpHandler, Network } from "../../../runtime/env/env.ts";

// An in-process node without a network, through which restored data is read with the ordinary API.

/** Starts a node on an Env. */
export type StartNode = (
  config: Config,
  env: Env,
  extras: { readonly keepsConflicts: true },
) => Promise<{ stop(): Promise<void> }>;

export interface PrivateNode {
  /** Sends a request to the node's API. @param path begins with a slash */
  send(path: string, request?: RequestInit): Promise<Response>;
  stop(): Promise<void>;
}

const READY_MS = 30_000;
const POLL_MS = 20;

/** Starts a node that nobody else can reach, because it has no sockets: only this process can read its data. */
export async function startPrivately(config: Config, env: Env, start: StartNode): Promise<PrivateNode> {
  let api: HttpHandler | null = null;
  const network = withoutSockets((handler) => {
    api = handler;
  });
  const node = await start(config, { ...env, network }, { keepsConflicts: true });
  const send = async (path: string, request: RequestInit = {}): Promise<Response> =>
    present(api, "a node that has started serves clients")(new Request(`http://localhost${path}`, request));
  const untilMs = env.clock.monotonicMs() + READY_MS;
  while ((await send("/health/ready")).status !== 200) {
    if (env.clock.monotonicMs() >= untilMs) {
      await node.stop();
      throw new Error("the temporary node that reads the restored data did not become ready");
    }
    await sleep(env.timers, POLL_MS);
  }
  return { send, stop: () => node.stop() };
}

/** A stub network: listening succeeds without opening a socket, and every outgoing connection fails. */
function withoutSockets(onApi: (handler: HttpHandler) => void): Network {
  const reject = (): Promise<never> => Promise.reject(new Error("this node has no network"));
  let port = 0;
  const listening = (local: Address): { readonly local: Address; close(): Promise<void> } => {
    port += 1;
    return { local: { host: local.host, port }, close: async () => {} };
  };
  return {
    bindDatagrams: async (local) => ({ ...listening(local), send: () => {}, receiveBufferBytes: 0, close: () => {} }),
    listen: async (local) => listening(local),
    connect: reject,
    serveHttp: async (local, handler) => {
      onApi(handler);
      return listening(local);
    },
    resolve: reject,
    resolveServices: reject,
    httpGet: reject,
  };
}
