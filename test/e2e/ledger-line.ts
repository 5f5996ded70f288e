import { connect, createServer, type Server, type Socket } from "node:net";
import type { Rng } from "../../src/kernel/rng.ts";
import type { RealNode } from "./cluster.ts";
import { credentialsFor, introduce } from "./secured.ts";

/** Of all pieces of requests and of answers that pass a line: with this chance its connection breaks instead. More breaks
 *  make more repetitions, and fewer requests in the same time. */
const LOST = { request: 0.03, answer: 0.08 };

/** The way from clients to one node, on which connections break: before a request has arrived, in its middle, or when its
 *  answer is on the way back. */
export class Line {
  readonly node: RealNode;
  readonly url: string;
  readonly lost = { requests: 0, answers: 0 };
  readonly #rng: Rng;
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();

  private constructor(node: RealNode, port: number, rng: Rng) {
    this.node = node;
    this.#rng = rng;
    this.url = node.url.replace(/\d+$/, String(port));
    this.#server = createServer((client) => this.#join(client));
  }

  static async open(node: RealNode, port: number, rng: Rng): Promise<Line> {
    const line = new Line(node, port, rng);
    await new Promise<void>((resolve, reject) => {
      line.#server.once("error", reject).listen(port, node.host, resolve);
    });
    const { STARLING_CA: ca } = credentialsFor(node.url);
    if (ca !== undefined) introduce(line.url, { dataDir: node.dataDir, ca });
    return line;
  }

  #join(client: Socket): void {
    const node = connect(this.node.ports.client, this.node.host);
    const both = [client, node];
    const end = (): void => {
      for (const socket of both) {
        socket.destroy();
        this.#sockets.delete(socket);
      }
    };
    for (const socket of both) {
      this.#sockets.add(socket);
      socket.setNoDelay(true).on("error", end).on("close", end);
    }
    client.on("data", (bytes: Buffer) => {
      if (this.#rng.unit() >= LOST.request) return node.write(bytes);
      this.lost.requests += 1;
      return end();
    });
    node.on("data", (bytes: Buffer) => {
      if (this.#rng.unit() >= LOST.answer) return client.write(bytes);
      this.lost.answers += 1;
      return end();
    });
  }

  async close(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    await new Promise((resolve) => this.#server.close(resolve));
  }
}
