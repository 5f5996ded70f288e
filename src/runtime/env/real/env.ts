import { hash, randomBytes } from "node:crypto";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { assert } from "../../../kernel/assert.ts";
import type { MemorySizes } from "../../../kernel/memory-sizes.ts";
import type { Rng } from "../../../kernel/rng.ts";
import { seededRng } from "../../../kernel/rng.ts";
import { textOf } from "../../../kernel/text-encoding.ts";
import { Semaphore } from "../../../storage/mutex.ts";
import type { CertificateFiles, Clock, Disk, Env, Log, StreamUse, Timer, Timers } from "../env.ts";
import { MemoryAccount } from "../memory-account.ts";
import { makeAead } from "./aead.ts";
import { realArchives } from "./backup-targets/targets.ts";
import { blobFiles } from "./blob-files.ts";
import { packing } from "./compression.ts";
import { cryptography } from "./cryptography.ts";
import { bindRealDatagrams } from "./datagrams.ts";
import { resolveReal, resolveRealServices } from "./dns.ts";
import { serveRealHttp } from "./http.ts";
import { getReal } from "./http-get.ts";
import { listeningSocketsFor } from "./listening.ts";
import { realMemory } from "./memory-limit.ts";
import { listenPostgres } from "./postgres.ts";
import { listenRedis } from "./redis.ts";
import { listStores, nodeDirOf, removeStore } from "./store-folders.ts";
import { connectReal, listenReal } from "./streams.ts";
import { Certificates } from "./tls.ts";
import { UnsentResponses } from "./unsent-responses.ts";
import { type KeySource, wrappingKeysFrom } from "./wrapping-keys.ts";

// Assembles the production Env from Node's clock, timers, sockets and files.

export interface RealParts {
  readonly log: Log;
  /** If given, clients and peers are connected through TLS. */
  readonly tls?: CertificateFiles | undefined;
  readonly keySource?: KeySource | undefined;
  /** If 1, the client port (the one with a BufferedHandler) gets a thread for its sockets and TLS. */
  readonly clientThreads?: number;
  /** Replaces the memory limit of the control group or the machine. */
  readonly memoryBytes?: number | null;
}

/** The Env of the real machine. A node's other uses of Node.js APIs are all in this folder and in storage/sqlite. */
export function makeRealEnv(parts: RealParts): Env {
  const { log, clientThreads = 0 } = parts;
  const certificates = parts.tls && new Certificates(parts.tls, log);
  const memory = realMemory(parts.memoryBytes);
  const account = new MemoryAccount(memory.sizes);
  const unsent = new UnsentResponses(account, timers);
  const certificatesFor = (use: StreamUse | undefined): Certificates | undefined =>
    use === "peers" ? certificates : undefined;
  const listeningSockets = listeningSocketsFor(memory.limitBytes);
  return {
    clock,
    timers,
    rng: systemRng(),
    network: {
      bindDatagrams: (local, onPacket) => bindRealDatagrams(local, onPacket, log),
      listen(local, onStream, use) {
        if (use === "postgres") return listenPostgres(local, onStream, log, certificates);
        if (use === "redis") return listenRedis({ local, sockets: listeningSockets }, onStream, log, certificates);
        return listenReal(local, onStream, log, certificatesFor(use));
      },
      connect: (to, timeoutMs, use) => connectReal(to, timeoutMs, certificatesFor(use)),
      serveHttp: (local, handler, limits, buffered, sockets) =>
        serveRealHttp(
          { local, sockets: listeningSockets },
          { handler, buffered, sockets, certificates, unsent, hasThread: buffered && clientThreads > 0 },
          limits,
          log,
        ),
      resolve: resolveReal,
      resolveServices: resolveRealServices,
      httpGet: getReal,
    },
    disk: realDisk(memory.sizes, new Semaphore(memory.sizes.blobWriters)),
    account,
    archives: realArchives,
    sha256,
    cryptography,
    aead: makeAead(() => randomBytes(12)),
    secretBytes: (length) => new Uint8Array(randomBytes(length)),
    memory,
    log,
    packing,
    ...(parts.keySource && { wrappingKeys: wrappingKeysFrom(parts.keySource) }),
    ...(certificates && { certificates }),
  };
}

const SHA256_BYTES = 32;

// Node's hash is returned as a string. A Buffer for each hash has memory outside the heap, and creating and collecting that takes longer
// than the hash itself (measured: 1.2 to 2.4 µs instead of 0.6).
export function sha256(bytes: Uint8Array): Uint8Array {
  const text = hash("sha256", bytes, "binary");
  const out = new Uint8Array(SHA256_BYTES);
  for (let i = 0; i < SHA256_BYTES; i++) out[i] = text.charCodeAt(i);
  return out;
}

const clock: Clock = { wallMs: () => Date.now(), monotonicMs: () => performance.now() };

/** setTimeout takes 32 bits; more would fire at once. */
const TIMEOUT_MS_MAX = 2 ** 31 - 1;

/** libuv counts whole ms of loop time, so a timeout may fire a fraction early and must be re-armed. Timers that are due later could
 *  then overtake it, so they first fire the earlier timers in this set. */
const rearmed = new Set<{ readonly dueMs: number; readonly fire: () => void }>();

const timers: Timers = {
  after(delayMs: number, call: () => void): Timer {
    assert(delayMs >= 0, "a timer's delay is a number that is not negative");
    let isCancelled = false;
    const cancel = (): void => {
      isCancelled = true;
      clearTimeout(handle);
      rearmed.delete(timer);
    };
    const fire = (): void => {
      cancel();
      call();
    };
    const timer = { dueMs: performance.now() + delayMs, fire };
    const wait = (): void => {
      const leftMs = timer.dueMs - performance.now();
      if (leftMs > 0) {
        rearmed.add(timer);
        handle = setTimeout(wait, Math.min(Math.ceil(leftMs), TIMEOUT_MS_MAX));
        return;
      }
      for (const earlier of rearmed) if (earlier.dueMs < timer.dueMs) earlier.fire();
      if (!isCancelled) fire();
    };
    let handle = setTimeout(wait, Math.min(Math.ceil(delayMs), TIMEOUT_MS_MAX));
    return { cancel };
  },
  soon(call: () => void): void {
    setImmediate(call);
  },
};

const realDisk = (sizes: MemorySizes, blobWriters: Semaphore): Disk => ({
  // Loaded when needed: the CLI and tests of the network have no use for SQLite's native part.
  async openStore(dataDir: string, use?: "shard") {
    const { openSqliteStore } = await import("../../../storage/sqlite/store.ts");
    const nodeDir = use === "shard" ? nodeDirOf(dataDir) : dataDir;
    return openSqliteStore({ dataDir, nodeDir, nowMs: clock.wallMs, isSmall: use === "shard", sizes });
  },
  async peekSettings(dataDir: string) {
    const { peekSettings } = await import("../../../storage/sqlite/read-settings.ts");
    return peekSettings(dataDir);
  },
  listStores,
  removeStore,
  openBlobs: (dataDir) => blobFiles(join(dataDir, "chunks"), blobWriters),
  async openRaftStore(dataDir: string) {
    const { openSqliteRaft } = await import("../../../storage/sqlite/raft-store.ts");
    return openSqliteRaft(dataDir);
  },
  async readText(path: string, bytesMax: number) {
    const file = await open(path).catch((error: NodeJS.ErrnoException) => {
      throw new Error(`cannot read ${path}: ${error.code ?? error.message}`);
    });
    try {
      const { buffer, bytesRead } = await file.read(Buffer.alloc(bytesMax + 1), 0, bytesMax + 1, 0);
      if (bytesRead > bytesMax) throw new Error(`${path} has more than ${bytesMax} bytes`);
      return textOf(buffer.subarray(0, bytesRead));
    } finally {
      await file.close();
    }
  },
});

function systemRng(): Rng {
  const seed = randomBytes(8);
  return seededRng(seed.readUInt32LE(0) + (seed.readUInt32LE(4) % 2 ** 21) * 2 ** 32);
}
