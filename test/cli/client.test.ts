import { once } from "node:events";
import { createServer, type IncomingMessage, type RequestListener, type Server } from "node:http";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { CliError } from "../../src/cli/framework/exit.ts";
import { keyPath, NodeClient } from "../../src/cli/framework/http-client.ts";
import type { LineBlock } from "../../src/cli/import/lines.ts";
import { importBlocks } from "../../src/cli/import/stream.ts";
import { fromBase64Url, fromUtf8 } from "../../src/kernel/bytes.ts";

describe("paths of keys", () => {
  test("slashes stay, everything else is encoded", () => {
    expect(keyPath("/v1/kv", "b", "AT/02/Bleiburg/Pliberk@46.59,14.79889")).toBe(
      "/v1/kv/b/AT/02/Bleiburg/Pliberk%4046.59%2C14.79889",
    );
    expect(keyPath("/v1/kv", "b", "a b?c#d%e")).toBe("/v1/kv/b/a%20b%3Fc%23d%25e");
    expect(keyPath("/v1/ops", "b", "ä", { w: "all" })).toBe("/v1/ops/b/%C3%A4?w=all");
  });

  test.each(["", ".", "..", "a/../b", "./a", "a/."])("key %j, which a URL would change, travels as key64", (key) => {
    const url = new URL(`http://x${keyPath("/v1/kv", "b", key)}`);
    expect(url.pathname).toBe("/v1/kv/b");
    expect(fromUtf8(fromBase64Url(url.searchParams.get("key64") ?? "!"))).toBe(key);
  });

  test("any other key survives URL parsing", () => {
    for (const key of ["//", "a//b", "/a", "a/", "...", "%2e%2e", "\u0000", "🐦"]) {
      const { pathname } = new URL(`http://x${keyPath("/v1/kv", "b", key)}`);
      expect(decodeURIComponent(pathname.slice("/v1/kv/b/".length))).toBe(key);
    }
  });
});

describe("a node that is not there", () => {
  test("nobody at the address is exit code 5, with a hint", async () => {
    const failure = await new NodeClient("http://127.0.0.1:1/").get("/cluster/status").catch((error: unknown) => error);
    expect(failure).toBeInstanceOf(CliError);
    expect(failure).toMatchObject({ exitCode: 5, message: expect.stringContaining("cannot reach http://127.0.0.1:1") });
  });

  test.each(["127.0.0.1:7011", "localhost:7011", "[::1]:7011"])("%s, as tables show it, is http", (address) => {
    expect(new NodeClient(address).url).toBe(`http://${address}`);
  });

  test.each(["127.0.0.1", "ftp://x", "", "http://", "eu:port", "x:99999"])("%j is no address: exit code 2", (url) => {
    expect(() => new NodeClient(url)).toThrow(/is not a node address/);
  });
});

describe("a node that doesn't go on", () => {
  let server: Server;
  let listener: RequestListener;
  let client: NodeClient;
  beforeEach(async () => {
    server = createServer((incoming, outgoing) => listener(incoming, outgoing)).listen(0, "127.0.0.1");
    await once(server, "listening");
    const address = server.address();
    client = new NodeClient(`127.0.0.1:${typeof address === "object" && address ? address.port : 0}`);
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  });
  afterEach(() => {
    vi.useRealTimers();
    server.closeAllConnections();
    server.close();
  });

  const nextRequest = (): Promise<IncomingMessage> =>
    new Promise((resolve) => {
      listener = resolve;
    });
  const block = (firstLine: number): LineBlock => ({ bytes: Buffer.from("{}\n"), firstLine, lines: 1 });
  const failureOf = (work: Promise<unknown>): Promise<unknown> =>
    work.then(() => null).catch((error: unknown) => error);
  const stalled = (): unknown => ({
    exitCode: 5,
    message: expect.stringContaining(`${client.url} has made no progress for 15 s: check its log`),
  });

  test("is left after 15 s, by name, also in the middle of an import", async () => {
    async function* one(): AsyncGenerator<LineBlock> {
      yield block(1);
    }
    for (const ask of [() => client.get("/cluster/status"), () => importBlocks(client, one(), { streams: 1 })]) {
      const came = nextRequest();
      const failure = failureOf(ask());
      const incoming = await came;
      incoming.resume();
      if (incoming.method === "POST") await once(incoming, "end");
      vi.advanceTimersByTime(15_000);
      expect(await failure).toMatchObject(stalled() as object);
    }
  });

  test("is left in the middle of its answer", async () => {
    listener = (_incoming, outgoing) => outgoing.writeHead(200).write("[");
    const { body } = await client.request("GET", "/v1/export");
    const reader = body?.getReader();
    await reader?.read();
    const failure = failureOf(reader?.read() ?? Promise.resolve());
    await new Promise(setImmediate);
    vi.advanceTimersByTime(15_000);
    expect(await failure).toMatchObject(stalled() as object);
  });

  test("is not blamed while we have nothing to send", async () => {
    let goOn: () => void = () => {};
    const pause = new Promise<void>((resolve) => {
      goOn = resolve;
    });
    async function* slow(): AsyncGenerator<LineBlock> {
      yield block(1);
      await pause;
      yield block(2);
    }
    const began = new Promise<void>((resolve) => {
      listener = (incoming, outgoing) => {
        incoming.on("data", () => resolve());
        incoming.on("end", () => outgoing.end('{"written":2,"empty":0,"refused":0,"errors":[]}'));
      };
    });
    const importing = importBlocks(client, slow(), { streams: 1 });
    await began;
    vi.advanceTimersByTime(60_000);
    goOn();
    expect(await importing).toMatchObject({ written: 2, empty: 0 });
  });

  test("is not blamed for what is wrong with the file", async () => {
    listener = (incoming, outgoing) =>
      incoming.resume().on("end", () => outgoing.end('{"written":1,"empty":0,"refused":0,"errors":[]}'));
    async function* broken(): AsyncGenerator<LineBlock> {
      yield block(1);
      throw new CliError(1, "line 2 is longer than 256 MiB");
    }
    const failure = await failureOf(importBlocks(client, broken(), { streams: 1 }));
    expect(failure).toMatchObject({
      exitCode: 1,
      message: "line 2 is longer than 256 MiB. 1 records before it are written",
    });
  });
});
