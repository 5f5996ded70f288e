import type { SettingName } from "../../../src/runtime/config/settings.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import { settingsOf } from "../../runtime/config/settings-of.ts";
import type { SimCluster, SimClusterOptions } from "../../sim/cluster.ts";
import { founded } from "../../sim/homes.ts";

// Simulated clusters whose nodes have the ports of gateways.

export type Settings = Partial<Record<SettingName, string>>;

/** `HOST` in a setting stands for each node's own address. */
export function withPorts(
  seed: number,
  settings: Settings,
  run: (c: SimCluster) => Promise<void>,
  options: Omit<SimClusterOptions, "seed"> = {},
): Promise<void> {
  const config = (base: Config): Config => {
    const own = Object.entries(settings).map(([name, text]) => [name, text.replace("HOST", base.client.bind.host)]);
    const values = settingsOf(Object.fromEntries(own));
    const clients = settings["security.clients"] ? values["security.clients"] : base.clients;
    return { ...base, settings: values, clients, client: { ...base.client, names: values["client.names"] } };
  };
  const whenFounded = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await run(c);
  };
  return inCluster(seed, whenFounded, { config, ...options });
}

export interface Reply {
  readonly status: number;
  readonly headers: Headers;
  readonly bytes: Buffer;
  readonly text: string;
}

export interface Sent {
  readonly body?: string | Uint8Array<ArrayBuffer>;
  readonly headers?: Readonly<Record<string, string>>;
  readonly timeoutMs?: number;
}

/** @param request as `GET /path` */
export async function askAt(
  c: SimCluster,
  node: string,
  port: number,
  request: string,
  sent: Sent = {},
): Promise<Reply> {
  const [method = "", path = ""] = request.split(" ");
  const { timeoutMs = 30_000, ...rest } = sent;
  const response = await c.kernel.httpFetch(
    { host: c.member(node).host, port },
    { method, path, ...rest },
    { timeoutMs },
  );
  const bytes = Buffer.from(await response.arrayBuffer());
  return { status: response.status, headers: response.headers, bytes, text: bytes.toString() };
}
