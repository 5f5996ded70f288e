import { sleep } from "../member.ts";
import { newKey, PADDING } from "../workloads.ts";
import type { KeyClient, Mode } from "./deployment.ts";
import { nearestFirst, type Region } from "./geography.ts";

// An application in one region. Its policy is the same for all systems: it sends each request to the nearest server
// that can serve it, tries the next one after an error, and gives up when the timeout has passed.

/** For a write and its read together. */
export const TIMEOUT_MS = 2_000;
/** The pause between two reads that wait for a value. */
export const POLL_MS = 5;
/** Enough for the requests that overlap without a fault, so that none of them waits for a handshake. */
const SPARE_CONNECTIONS = 4;

export interface Timing {
  readonly writeMs: number;
  readonly readMs: number;
}

export interface ClientOptions {
  readonly region: Region;
  readonly mode: Mode;
  readonly writable: readonly Region[];
  /** Where this client reaches the server of each region. */
  readonly urls: ReadonlyMap<Region, string>;
  /** The client adds the key of each acknowledged write. */
  readonly acknowledged: string[];
}

/** A write and its read share their connections, and thereby Starling's session token. */
interface Operation {
  readonly connections: Map<Region, KeyClient>;
  isOver: boolean;
}

export const valueFor = (key: string): string => `"${key}${PADDING}"`;

export async function has(client: KeyClient, key: string): Promise<boolean> {
  return (await client.get(key)).includes(valueFor(key));
}

export class RegionalClient {
  readonly #options: ClientOptions;
  readonly #readAt: readonly Region[];
  readonly #writeAt: readonly Region[];
  readonly #idle = new Map<Region, KeyClient[]>();

  constructor(options: ClientOptions) {
    this.#options = options;
    this.#readAt = nearestFirst(options.region);
    this.#writeAt = this.#readAt.filter((region) => options.writable.includes(region));
  }

  /** Opens connections to the servers that the client prefers. */
  async open(): Promise<void> {
    const preferred = new Set([this.#writeAt, this.#readAt].flatMap((servers) => servers.slice(0, 1)));
    const openOne = async (server: Region): Promise<void> => {
      const connection = await this.#connect(server);
      await connection.get(newKey());
      this.#release(server, connection);
    };
    await Promise.all(Array.from({ length: SPARE_CONNECTIONS }, () => [...preferred].map(openOne)).flat());
  }

  /** Writes a new key and reads it back. Returns nothing if that failed, or took too long. */
  async writeAndRead(key = newKey()): Promise<Timing | undefined> {
    const operation: Operation = { connections: new Map(), isOver: false };
    let timer: NodeJS.Timeout | undefined;
    const timeout = new Promise<undefined>((resolve) => {
      timer = setTimeout(() => resolve(undefined), TIMEOUT_MS);
    });
    const timing = await Promise.race([this.#perform(operation, key), timeout]);
    clearTimeout(timer);
    operation.isOver = true;
    for (const [server, connection] of operation.connections) {
      if (timing) this.#release(server, connection);
      else connection.close();
    }
    return timing;
  }

  close(): void {
    for (const connection of [...this.#idle.values()].flat()) connection.close();
    this.#idle.clear();
  }

  async #perform(operation: Operation, key: string): Promise<Timing | undefined> {
    const startMs = performance.now();
    if (!(await this.#atNearest(operation, this.#writeAt, (client) => client.put(key, valueFor(key)))))
      return undefined;
    const writtenMs = performance.now();
    this.#options.acknowledged.push(key);
    // Only a replica of PostgreSQL can lack the value. A closed connection ends the loop.
    const read = async (client: KeyClient): Promise<void> => {
      while (!(await has(client, key))) await sleep(POLL_MS);
    };
    if (!(await this.#atNearest(operation, this.#readAt, read))) return undefined;
    return { writeMs: writtenMs - startMs, readMs: performance.now() - writtenMs };
  }

  /** Returns whether one of the servers has served the request. */
  async #atNearest(
    operation: Operation,
    servers: readonly Region[],
    request: (client: KeyClient) => Promise<unknown>,
  ): Promise<boolean> {
    for (const server of servers) {
      if (operation.isOver) break;
      let connection = operation.connections.get(server) ?? this.#idle.get(server)?.shift();
      try {
        connection ??= await this.#connect(server);
        if (operation.isOver) throw new Error("the connection came too late");
        operation.connections.set(server, connection);
        await request(connection);
        return true;
      } catch {
        connection?.close();
        operation.connections.delete(server);
      }
    }
    return false;
  }

  #connect(server: Region): Promise<KeyClient> {
    return this.#options.mode.connect(this.#options.urls.get(server) as string);
  }

  #release(server: Region, connection: KeyClient): void {
    this.#idle.set(server, [...(this.#idle.get(server) ?? []), connection]);
  }
}
