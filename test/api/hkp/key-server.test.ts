import { expect, it } from "vitest";
import { packetBytesOf, withArmor } from "../../../src/api/hkp/armor.ts";
import { CERTIFICATES_MAX, SIGNATURE, UPLOAD } from "../../../src/api/hkp/bodies.ts";
import { HITS_MAX, OPS_AT_ONCE } from "../../../src/api/hkp/keyring.ts";
import { UNDER_WAY_MAX } from "../../../src/api/hkp/uploads.ts";
import { bearer, type SimCluster } from "../../sim/cluster.ts";
import { sendJson } from "../../sim/homes.ts";
import { askAt, type Reply, type Sent, withPorts } from "../gateway/ports.ts";
import { field, Owner, packet, VERSION_6 } from "./owner.ts";

const HKP = { "hkp.bind": "HOST:11371", "hkp.uploads_per_minute": "1000" };
const [ann, bob, laptop] = [new Owner("ann"), new Owner("bob"), new Owner("ann's laptop")];
const NAME = "Ann Smith <Ann@example.org>";
const ANN = ann.certificate(ann.name(NAME));

const ask = (c: SimCluster, node: string, request: string, sent?: Sent): Promise<Reply> =>
  askAt(c, node, 11371, request, sent);

function send(c: SimCluster, node: string, bytes: Uint8Array, headers = {}): Promise<Reply> {
  const body = new URLSearchParams({ keytext: withArmor(bytes) }).toString();
  return ask(c, node, "POST /pks/add", {
    body,
    headers: { "content-type": "application/x-www-form-urlencoded", ...headers },
  });
}

const get = (c: SimCluster, node: string, { fingerprint }: Pick<Owner, "fingerprint"> = ann): Promise<Reply> =>
  ask(c, node, `GET /pks/lookup?op=get&options=mr&search=0x${fingerprint}`);

async function found(c: SimCluster, node: string, search: string): Promise<string[]> {
  const { text } = await ask(c, node, `GET /pks/lookup?op=index&options=mr&search=${encodeURIComponent(search)}`);
  return [...text.matchAll(/^pub:(\w+)/gm)].map(([, fingerprint = ""]) => fingerprint.toLowerCase());
}

async function keysIn(c: SimCluster, node: string, bucket: string): Promise<number> {
  const { buckets } = (await c.getJson(node, "/v1/kv")) as { buckets: { bucket: string; records: number }[] };
  return buckets.find((one) => one.bucket === bucket)?.records ?? 0;
}

it("both sides of a cut add to a certificate, and all nodes then answer with the same bytes and no conflict", () =>
  withPorts(1, HKP, async (c) => {
    await send(c, "eu", ANN);
    await c.converged();
    c.cutRegion("eu");
    await send(
      c,
      "eu",
      ann.certificate(ann.revocation(), ann.name("Ann <ann@work.example>"), ann.subkey(laptop, null)),
    );
    await send(c, "us", ann.certificate(ann.subkey(laptop)));
    expect((await send(c, "us", ann.revocation())).status).toBe(200);
    c.heal();
    await c.converged();
    const texts = new Set(await Promise.all(c.names.map(async (node) => (await get(c, node)).text)));
    expect(texts.size).toBe(1);
    expect(await found(c, "ap", "ann@work.example")).toEqual([ann.fingerprint]);
    expect((await get(c, "ap", laptop)).text).toBe([...texts][0]);
    // The two forms of the subkey's signature stand side by side until any upload settles them.
    expect(await c.replica("ap").countConflicts()).toBe(1);
    expect(JSON.parse((await send(c, "ap", ANN)).text).unchanged).toEqual([ann.fingerprint]);
    expect([await c.replica("ap").countConflicts(), (await get(c, "ap")).text]).toEqual([0, [...texts][0]]);
  }));

it("a search finds an address exactly, a name by its words, and the real owner of a fingerprint alone", () =>
  withPorts(2, HKP, async (c) => {
    const mentions = [
      bob.name("friend of ann@example.org <bob@example.org>"),
      bob.name("<ann@example.org.evil.example>"),
    ];
    await send(c, "eu", Buffer.concat([ANN, bob.certificate(...mentions, bob.subkey(ann, null)), VERSION_6.bytes]));
    for (const search of ["ann@example.org", "<ANN@example.org>", "smith ann", ann.fingerprint])
      expect(await found(c, "eu", search), search).toEqual([ann.fingerprint]);
    expect(await found(c, "eu", `0x${ann.fingerprint.slice(-16)}`)).toHaveLength(2);
    expect(await found(c, "eu", "smith bob")).toEqual([]);
    expect((await get(c, "eu", { fingerprint: ann.fingerprint.slice(-8) })).status).toBe(400);
    expect((await get(c, "eu", VERSION_6)).status).toBe(404);
    expect((await ask(c, "eu", `GET /pks/v2/certs/by-vfingerprint/06${VERSION_6.fingerprint}`)).bytes).toEqual(
      VERSION_6.bytes,
    );
    const binary = await ask(c, "eu", "GET /pks/v2/certs/by-identity/ann%40example.org");
    expect(binary.bytes).toEqual(Buffer.from(packetBytesOf((await get(c, "eu")).bytes)));
  }));

it("a flood of 100,000 packets adds nothing to the log", () =>
  withPorts(3, HKP, async (c) => {
    await send(c, "eu", ANN);
    const [before, { writes }] = [await get(c, "eu"), c.replica("eu").status()];
    const numbered = (body: Buffer, at: number) => (n: number) =>
      Buffer.from(body)
        .fill(n >> 8, at, at + 1)
        .fill(n & 255, at + 1, at + 2);
    const form = ann.sign(0x13, ann.overName(NAME), { open: [field(100, Buffer.from("----"))] });
    const kinds = [numbered(form, form.indexOf("----")), numbered(bob.sign(0x10, ann.overName(NAME)), 14)];
    const flood = kinds.flatMap((make) => Array.from({ length: 50_000 }, (_, n) => packet(2, make(n))));
    const { status, text } = await ask(c, "eu", "POST /pks/v2/certs", { body: Buffer.concat([ANN, ...flood]) });
    expect([status, Object.values(JSON.parse(text).leftOut)]).toEqual([200, [50_000]]);
    expect([(await get(c, "eu")).text, c.replica("eu").status().writes]).toEqual([before.text, writes]);
  }));

it("a key that is forgotten during a cut is erased on both sides, and no upload brings it back", () =>
  withPorts(4, HKP, async (c) => {
    await send(c, "eu", ANN);
    await c.converged();
    c.cutRegion("eu");
    const forget = (by: Owner): Promise<Reply> => {
      const body = packet(2, by.sign(0, Buffer.from(`forget ${ann.fingerprint.toUpperCase()}\n`)));
      return ask(c, "eu", `POST /pks/forget?search=0x${ann.fingerprint}`, { body: new Uint8Array(body) });
    };
    expect([(await forget(bob)).status, (await get(c, "eu")).status]).toEqual([403, 200]);
    expect([(await forget(ann)).status, (await get(c, "eu")).status]).toEqual([200, 404]);
    expect((await send(c, "us", ann.certificate(ann.name("Ann <ann@work.example>")))).status).toBe(200);
    c.heal();
    await c.kernel.sleep(10_000);
    await c.converged();
    for (const node of c.names) {
      expect([(await send(c, node, ANN)).status, (await get(c, node)).status]).toEqual([410, 404]);
      expect([await keysIn(c, node, "pgp"), await keysIn(c, node, "pgp-index")]).toEqual([0, 0]);
    }
    await sendJson(c, "ap", "POST", `/v1/ops/pgp-forgotten/${ann.fingerprint}`, { ops: [{ op: "disable" }] });
    await send(c, "ap", ANN);
    expect(await found(c, "ap", "ann@example.org")).toEqual([ann.fingerprint]);
  }));

it("a node that starts with old or no data never says that an existing key is missing", () =>
  withPorts(5, HKP, async (c) => {
    await c.stop("ap");
    await send(c, "eu", ANN);
    for (const isEmptied of [false, true]) {
      if (isEmptied) c.wipe("ap");
      c.start("ap");
      await c.kernel.until(() => c.member("ap").running !== null, 20_000);
      const isReady = (): boolean => c.replica("ap").readiness.check().ready;
      expect(isReady()).toBe(false);
      // An emptied node serves nothing until it has the agreed state and the data.
      const statuses = new Set([(await get(c, "ap")).status]);
      for (; !isReady(); await c.kernel.sleep(50)) statuses.add((await get(c, "ap")).status);
      statuses.add((await get(c, "ap")).status);
      expect([...statuses]).toEqual(isEmptied ? [503, 200] : [200]);
      await c.converged();
      await c.stop("ap");
    }
    await send(c, "eu", bob.certificate(bob.name("Bob <bob@example.org>")));
    c.start("ap");
    const knowsOthers = (): boolean => {
      const { running } = c.member("ap");
      const isLinked = running?.replica.readiness.peers().some(({ isUp }) => isUp);
      // Only gossip tells the ports of other key servers.
      return isLinked === true && (running?.gossip?.members().length ?? 0) > 1;
    };
    await c.kernel.until(knowsOthers, 20_000);
    c.cutRegion("ap");
    const { status, headers } = await get(c, "ap", bob);
    expect([status, headers.get("location")]).toEqual([
      307,
      expect.stringMatching(/^http:\/\/10\.1\.0\.[12]:11371\/pks\/lookup.*&redirected$/),
    ]);
  }));

it("callers without a token may read, tokens add by their rights, and refusals stand in the audit log", () =>
  withPorts(
    6,
    HKP,
    async (c) => {
      const tokenWith = async (role: string, verb: string): Promise<string> => {
        await sendJson(c, "eu", "PUT", `/v1/roles/${role}`, { grants: [{ verb, bucketPrefix: "pgp" }] });
        const made = await sendJson(c, "eu", "POST", "/v1/tokens", { roles: [role], label: role });
        return ((await made.json()) as { secret: string }).secret;
      };
      const [reader, writer] = [await tokenWith("readers", "read"), await tokenWith("writers", "write")];
      const statuses = [
        {},
        bearer(reader),
        bearer("wrong.0123456789abcdef"),
        { authorization: `Basic ${btoa(`x:${writer}`)}` },
      ];
      const answers: number[] = [];
      for (const headers of statuses) answers.push((await send(c, "eu", ANN, headers)).status);
      expect([...answers, (await get(c, "eu")).status]).toEqual([401, 403, 401, 200, 200]);
      await c.kernel.sleep(2_000);
      expect(await (await c.request("eu", { method: "GET", path: "/v1/audit" })).text()).toContain("/pks/add");
    },
    { secured: true },
  ));

it("only confirmed addresses are shown and found if the setting says so", () =>
  withPorts(7, { ...HKP, "hkp.show_names": "confirmed" }, async (c) => {
    await send(c, "eu", ann.certificate(ann.name(NAME), ann.name("Bob <bob@example.org>"), ann.subkey(laptop)));
    expect(await found(c, "eu", "ann@example.org")).toEqual([]);
    await sendJson(c, "eu", "POST", `/v1/ops/pgp-confirmed/${ann.fingerprint}/ann@example.org`, {
      ops: [{ op: "enable" }],
    });
    expect([await found(c, "eu", "ann@example.org"), await found(c, "eu", "bob")]).toEqual([[ann.fingerprint], []]);
    const bytes = Buffer.from(packetBytesOf((await get(c, "eu")).bytes));
    expect([NAME, "bob@", laptop.body].map((part) => bytes.includes(part))).toEqual([true, false, true]);
  }));

it("uploads have limits, and a refused one stores nothing", () =>
  withPorts(8, { ...HKP, "hkp.uploads_per_minute": "150" }, async (c) => {
    const many = Array.from({ length: CERTIFICATES_MAX + 1 }, (_, n) => new Owner(`owner ${n}`)).map((one) =>
      one.certificate(one.name("Smith")),
    );
    const large = Array.from({ length: 18 }, (_, at) =>
      ann.name(NAME, { at, hashed: [field(100, Buffer.alloc(60_000))] }),
    );
    const refused = [
      [Buffer.concat(many), 413, "at most 100 certificates"],
      [ann.certificate(...large), 413, "more than 1048576 bytes"],
      [Buffer.concat([ANN, packet(5, bob.body)]), 400, "a secret key"],
      [ANN.subarray(0, -1), 400, "cut off"],
      [ann.certificate(bob.name(NAME)), 400, "no signature of its own key"],
      [packet(6, Buffer.alloc(8_193, 4)), 400, "too large for a packet"],
      [ann.revocation(), 404, "send the key"],
    ] as const;
    for (const [bytes, status, why] of refused)
      expect(await send(c, "eu", bytes)).toMatchObject({ status, text: expect.stringContaining(why) });
    for (const [path, { bytes }] of [
      ["/pks/add", UPLOAD],
      [`/pks/forget?search=0x${ann.fingerprint}`, SIGNATURE],
    ] as const) {
      const { status, text } = await ask(c, "eu", `POST ${path}`, { body: new Uint8Array(bytes + 1) });
      expect([status, text]).toEqual([413, expect.stringContaining(`the limit is ${bytes}`)]);
    }
    expect(c.replica("eu").status().writes).toBe(0);
    const atOnce = await Promise.all(many.slice(0, UNDER_WAY_MAX + 4).map((bytes) => send(c, "us", bytes)));
    expect(atOnce.filter(({ status }) => status === 503)).toHaveLength(4);
    for (const some of [many.slice(0, 100), many.slice(50)])
      expect((await send(c, "eu", Buffer.concat(some))).status).toBe(200);
    expect(await found(c, "eu", "smith")).toHaveLength(HITS_MAX);
    expect((await send(c, "eu", ANN)).status).toBe(429);
    await c.kernel.sleep(60_000);
    expect((await send(c, "eu", ANN)).status).toBe(200);
  }));

it("a large certificate is stored in several writes, and shows only when it is whole", () =>
  withPorts(10, { ...HKP, "consistency.write": "quorum" }, async (c) => {
    const names = Array.from({ length: OPS_AT_ONCE }, (_, n) => ann.name(`Ann <ann${n}@example.org>`));
    c.cutRegion("eu");
    // The first write doesn't meet its level, so the others are not made.
    expect((await send(c, "eu", ann.certificate(...names))).status).toBeGreaterThanOrEqual(500);
    expect([await keysIn(c, "eu", "pgp"), (await get(c, "eu")).status]).toEqual([1, 404]);
    c.heal();
    await c.converged();
    expect(JSON.parse((await send(c, "us", ann.certificate(...names))).text).inserted).toEqual([ann.fingerprint]);
    const { text } = await ask(c, "us", "GET /pks/lookup?op=index&search=ann0%40example.org");
    expect(text.match(/^uid:[^:]+:\d+/gm)).toHaveLength(names.length);
  }));

it("at r=quorum a cut-off node takes a revocation of a key that it has, and calls no other key missing", () =>
  withPorts(11, { ...HKP, "consistency.read": "quorum" }, async (c) => {
    await send(c, "eu", ANN);
    c.cutRegion("eu");
    const body = new Uint8Array(packet(2, bob.sign(0, Buffer.from(`forget ${bob.fingerprint}`))));
    const replies = [
      await send(c, "eu", ann.revocation()),
      await send(c, "eu", bob.revocation()),
      await ask(c, "eu", `POST /pks/forget?search=0x${bob.fingerprint}`, { body }),
      await ask(c, "eu", "GET /pks/lookup?op=index&search=smith"),
    ];
    expect(replies.map(({ status }) => status)).toEqual([200, 503, 503, 503]);
  }));
