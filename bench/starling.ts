import { join } from "node:path";
import { Connection as Database } from "../src/storage/sqlite/connection.ts";
import type { BenchNode } from "./nodes.ts";
import { type Client, type Framing, openConnection, type System, send, withClients } from "./system.ts";
import { FETCH_HEADERS, newKey, newValue, Session } from "./workloads.ts";

// Starling as a system under load. Its requests are those of the client library.

export const BUCKET = "bench";
const WARM_UP_CLIENTS = 16;
const HEAD_END = "\r\n\r\n";
const LAST_CHUNK = `\r\n0${HEAD_END}`;

export interface StarlingClient extends Client {
  add(set: string, elements: readonly string[]): Promise<Buffer>;
}

const HTTP: Framing = {
  lengthOf(bytes) {
    const headEnd = bytes.indexOf(HEAD_END);
    if (headEnd < 0) return Number.POSITIVE_INFINITY;
    const head = bytes.toString("latin1", 0, headEnd);
    if (!/^transfer-encoding:/im.test(head))
      return headEnd + HEAD_END.length + Number(/^content-length: (\d+)/im.exec(head)?.[1] ?? 0);
    const last = bytes.indexOf(LAST_CHUNK, headEnd);
    return last < 0 ? Number.POSITIVE_INFINITY : last + LAST_CHUNK.length;
  },
  isLast: () => true,
};

function linesOf(headers: Readonly<Record<string, string>>): string {
  let lines = "";
  for (const name in headers) lines += `${name}: ${headers[name]}\r\n`;
  return lines;
}

/** @param writeQuery of each PUT, such as `?w=quorum` */
export async function connectStarling(url: string, writeQuery = ""): Promise<StarlingClient> {
  const { ask, close } = await openConnection(url, HTTP);
  const session = new Session();
  const always = linesOf({ host: new URL(url).host, ...FETCH_HEADERS });
  const request = async (line: string, headers: string, body = ""): Promise<Buffer> => {
    const [response] = (await ask(`${line} HTTP/1.1\r\n${always}${headers}\r\n${body}`)) as [Buffer];
    const head = response.toString("latin1", 0, response.indexOf(HEAD_END));
    if (!head.startsWith("HTTP/1.1 2")) throw new Error(`${line}: ${response}`);
    session.keep(/^starling-session: (.*)/im.exec(head)?.[1]);
    return response;
  };
  const write = (line: string, body: string, more = ""): Promise<Buffer> =>
    request(line, `${linesOf(session.writeHeaders())}${more}content-length: ${Buffer.byteLength(body)}\r\n`, body);
  const read = (path: string, query = ""): Promise<Buffer> => {
    const headers = linesOf(session.readHeaders());
    return request(`GET /v1/kv/${BUCKET}${path}?${query}${headers && "&r=session"}`, headers);
  };
  return {
    put: (key, value) => write(`PUT /v1/kv/${BUCKET}/${key}${writeQuery}`, value),
    get: (key) => read(`/${key}`),
    scan: (prefix, limit) => read("", `values&limit=${limit}&prefix=${prefix}`),
    add: (set, elements) =>
      write(
        `POST /v1/ops/${BUCKET}/${set}`,
        JSON.stringify({ ops: [{ op: "add", elements }] }),
        "prefer: return=minimal\r\n",
      ),
    close,
  };
}

/** The first node takes all requests. */
export function starlingOf(nodes: readonly BenchNode[]): System<StarlingClient> {
  const first = nodes[0] as BenchNode;
  return {
    name: "Starling",
    processes: nodes,
    connect: () => connectStarling(first.url),
    storedBytes: () => storedBytes(first),
  };
}

/** Writes so many new keys, as fast as the node takes them. */
export async function putNewKeys({ url }: Pick<BenchNode, "url">, count: number): Promise<void> {
  await withClients({ connect: () => connectStarling(url) }, WARM_UP_CLIENTS, (clients) =>
    send(clients, count, (client) => client.put(newKey(), newValue())),
  );
}

/** Stops the node, and deletes from its file what the node would delete within two days: the log, and the receipts of requests. */
async function storedBytes(node: BenchNode): Promise<{ firstDay: number; later: number }> {
  await node.stop();
  const firstDay = await usedBytesOf(node);
  await withDataFile(node, (file) => file.exec(`DELETE FROM log; DELETE FROM rows WHERE bucket <> '${BUCKET}'`));
  return { firstDay, later: await usedBytesOf(node) };
}

/** The bytes that a stopped node uses in its file. The size of the file also counts free pages, which new data fills first. */
export async function usedBytesOf(node: BenchNode): Promise<number> {
  const sql = `SELECT (page_count - freelist_count) * page_size AS bytes
    FROM pragma_page_count, pragma_freelist_count, pragma_page_size`;
  return (await withDataFile(node, (file) => file.one<{ bytes: number }>(sql))).bytes;
}

async function withDataFile<T>({ dataDir }: BenchNode, use: (file: Database) => Promise<T>): Promise<T> {
  const file = await Database.open(join(dataDir, "data.db"), "write");
  try {
    return await use(file);
  } finally {
    await file.close();
  }
}
