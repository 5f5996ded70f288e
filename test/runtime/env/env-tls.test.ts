import { once } from "node:events";
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { Agent, request } from "node:https";
import { connect, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect as connectTls } from "node:tls";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { fromUtf8 } from "../../../src/kernel/bytes.ts";
import type { CertificateFiles, Env, Listener, Log, Stream } from "../../../src/runtime/env/env.ts";
import { type Claim, poll } from "../../../src/runtime/env/env-claims.test-kit.ts";
import { claimStreamEnds, claimStreams } from "../../../src/runtime/env/env-streams.test-kit.ts";
import { nodesIn } from "../../../src/runtime/env/real/tls.ts";
import { type Authority, issue, makeAuthority, makeKeyPair } from "../../../src/security/pki/authority.ts";
import { keyOf } from "../../../src/security/pki/certificates.ts";
import { makeRealEnv } from "./listener-env.ts";

// The real Env with certificates: what streams promise holds, and strangers are told why they are none of us.

const silentLog: Log = { info() {}, warn() {}, error() {}, debug() {}, child: () => silentLog };
const directory = mkdtempSync(join(tmpdir(), "starling-tls-"));
afterAll(() => rmSync(directory, { recursive: true }));
const env = makeRealEnv({ log: silentLog });
const here = { host: "127.0.0.1", port: 0 };
let ours: Authority;
let files: CertificateFiles;

async function writeFiles(name: string, authority: Authority, node = name): Promise<CertificateFiles> {
  const { privateKey, publicKey } = makeKeyPair();
  const at = (kind: string): string => join(directory, `${name}.${kind}`);
  writeFileSync(at("key"), privateKey);
  writeFileSync(at("crt"), await issue(authority, { node, publicKey, hosts: [], lifeMs: 86_400_000 }));
  writeFileSync(at("ca"), authority.certificate);
  return { cert: at("crt"), key: at("key"), ca: at("ca") };
}

/** All its streams are between peers. */
function ofPeers(env: Env): Env {
  const { network } = env;
  return {
    ...env,
    network: {
      ...network,
      listen: (local, onStream) => network.listen(local, onStream, "peers"),
      connect: (to, timeoutMs) => network.connect(to, timeoutMs, "peers"),
    },
  };
}

beforeAll(async () => {
  ours = await makeAuthority("birds");
  files = await writeFiles("n1", ours);
});

describe("streams with certificates", () => {
  const cleanups: (() => unknown)[] = [];
  afterEach(async () => {
    for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
  });
  const claim: Claim = (what, body) =>
    test(what, () => {
      const env = ofPeers(makeRealEnv({ log: silentLog, tls: files }));
      const envs = { left: env, right: env, rightHost: "127.0.0.1", silent: here, dataDir: directory };
      return body({ ...envs, fetch: (asked) => fetch(asked), run: (run) => run() }, (undo) => cleanups.push(undo));
    });
  claimStreams(claim);
  claimStreamEnds(claim);
});

describe("two nodes with certificates", () => {
  let listener: Listener;
  let accepted: Stream[];

  beforeAll(async () => {
    accepted = [];
    const { network } = makeRealEnv({ log: silentLog, tls: files });
    listener = await network.listen(here, (stream) => void accepted.push(stream), "peers");
  });
  afterAll(() => listener.close());

  const dial = (tls?: CertificateFiles): Promise<Stream> =>
    makeRealEnv({ log: silentLog, tls }).network.connect(listener.local, 2_000, "peers");

  test("each knows the other by the name in its certificate", async () => {
    const near = await dial(await writeFiles("n2", ours));
    await poll(env, () => accepted.length === 1);
    const [far] = accepted;
    expect([near.whyNot?.("n1"), far?.whyNot?.("n2")]).toEqual([null, null]);
    expect([near.whyNot?.("n2"), far?.whyNot?.("n1")]).toEqual([
      "its certificate is for n1, not for n2",
      "its certificate is for n2, not for n1",
    ]);
    near.close();
  });

  test("one of another authority doesn't connect, and who listens wouldn't take it either", async () => {
    const stranger = await writeFiles("n3", await makeAuthority("fish"));
    await expect(dial(stranger)).rejects.toThrow(/not of the authority that this node trusts/);
    accepted.length = 0;
    // It trusts us; its own certificate is still a stranger's.
    const near = await dial({ ...stranger, ca: files.ca });
    await poll(env, () => accepted.length === 1);
    expect(accepted[0]?.whyNot?.("n3")).toMatch(/not of the authority that this node trusts/);
    near.close();
  });
});

test("who slept is known by its key, whatever became of its certificate; a key that was replaced is refused", async () => {
  const old = await writeFiles("n7", await makeAuthority("birds"));
  const own = makeRealEnv({ log: silentLog, tls: files });
  const accepted: Stream[] = [];
  const listener = await own.network.listen(here, (stream) => void accepted.push(stream), "peers");
  const meet = async (tls: CertificateFiles): Promise<Stream> => {
    accepted.length = 0;
    const near = await makeRealEnv({ log: silentLog, tls }).network.connect(listener.local, 2_000, "peers");
    await poll(env, () => accepted.length === 1);
    near.close();
    return accepted[0] as Stream;
  };
  const know = (key: string, fromMs: number): void => {
    if (own.certificates) own.certificates.known = (node) => (node === "n7" ? { key, fromMs } : undefined);
  };
  const late = await meet({ ...old, ca: files.ca });
  expect(late.whyNot?.("n7", true)).toMatch(/no member is known by its key, either/);
  know(keyOf(readFileSync(old.cert, "utf8")), 0);
  expect([late.whyNot?.("n7"), late.whyNot?.("n7", true)]).toEqual([
    expect.stringMatching(/not of the authority/),
    null,
  ]);
  const copied = await meet(await writeFiles("n7", ours));
  expect(copied.whyNot?.("n7")).toBeNull();
  know("another", Date.now());
  expect(copied.whyNot?.("n7")).toMatch(/a certificate that n7 has replaced since/);
  await listener.close();
});

test("files that change are used from the next connection on; those that don't fit together change nothing", async () => {
  const own = await writeFiles("n5", ours);
  const events: string[] = [];
  const note = (event: string): void => void events.push(event);
  const { network } = makeRealEnv({ log: { ...silentLog, info: note, warn: note }, tls: own });
  const listener = await network.listen(here, (stream) => stream.close(), "peers");
  const names = async (node: string): Promise<boolean> => {
    const { network: others } = makeRealEnv({ log: silentLog, tls: files });
    const near = await others.connect(listener.local, 2_000, "peers");
    near.close();
    return near.whyNot?.(node) === null;
  };
  const renewed = await writeFiles("n6", ours);
  copyFileSync(renewed.cert, own.cert); // the key is still the old one's
  await poll(env, () => events.includes("tls.not-renewed"));
  expect(await names("n5")).toBe(true);
  copyFileSync(renewed.key, own.key);
  await poll(env, () => events.includes("tls.renewed"));
  expect(await names("n6")).toBe(true);
  await listener.close();
}, 30_000);

test("the Redis port serves only TLS, says so to a plain client, and takes a renewed certificate", async () => {
  const own = await writeFiles("r1", ours);
  const events: string[] = [];
  const { network } = makeRealEnv({ log: { ...silentLog, info: (event) => void events.push(event) }, tls: own });
  const echo = (stream: Stream): void => stream.open({ onData: (bytes) => stream.write(bytes), onClose() {} });
  const listener = await network.listen(here, echo, "redis");
  const ask = async (socket: Socket): Promise<string> => {
    socket.write("PING\r\n");
    const [reply] = await once(socket, "data");
    socket.destroy();
    return String(reply);
  };
  const nodeServing = async (): Promise<string[]> => {
    const socket = connectTls({ ...listener.local, ca: ours.certificate });
    await once(socket, "secureConnect");
    const names = nodesIn(socket.getPeerCertificate().subjectaltname ?? "");
    expect(await ask(socket)).toBe("PING\r\n");
    return names;
  };
  expect(await ask(connect(listener.local))).toMatch(/^-ERR .*rediss:\/\//);
  expect(await nodeServing()).toEqual(["r1"]);
  const renewed = await writeFiles("r2", ours);
  copyFileSync(renewed.cert, own.cert);
  copyFileSync(renewed.key, own.key);
  await poll(env, () => events.includes("tls.renewed"));
  expect(await nodeServing()).toEqual(["r2"]);
  await listener.close();
}, 30_000);

test("names in a certificate count whole: what is quoted, and hosts beside a node's name, are no nodes", () => {
  expect(nodesIn("DNS:n1.example, IP Address:10.0.0.1, DNS:n1")).toEqual(["n1.example", "n1"]);
  expect(nodesIn('URI:"starling:x, DNS:n2", DNS:n1')).toEqual(["n1"]);
  expect(nodesIn("URI:starling:n1, DNS:n2")).toEqual(["n1"]);
});

describe("the client port with certificates", () => {
  let listener: Listener;

  beforeAll(async () => {
    const own = await writeFiles("n4", ours);
    const { network } = makeRealEnv({ log: silentLog, tls: own });
    const limits = { requestTimeoutMs: 5_000, headerBytes: 4_096, connections: 10 };
    listener = await network.serveHttp(
      here,
      async (asked) => new Response(`${asked.method} ${asked.url} ${await asked.text()}`),
      limits,
      async ({ method, target, body }) => ({
        status: 200,
        headers: {},
        body: `whole: ${method} ${target} ${fromUtf8(body)}`,
      }),
    );
  });
  afterAll(() => listener.close());

  const ask = (body: string, agent: Agent | false = false): Promise<string> =>
    new Promise((resolve, reject) => {
      const { host, port } = listener.local;
      const asked = request({ host, port, method: "PUT", path: "/k", ca: ours.certificate, agent }, (answer) => {
        let text = "";
        answer.on("data", (part) => {
          text += part;
        });
        answer.on("end", () => resolve(text));
      });
      asked.on("error", reject).end(body);
    });

  test("requests that come in one piece take the short way, until one doesn't; each has its answer", async () => {
    const agent = new Agent({ keepAlive: true, maxSockets: 1 });
    const large = "x".repeat(100_000);
    const answers = await Promise.all(["a", "b", large, "c"].map((body) => ask(body, agent)));
    const url = `https://127.0.0.1:${listener.local.port}/k`;
    expect(answers).toEqual(["whole: PUT /k a", "whole: PUT /k b", `PUT ${url} ${large}`, `PUT ${url} c`]);
    agent.destroy();
  });

  test("answers HTTPS; who asks in plain HTTP is told so, and others are served on", async () => {
    const { port } = listener.local;
    expect(await ask("value")).toBe(`PUT https://127.0.0.1:${port}/k value`); // `connection: close` is not for whole requests
    const refused = await fetch(`http://127.0.0.1:${port}/k`);
    expect([refused.status, await refused.json()]).toMatchObject([400, { type: "https-only" }]);
    const plain = connect(port, "127.0.0.1", () =>
      plain.write("GET / HTTP/1.1\r\n\r\n", () => plain.resetAndDestroy()),
    );
    await new Promise((resolve) => plain.on("error", () => {}).on("close", resolve));
    const garbage = connect(port, "127.0.0.1", () => garbage.write(Buffer.from([0x16, 0x99, 1, 2, 3, 4, 5, 6])));
    await new Promise((resolve) =>
      garbage
        .on("error", () => {})
        .on("close", resolve)
        .resume(),
    );
    expect(await ask("x".repeat(100_000))).toHaveLength(`PUT https://127.0.0.1:${port}/k `.length + 100_000);
  });
});
