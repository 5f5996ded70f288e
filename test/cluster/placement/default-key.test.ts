import { expect, it } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import { utf8 } from "../../../src/kernel/bytes.ts";
import { Keyring } from "../../../src/replica/encryption/keyring.ts";
import type { WrappingKeys } from "../../../src/runtime/env/env.ts";
import { withPorts } from "../../api/gateway/ports.ts";
import { Client, content, S3 } from "../../api/s3/client.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { joinFollower, startFollower } from "../../sim/followers.ts";
import { newestState, nodesIn, setHome, settled } from "../../sim/homes.ts";
import { moved } from "../../sim/moves.ts";
import { all, archiveIn, backUpNow, Restorer } from "./backups-kit.ts";
import { hasText, placesWith } from "./plain-text.ts";
import { type Ask, clientAt } from "./records-kit.ts";

const SECRET = "a secret value";
const [KEY, NEXT_KEY] = [new Uint8Array(32).fill(7), new Uint8Array(32).fill(8)];
const TURN_ON = "PUT /v1/default-key";

class KeyFiles {
  usual = [KEY];
  /** The nodes that have other lines. */
  readonly lines = new Map<string, readonly Uint8Array[] | "destroyed">();
  /** What reading a file waits for. */
  delay: (node: string) => Promise<unknown> = async () => {};

  readonly of = (node: string): WrappingKeys => ({
    find: async (bucket) => {
      await this.delay(node);
      return bucket === "*" ? (this.lines.get(node) ?? this.usual) : bucket === "own" ? [KEY] : [];
    },
    destroy: async () => null,
  });
}

function withKeys(run: (c: SimCluster, us: Ask, files: KeyFiles) => Promise<void>): Promise<void> {
  const files = new KeyFiles();
  const tuning = () => ({ layout: { partitionBits: 1, leafBits: 2 } });
  const settings = { ...S3, "backup.to": "/all", "backup.every": "24d" };
  return withPorts(1, settings, (c) => run(c, clientAt(c, "us1"), files), {
    nodes: nodesIn({ eu: 2, us: 1 }),
    wrappingKeys: files.of,
    tuning,
  });
}

async function backedUp(c: SimCluster, restorer: Restorer, bucket: string): Promise<string> {
  const [plan] = await restorer.restoring.planBucket(archiveIn(c, "all"), Number.POSITIVE_INFINITY, bucket);
  const past = await restorer.restoring.past(
    present(plan, "it has one"),
    { bucket, prefix: "" },
    restorer.freshFolder(),
  );
  return (await all(past.lines()).finally(() => past.stop())).join();
}

it("a mistyped bucket doesn't move, though the default key covers its name", () =>
  withKeys(async (c, us) => {
    await setHome(c, "eu", { buckets: ["eu-"], regions: { eu: 1 }, shards: 1 });
    expect((await us(TURN_ON)).status).toBe(200);
    const refusal = { status: 404, json: { type: "no-such-bucket" } };
    expect(await us("POST /v1/buckets/typo/move", { to: "eu" })).toMatchObject(refusal);
  }));

it("no file has a value of a new bucket: in a cut, of S3, in homes, after a move, at a follower and in backups", () =>
  withKeys(async (c, us, files) => {
    const eu = clientAt(c, "eu1");
    await setHome(c, "eu", { buckets: ["eu-"], regions: { eu: 2 }, shards: 1, outside: "refuse" });
    await joinFollower(c, { name: "edge", region: "af" });
    await c.stop("edge");
    await us("PUT /v1/buckets/created", {});
    await us("PUT /v1/buckets/own/key");
    for (const bucket of ["eu-old", "old"]) await eu(`PUT /v1/kv/${bucket}/k`, ["plain words"]);
    expect(await us(TURN_ON)).toMatchObject({ status: 200, json: { plainBuckets: ["created", "eu-old", "old"] } });

    c.kernel.cut("eu", "us");
    await us("PUT /v1/kv/cut/k", [SECRET]);
    c.heal();
    await setHome(c, "us", { buckets: ["us-"], regions: { us: 1 }, shards: 1 });
    const buckets = ["eu-new", "us-new", "moved", "own"];
    for (const bucket of buckets) await eu(`PUT /v1/kv/${bucket}/k`, [SECRET]);
    const s3 = new Client(c, "us1");
    for (const box of ["box", "us-box"]) {
      await s3.ask(`PUT /${box}`);
      await s3.ask(`PUT /${box}/small`, SECRET);
      await s3.ask(`PUT /${box}/large`, content(SECRET, 100_000));
      expect((await s3.ask(`GET /${box}?encryption`)).text).toContain("<SSEAlgorithm>AES256<");
    }
    files.delay = () => c.kernel.sleep(2_000);
    await startFollower(c, "edge");
    files.delay = async () => {};
    await moved(c, "us1", "us", "moved");

    files.usual = [KEY, NEXT_KEY];
    expect(await us(TURN_ON)).toMatchObject({ status: 200, json: { plainBuckets: ["created", "eu-old", "old"] } });
    files.usual = [NEXT_KEY];
    for (const node of c.names) c.crash(node);
    await c.startAll();
    await settled(c);
    for (const bucket of [...buckets, "cut"]) expect((await eu(`GET /v1/kv/${bucket}/k`)).json).toEqual([SECRET]);
    expect((await clientAt(c, "edge")("GET /v1/kv/cut/k")).json).toEqual([SECRET]);
    for (const key of ["box/small", "box/large", "us-box/small", "us-box/large"])
      expect((await new Client(c, "eu2").ask(`GET /${key}`)).text).toContain(SECRET);
    expect(await backUpNow(c, "eu1")).toMatchObject({ state: "done" });
    expect(placesWith(c, SECRET, [...c.names, "edge"])).toEqual([]);
    expect(placesWith(c, "plain words", ["edge"])).toContain("edge /data");

    const [withKey, without] = [new Restorer(c, { wrappingKeys: files.of("") }), new Restorer(c, {}, "other")];
    for (const bucket of ["cut", "eu-new", "own"]) expect(await backedUp(c, withKey, bucket)).toContain(SECRET);
    expect(await backedUp(c, without, "old")).toContain("plain words");
    await expect(backedUp(c, without, "cut")).rejects.toThrow("no key for new buckets");
  }));

it("needs the line at each member, and refuses what a derived key can't do", () =>
  withKeys(async (c, us, files) => {
    const refusal = { status: 400, json: { detail: expect.stringMatching(/^eu2 can't be reached, or doesn't/) } };
    files.lines.set("eu2", [NEXT_KEY]);
    expect(await us(TURN_ON)).toMatchObject(refusal);
    files.lines.clear();
    await c.stop("eu2");
    expect(await us(TURN_ON)).toMatchObject(refusal);
    expect(newestState(c).defaultKey).toBeUndefined();
    await c.startAll();
    await c.kernel.sleep(5_000);

    // A member is slow to take the key, and stores a bucket meanwhile.
    files.delay = async (node) => node === "eu2" && newestState(c).defaultKey && c.kernel.sleep(15_000);
    expect(await us(TURN_ON)).toMatchObject({ status: 503, json: { type: "key-not-everywhere" } });
    await clientAt(c, "eu2")("PUT /v1/kv/early/k", [SECRET]);
    files.delay = async () => {};
    await c.kernel.sleep(15_000);
    expect((await us(TURN_ON)).status).toBe(200);
    expect(hasText(c.image("eu2")?.rows, SECRET)).toBe(false);
    const states = (isLeft: boolean) =>
      [false, false, isLeft].map((plainIsLeft) => ({ state: "encrypted", plainIsLeft }));
    expect((await us("GET /v1/buckets/early/key")).json.nodes).toMatchObject(states(true));
    expect((await us("GET /v1/buckets/later/key")).json.nodes).toMatchObject(states(false));

    for (const request of [
      "PUT /v1/buckets/own/key",
      "DELETE /v1/buckets/own/key",
      "DELETE /v1/buckets/own/key?dryRun",
    ])
      expect(await us(request)).toMatchObject({ status: 409, json: { type: "derived-key" } });

    await c.stop("eu2");
    c.wipe("eu2");
    files.lines.set("eu2", "destroyed");
    c.start("eu2");
    await c.until(() => c.member("eu2").failure !== null, 30_000, "the node stops");
    expect(String(c.member("eu2").failure)).toContain('Add a line "* KEY"');
    expect(placesWith(c, SECRET)).toEqual([]);
  }));

it("a bucket with the name of a dropped one is new, also at a follower that was away", () =>
  withKeys(async (c, us) => {
    await joinFollower(c, { name: "edge", region: "af" });
    for (const bucket of ["old", "own", "spared"]) await us(`PUT /v1/kv/${bucket}/k`, [`words of ${bucket}`]);
    await us(TURN_ON);
    await c.stop("edge");
    expect((await us("PUT /v1/buckets/own/key")).status).toBe(200);
    await us("POST /v1/buckets/old/drop");
    await c.until(() => !newestState(c).drops, 60_000, "the drop has ended");
    await c.kernel.sleep(1_000);
    await us("PUT /v1/kv/old/k?w=all", [SECRET]);
    await startFollower(c, "edge");
    expect((await clientAt(c, "edge")("GET /v1/kv/old/k")).json).toEqual([SECRET]);
    expect(placesWith(c, SECRET, [...c.names, "edge"])).toEqual([]);
    expect((await us("GET /v1/config")).json.config.defaultKey).toEqual({ plainBuckets: ["spared"] });

    // Each of more buckets than a node remembers keys of has a key of its own.
    const keyring = new Keyring(present(c.member("us1").node, "it runs").env);
    keyring.hold("*", KEY);
    keyring.deriveExcept([]);
    const sealed = Array.from({ length: 10_000 }, (_, n) =>
      present(keyring.encrypt(`b${n}`, "", utf8("x")), "it has a key"),
    );
    expect(sealed.filter((bytes, n) => !keyring.open(`b${n}`, "", bytes))).toEqual([]);
    expect(sealed.slice(0, 3).filter((bytes) => keyring.open("other", "", bytes))).toEqual([]);
  }));

it("a node that crashes right after the command, and starts in a cut, encrypts objects", () =>
  withKeys(async (c, us) => {
    await us(TURN_ON);
    c.crash("us1");
    c.kernel.cut("eu", "us");
    await c.startAll();
    await c.until(() => c.replica("us1").readiness.check().ready, 60_000, "it serves alone");
    const s3 = new Client(c, "us1");
    expect([await s3.tries("PUT /box"), await s3.tries("PUT /box/k", content(SECRET, 100_000))]).toEqual([
      "200",
      "200",
    ]);
    expect(placesWith(c, SECRET)).toEqual([]);
  }));
