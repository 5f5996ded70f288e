import { once } from "node:events";
import { connect, type Socket } from "node:net";
import type { Member } from "./member.ts";

// What a benchmark needs to know of a database, and a load generator that treats all databases alike. Its clients only find the end
// of a response, and don't decode it. Client libraries differ too much in their costs, and some take more time than their server.

/** One connection, with one request at a time. Each call rejects if the server refuses it, and returns the raw response. */
export interface Client {
  put(key: string, value: string): Promise<Buffer>;
  get(key: string): Promise<Buffer>;
  /** Reads the first records with this prefix, with their values. */
  scan(prefix: string, limit: number): Promise<Buffer>;
  close(): void;
}

export interface System<C extends Client = Client> {
  readonly name: string;
  readonly processes: readonly Member[];
  connect(): Promise<C>;
  /** The size of its records and indexes, without write-ahead logs. It may stop the system. */
  storedBytes(): Promise<{ readonly firstDay: number; readonly later: number }>;
}

/** How a protocol divides the bytes from a server. */
export interface Framing {
  /** The length of the first frame; more than `bytes.length` if it is incomplete. */
  lengthOf(bytes: Buffer): number;
  /** Whether this frame ends a response. It may reply to the frame. */
  isLast(frame: Buffer, socket: Socket): boolean;
}

export interface Connection {
  /** Returns the frames up to the end of the response. */
  ask(request: Buffer | string): Promise<Buffer[]>;
  close(): void;
}

export async function openConnection(url: string, { lengthOf, isLast }: Framing): Promise<Connection> {
  const { hostname, port } = new URL(url);
  const socket = connect({ host: hostname, port: Number(port), noDelay: true });
  await once(socket, "connect");
  let rest: Buffer = Buffer.alloc(0);
  let frames: Buffer[] = [];
  let waiting: { resolve(frames: Buffer[]): void; reject(error: Error): void } | undefined;
  const closed = (): Error => new Error(`${url} has closed the connection`);
  socket.on("error", (error) => waiting?.reject(error));
  socket.on("close", () => waiting?.reject(closed()));
  socket.on("data", (chunk: Buffer) => {
    rest = rest.length > 0 ? Buffer.concat([rest, chunk]) : chunk;
    for (let length = lengthOf(rest); length <= rest.length; length = lengthOf(rest)) {
      const frame = rest.subarray(0, length);
      rest = rest.subarray(length);
      frames.push(frame);
      if (!isLast(frame, socket)) continue;
      waiting?.resolve(frames);
      frames = [];
    }
  });
  return {
    ask: (request) =>
      new Promise((resolve, reject) => {
        waiting = { resolve, reject };
        if (socket.destroyed) reject(closed());
        else socket.write(request);
      }),
    close: () => socket.destroy(),
  };
}

/** Opens so many clients for the duration of `use`. */
export async function withClients<C extends Client, T>(
  system: Pick<System<C>, "connect">,
  count: number,
  use: (clients: C[]) => Promise<T>,
): Promise<T> {
  const clients = await Promise.all(Array.from({ length: count }, () => system.connect()));
  try {
    return await use(clients);
  } finally {
    for (const client of clients) client.close();
  }
}

/** Sends the requests 0 to `count` - 1, each through the next client that is free. Returns their latencies in ms. */
export async function send<C extends Client>(
  clients: readonly C[],
  count: number,
  request: (client: C, n: number) => Promise<unknown>,
): Promise<number[]> {
  const latenciesMs: number[] = [];
  let next = 0;
  const work = async (client: C): Promise<void> => {
    while (next < count) {
      const sentMs = performance.now();
      await request(client, next++);
      latenciesMs.push(performance.now() - sentMs);
    }
  };
  await Promise.all(clients.map(work));
  return latenciesMs;
}
