import { once } from "node:events";
import { createServer, request } from "node:http";
import { freePorts } from "./cluster.ts";

export interface Balancer {
  readonly url: string;
  /** Each request that was answered. Clients repeat failed requests without a word, so only this list shows them. */
  readonly seen: { readonly method: string; readonly path: string; readonly status: number }[];
  close(): void;
}

/** Sends each request to the next of these ports of this machine. */
export async function openBalancer(ports: readonly number[]): Promise<Balancer> {
  const seen: Balancer["seen"] = [];
  let turns = 0;
  const server = createServer((incoming, outgoing) => {
    const { method = "", url: path = "", headers } = incoming;
    const port = ports[turns++ % ports.length];
    const onward = request({ host: "127.0.0.1", port, method, path, headers, agent: false }, (answer) => {
      const { statusCode: status = 502 } = answer;
      seen.push({ method, path, status });
      const { connection: _, ...kept } = answer.headers;
      answer.on("error", () => outgoing.destroy()).pipe(outgoing.writeHead(status, kept));
    });
    incoming.pipe(onward).on("error", () => {
      seen.push({ method, path, status: 502 });
      outgoing.destroy();
    });
  });
  const [port] = await freePorts(1);
  await once(server.listen(port, "127.0.0.1"), "listening");
  return { url: `http://127.0.0.1:${port}`, seen, close: () => server.close().closeAllConnections() };
}
