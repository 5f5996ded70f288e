import type { Config } from "../../runtime/config/types.ts";
import type { Env, Listener } from "../../runtime/env/env.ts";
import { clientLimits } from "../listener/limits.ts";
import type { App } from "./app.ts";

/** Opens the client port. */
export function serveClients(config: Config, { network }: Env, app: App): Promise<Listener> {
  return network.serveHttp(config.client.bind, app.fetch, clientLimits(config), app.answer, app.sockets);
}
