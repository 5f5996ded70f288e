import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { Conversation } from "../../api/redis/resp.ts";
import { ANSWER_MS, freePorts, RealCluster, until } from "../cluster.ts";

// A real node and a real Valkey, and raw connections to them.

export type Client = Conversation & { readonly socket: Socket };

export async function connectTo(port: number): Promise<Client> {
  const socket = connect({ host: "127.0.0.1", port, noDelay: true });
  await once(socket, "connect");
  const conversation = new Conversation((bytes) => {
    if (socket.writableCorked === 0) {
      socket.cork();
      process.nextTick(() => socket.uncork());
    }
    socket.write(bytes);
  });
  socket.on("data", (bytes: Buffer) => conversation.onData(bytes));
  socket.on("close", () => conversation.onClose());
  socket.on("error", () => {}); // `close` follows
  return Object.assign(conversation, { socket });
}

export async function startNode(env: Record<string, string> = {}): Promise<{ cluster: RealCluster; port: number }> {
  const cluster = await RealCluster.make(["eu"], { secured: false });
  const [port = 0] = await freePorts(1);
  await cluster.startAll({ STARLING_REDIS_BIND: `127.0.0.1:${port}`, ...env });
  await cluster.founded();
  return { cluster, port };
}

/** @param dir where SAVE writes dump.rdb */
export async function startValkey(dir: string): Promise<{ process: ChildProcess; port: number }> {
  const [port = 0] = await freePorts(1);
  const child = spawn("valkey-server", ["--bind", "127.0.0.1", "--port", `${port}`, "--dir", dir, "--save", ""]);
  let log = "";
  child.stdout.on("data", (bytes: Buffer) => {
    log += bytes.toString();
  });
  await until("Valkey listens", async () => log.includes("Ready to accept connections"), ANSWER_MS);
  return { process: child, port };
}
