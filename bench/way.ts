import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";

/** A way to somebody's port that counts what passes, and may take its time. */
export class Way {
  readonly port: number;
  /** What the other end sent to those who connected. */
  answeredBytes = 0;
  /** What those sent who connected. */
  askedBytes = 0;
  connections = 0;
  readonly #server: Server;
  readonly #open = new Map<Socket, Socket>();

  private constructor(server: Server, port: number, target: number, delayMs: number) {
    this.#server = server;
    this.port = port;
    server.on("connection", (from) => this.#join(from, target, delayMs));
  }

  /** @param delayMs one way */
  static async open(port: number, target: number, delayMs = 0): Promise<Way> {
    const server = createServer({ noDelay: true });
    server.listen(port, "127.0.0.1");
    await once(server, "listening");
    return new Way(server, port, target, delayMs);
  }

  #join(from: Socket, target: number, delayMs: number): void {
    this.connections += 1;
    const to = connect({ host: "127.0.0.1", port: target, noDelay: true });
    this.#open.set(from, to);
    to.on("data", ({ length }) => {
      this.answeredBytes += length;
    });
    from.on("data", ({ length }) => {
      this.askedBytes += length;
    });
    if (delayMs === 0) from.pipe(to).pipe(from);
    else for (const [here, there] of [[from, to] as const, [to, from] as const]) passLater(here, there, delayMs);
    const end = (): void => {
      this.#open.delete(from);
      from.destroy();
      to.destroy();
    };
    for (const socket of [from, to]) socket.on("error", end).on("close", end);
  }

  close(): void {
    this.#server.close();
    for (const [from, to] of this.#open) {
      from.destroy();
      to.destroy();
    }
  }
}

/** Without back-pressure: for small traffic. */
function passLater(from: Socket, to: Socket, delayMs: number): void {
  from.on("data", (bytes) => {
    setTimeout(() => to.write(bytes), delayMs);
  });
}
