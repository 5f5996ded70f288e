import { createServer, request, type Server } from "node:http";
import type { AddressInfo, Socket } from "node:net";
import { fileURLToPath } from "node:url";
import { build } from "rolldown";

// Pages for a browser, and proxies to nodes that can be cut.

export interface Served {
  readonly url: string;
  close(): void;
}

async function listen(server: Server): Promise<Served> {
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    close: () => server.close().closeAllConnections(),
  };
}

/** Serves files by their paths. */
export function serveFiles(files: Readonly<Record<string, string>>): Promise<Served> {
  return listen(
    createServer(({ url = "" }, answer) => {
      const [path = ""] = url.split("?");
      const type = path.endsWith(".js") ? "text/javascript" : "text/html";
      answer.writeHead(path in files ? 200 : 404, { "content-type": `${type}; charset=utf-8` }).end(files[path]);
    }),
  );
}

/** Bundles a script into one file, as an application would. */
export async function bundled(input: string): Promise<string> {
  const source = (name: string): string =>
    fileURLToPath(new URL(`../../src/client/offline/${name}.ts`, import.meta.url));
  const { output } = await build({
    input,
    platform: "browser",
    write: false,
    output: { codeSplitting: false },
    resolve: {
      alias: { "starlingdb/client/offline/react": source("react"), "starlingdb/client/offline": source("index") },
    },
    transform: { define: { "process.env.NODE_ENV": '"production"' }, jsx: { runtime: "automatic" } },
  });
  return output[0].code;
}

export interface Way extends Served {
  /** Nothing passes, and open connections break. */
  cut(): void;
  heal(): void;
  /** Decides for each batch that a node has answered whether the answer gets lost. */
  loses: () => boolean;
  readonly batches: { readonly name: string; readonly body: string }[];
  /** Hears the number of each part of an upload when its first bytes pass. */
  onPart: (part: number) => void;
  /** What nodes have told in streams of changes. */
  told: string;
  /** False: streams of changes stay open, and bring nothing. */
  tells: boolean;
}

export async function wayTo(node: string): Promise<Way> {
  const sockets = new Set<Socket>();
  let isCut = false;
  const server = createServer((asked, answer) => {
    const { method, url = "" } = asked;
    const { "accept-encoding": _, ...headers } = asked.headers;
    const parts: Buffer[] = [];
    asked.on("data", (part: Buffer) => parts.push(part));
    if (method === "PUT") asked.once("data", () => way.onPart(Number(/[?&]part=(\d+)/.exec(url)?.[1])));
    const on = request(node + url, { method, headers, agent: false }, (said) => {
      if (method === "POST") {
        way.batches.push({ name: String(headers["idempotency-key"]), body: String(Buffer.concat(parts)) });
        if (way.loses()) {
          // Half an answer: a browser would repeat a request by itself if it got nothing at all.
          answer.writeHead(200, { ...said.headers, "content-length": 99 });
          return void answer.write("{", () => answer.destroy());
        }
      }
      answer.writeHead(said.statusCode ?? 0, said.headers).flushHeaders();
      said.on("error", () => answer.destroy()).on("end", () => answer.end());
      said.on("data", (part: Buffer) => {
        const isFeed = url.startsWith("/v1/changes");
        if (isFeed) way.told += part;
        if (way.tells || !isFeed) answer.write(part);
      });
    });
    on.on("error", () => answer.destroy());
    answer.on("close", () => on.destroy());
    asked.pipe(on);
  });
  server.on("connection", (socket: Socket) => {
    if (isCut) socket.destroy();
    sockets.add(socket.on("close", () => sockets.delete(socket)));
  });
  const way: Way = {
    ...(await listen(server)),
    cut() {
      isCut = true;
      for (const socket of sockets) socket.destroy();
    },
    heal() {
      isCut = false;
    },
    loses: () => false,
    batches: [],
    onPart: () => {},
    told: "",
    tells: true,
  };
  return way;
}
