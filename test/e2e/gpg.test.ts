import { execFile, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { ClientRecord } from "./client-record.ts";
import { freePorts, json, RealCluster, until } from "./cluster.ts";
import { starlingNow } from "./command.ts";
import { missing } from "./faults.ts";

// Real gpg and sq against the key servers of three regions.

/** E2E_KEYRINGS=all is the acceptance run: 1,172 certificates, 32 MB. */
const KEYRINGS = (process.env.E2E_KEYRINGS === "all" ? ["keyring", "maintainers", "nonupload"] : ["nonupload"]).map(
  (name) => `/usr/share/keyrings/debian-${name}.gpg`,
);
const CUT = {
  cut: [
    ["eu", "us"],
    ["eu", "ap"],
  ] as [string, string][],
};

const lacking = missing("gpg", "dirmngr", "sq") || (KEYRINGS.every(existsSync) ? "" : "debian-keyring");
if (lacking) console.warn(`the key server's clients are skipped: ${lacking} missing`);

const recordOf = (name: string): ClientRecord => {
  const version = /\d+\.\d+/.exec(spawnSync(name, ["--version"], { encoding: "utf8" }).stdout ?? "")?.[0] ?? null;
  return new ClientRecord({ of: "OpenPGP key server", name, isOfGateway: true }, lacking ? null : version);
};
const [gpgRecord, sqRecord] = [recordOf("gpg"), recordOf("sq")];

function run(
  program: string,
  args: readonly string[],
  input = "",
): Promise<{ ok: boolean; out: string; said: string }> {
  return new Promise((resolve) => {
    const options = { maxBuffer: 2 ** 28, env: { ...process.env, LC_ALL: "C.UTF-8" } };
    const child = execFile(program, args, options, (error, out, said) => resolve({ ok: !error, out, said }));
    child.stdin?.on("error", () => {}).end(input);
  });
}

describe.skipIf(lacking)("the key server (skipped without gpg, sq and debian-keyring)", () => {
  let cluster: RealCluster;
  const ports = new Map<string, number>();
  const homes = new Set<string>();
  const start = (node: string): Promise<unknown> =>
    cluster.start(node, { STARLING_HKP_BIND: `127.0.0.1:${ports.get(node)}` });
  const at = (node: string): string[] => ["--keyserver", `hkp://127.0.0.1:${ports.get(node)}`];
  const urlOf = (node: string): string => `http://127.0.0.1:${ports.get(node)}`;

  beforeAll(async () => {
    cluster = await RealCluster.make(["eu", "us", "ap"], { secured: false });
    for (const [i, port] of (await freePorts(3)).entries()) ports.set(cluster.nodes[i]?.name ?? "", port);
    await Promise.all([...ports.keys()].map(start));
    await cluster.founded();
  });
  afterAll(async () => {
    for (const home of homes) await run("gpgconf", ["--homedir", home, "--kill", "all"]);
    await cluster.stopAll();
  });

  /** Runs gpg for a person, who has a keyring of their own. */
  function tryGpg(person: string, args: readonly string[], input?: string): ReturnType<typeof run> {
    const home = join(cluster.dir, `gpg-${person}`);
    if (!homes.has(home)) mkdirSync(home, { mode: 0o700 });
    homes.add(home);
    const quiet = ["--batch", "--no-tty", "--pinentry-mode", "loopback", "--passphrase", "", "--trust-model", "always"];
    return run("gpg", ["--homedir", home, ...quiet, ...args], input);
  }

  async function gpg(person: string, ...args: string[]): Promise<string> {
    const { ok, out, said } = await tryGpg(person, args);
    expect(ok, said.slice(-2_000)).toBe(true);
    return out;
  }

  async function newKey(person: string, name: string, algorithm = "ed25519"): Promise<string> {
    const status = await gpg(person, "--status-fd", "1", "--quick-generate-key", name, algorithm, "sign", "1y");
    return /KEY_CREATED \w (\w+)/.exec(status)?.[1] ?? "";
  }

  /** For each key: its names, its subkeys, and when each of them was made, ends or was revoked. */
  async function factsOf(person: string, ...args: string[]): Promise<Record<string, string[]>> {
    const facts: Record<string, string[]> = {};
    let key: string[] = [];
    for (const line of (await gpg(person, "--with-colons", ...args)).split("\n")) {
      const [kind, validity, bits, , id = "", made, ends, , , name, , uses] = line.split(":");
      if (kind === "pub") facts[id] = key = [];
      const state = /[re]/.test(validity ?? "") ? validity : "";
      if (/^(?:pub|sub|uid|uat)$/.test(kind ?? "")) key.push([kind, state, bits, id, made, ends, name, uses].join(":"));
      key.sort();
    }
    return facts;
  }

  let ann = "";

  test("gpg sends at one region, and receives, searches and locates at another", async () => {
    ann = await newKey("ann", "Ann Ünal <ann@example.org>");
    const bob = await newKey("bob", "friend of ann@example.org <bob@example.org>", "nistp256");
    await gpg("ann", ...at("eu"), "--send-keys", ann);
    await gpg("bob", ...at("us"), "--send-keys", bob);
    await cluster.converged();
    await gpg("cat", ...at("ap"), "--recv-keys", ann);
    expect(await factsOf("cat", "-k")).toEqual(await factsOf("ann", "-k"));
    expect(await gpg("cat", ...at("ap"), "--with-colons", "--search-keys", "ünal")).toContain(`pub:${ann}:22:255:`);
    await gpg("dan", ...at("ap"), "--auto-key-locate", "clear,keyserver", "--locate-external-keys", "ann@example.org");
    expect(Object.keys(await factsOf("dan", "-k"))).toEqual([ann.slice(-16)]);
    for (const what of ["`--send-keys`", "`--recv-keys`", "`--search-keys`", "`--locate-external-keys`"])
      gpgRecord.works(what);
    expect((await tryGpg("cat", [...at("ap"), "--recv-keys", ann.slice(-8)])).ok).toBe(false);
    gpgRecord.lacks("key ids of 8 digits");
    await gpg("bob", ...at("us"), "--recv-keys", ann);
    await gpg("bob", "--quick-sign-key", ann);
    await gpg("bob", ...at("us"), "--send-keys", ann);
    const { out } = await run(
      "gpg",
      ["--homedir", join(cluster.dir, "gpg-cat"), "--list-packets"],
      await armorAt("us", ann),
    );
    expect([out.includes(ann.slice(-16)), out.includes(bob.slice(-16))]).toEqual([true, false]);
    gpgRecord.differs("signatures by other keys are left out until the owner approves them");
  });

  const armorAt = async (node: string, fingerprint: string): Promise<string> =>
    (await fetch(`${urlOf(node)}/pks/lookup?op=get&search=0x${fingerprint}`)).text();

  test("an address from one side of a cut, a subkey from the other and a revocation at both reach a third person", async () => {
    const secret = await gpg("ann", "--armor", "--export-secret-keys");
    expect((await tryGpg("laptop", ["--import"], secret)).ok).toBe(true);
    await cluster.network(CUT);
    await gpg("ann", "--quick-add-uid", ann, "Ann <ann@work.example>");
    await gpg("laptop", "--quick-add-key", ann, "ed25519", "sign");
    const { out } = await run("cat", [join(cluster.dir, "gpg-ann", "openpgp-revocs.d", `${ann}.rev`)]);
    for (const [person, node] of [
      ["ann", "eu"],
      ["laptop", "us"],
    ] as const) {
      await tryGpg(person, ["--import"], out.replace(":-----BEGIN", "-----BEGIN"));
      await gpg(person, ...at(node), "--send-keys", ann);
    }
    await cluster.network({ cut: [] });
    await cluster.converged();
    await gpg("cat", ...at("ap"), "--refresh-keys");
    const [facts = []] = Object.values(
      await factsOf("cat", "--list-options", "show-unusable-uids,show-unusable-subkeys", "-k"),
    );
    expect(facts.map((fact) => fact.slice(0, 5))).toEqual(["pub:r", "sub:r", "uid:r", "uid:r"]);
    expect(new Set(await Promise.all([...ports.keys()].map((node) => armorAt(node, ann)))).size).toBe(1);
    gpgRecord.works("`--refresh-keys` after both sides of a cut have changed a key");
  });

  test("sq sends and gets a certificate with a signature that its owner approved", async () => {
    const file = (name: string): string => join(cluster.dir, name);
    const sq = async (...args: string[]): Promise<string> => {
      const { ok, out, said } = await run("sq", args);
      expect(ok, said).toBe(true);
      return out;
    };
    for (const name of ["eve", "fay"])
      await sq("key", "generate", "--userid", `<${name}@example.org>`, "--export", file(name));
    writeFileSync(file("certified"), await sq("certify", file("fay"), file("eve"), "<eve@example.org>"));
    writeFileSync(file("merged"), await sq("keyring", "merge", file("eve"), file("certified")));
    writeFileSync(file("approved"), await sq("key", "attest-certifications", file("merged")));
    writeFileSync(file("public"), await sq("key", "extract-cert", file("approved")));
    const server = ["keyserver", "--policy", "insecure", "--server", `hkp://127.0.0.1:${ports.get("eu")}`];
    await sq(...server, "send", file("public"));
    writeFileSync(file("got"), await sq(...server, "get", "eve@example.org"));
    expect(await sq("packet", "dump", file("got"))).toContain("GenericCertification");
    sqRecord.works("`keyserver send`, `keyserver get`, signatures that the owner has approved");
  });

  test("the owner of a key has it forgotten by a signature, and an operator by a command", async () => {
    const gus = await newKey("gus", "Gus <gus@example.org>", "brainpoolP256r1");
    await gpg("gus", ...at("eu"), "--send-keys", gus);
    const { out: body } = await tryGpg("gus", ["--armor", "--detach-sign"], `forget ${gus}\n`);
    expect((await fetch(`${urlOf("eu")}/pks/forget?search=0x${gus}`, { method: "POST", body })).status).toBe(200);
    const pgp = (...args: string[]) => starlingNow({ STARLING_NODE: cluster.node("eu").url }, ["pgp", ...args]);
    expect(pgp("forget", ann, "--undo").stdout).toContain("was not deleted, and is served again");
    expect(pgp("forget", "0".repeat(40)).stderr).toContain("there is no certificate");
    expect(pgp("forget", ann)).toMatchObject({ stdout: expect.stringContaining("is forgotten"), stderr: "" });
    await cluster.converged();
    for (const [person, key] of [
      ["gus", gus],
      ["ann", ann],
    ] as const) {
      expect((await tryGpg(person, [...at("us"), "--send-keys", key])).ok).toBe(false);
      expect((await tryGpg("cat", [...at("us"), "--recv-keys", key])).said).toContain("No data");
    }
    gpgRecord.lacks("keys that were forgotten");
  });

  test("Debian's certificates go in during a cut, and come out at a node that has just started", {
    timeout: 900_000,
  }, async () => {
    await cluster.network(CUT);
    await cluster.kill("ap");
    const original = await factsOf(
      "debian",
      "--no-default-keyring",
      ...KEYRINGS.flatMap((file) => ["--keyring", file]),
      "-k",
    );
    const ids = Object.keys(original);
    const { stdout, stderr } = starlingNow({}, ["pgp", "import", "--keyserver", urlOf("eu"), ...KEYRINGS]);
    expect(stdout + stderr).toBe(`${ids.length} inserted, 0 updated, 0 unchanged, 0 refused\n`);
    await cluster.network({ cut: [] });
    await cluster.converged();
    await start("ap");
    for (let i = 0; i < ids.length; i += 100) await gpg("user", ...at("ap"), "--recv-keys", ...ids.slice(i, i + 100));
    expect(await factsOf("user", "-k")).toEqual(original);
    const { said } = await tryGpg("user", [...at("us"), "--refresh-keys"]);
    expect(said).toMatch(new RegExp(`unchanged: ${ids.length}\\n`));
    gpgRecord.works("the names, subkeys and expiry times of Debian's keyring come back as they went in");
  });

  test("gpg sends and fetches a key at nodes outside the home of its buckets", { timeout: 240_000 }, async () => {
    const { url } = cluster.node("eu");
    const home = { regions: { eu: 1 }, buckets: ["keys"], shards: 2 };
    const isTaken = async (path: string, init: RequestInit): Promise<boolean> => (await fetch(url + path, init)).ok;
    await until("a home is made", () => isTaken("/cluster/homes/eu", json("PUT", home)), 30_000);
    for (const bucket of ["pgp", "pgp-index"])
      await until(`${bucket} moves`, () => isTaken(`/v1/buckets/${bucket}/move`, json("POST", { to: "eu" })), 60_000);
    const hasMoved = async (node: { readonly url: string }, bucket: string): Promise<boolean> => {
      const view = (await (await fetch(`${node.url}/v1/buckets/${bucket}/move`)).json()) as Record<string, unknown>;
      return view.to === "eu" && view.finished !== null && view.phase === null;
    };
    for (const bucket of ["pgp", "pgp-index"])
      await until(`${bucket} has moved`, () => cluster.every((node) => hasMoved(node, bucket)), 90_000);
    const hal = await newKey("hal", "Hal <hal@example.org>");
    await gpg("hal", ...at("us"), "--send-keys", hal);
    await gpg("ida", ...at("ap"), "--recv-keys", hal);
    expect(await factsOf("ida", "-k")).toEqual(await factsOf("hal", "-k"));
    expect(await gpg("ida", ...at("us"), "--with-colons", "--search-keys", "hal@example.org")).toContain(`pub:${hal}:`);
  });
});
