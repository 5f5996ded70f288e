import { randomBytes } from "node:crypto";
import { expect, it } from "vitest";
import { type BootstrapActions, ClusterDiscovery } from "../../../src/cluster/bootstrap/discovery.ts";
import type { BootstrapResponse } from "../../../src/cluster/bootstrap/messages.ts";
import { SharedSecret } from "../../../src/cluster/bootstrap/shared-secret.ts";
import { present } from "../../../src/kernel/assert.ts";
import { makeAead } from "../../../src/runtime/env/real/aead.ts";
import { sha256 } from "../../../src/runtime/env/real/env.ts";

const SECRET = "0123456789abcdef".repeat(4);
const NONE: BootstrapResponse = { node: "b", state: "none", expects: ["a", "b"], before: null };
const MEMBER: BootstrapResponse = {
  node: "b",
  state: "member",
  cluster: { id: "1", name: "birds" },
  isKnown: false,
  waitMs: 0,
};
/** The seconds of the attempts within five minutes. */
const SPARING = [0, 2, 6, 14, 30, 62, 122, 182, 242];

/** Node a looks for a cluster once a second, and node b answers. */
class Scene {
  second = 0;
  news = NONE;
  /** The seconds in which b made tokens. */
  readonly tokens: number[] = [];
  readonly search: ClusterDiscovery;

  constructor(ways: Partial<BootstrapActions>, hasNames = true) {
    const none = (): void => {};
    const log = { debug: none, info: none, warn: none, error: none, child: () => log };
    const nowMs = (): number => 1_000 * this.second;
    const clock = { wallMs: nowMs, monotonicMs: nowMs };
    const env = { clock, log, sha256, aead: makeAead(() => randomBytes(12)), secretBytes: randomBytes };
    const secret = new SharedSecret(SECRET, env);
    const ask: BootstrapActions["ask"] = async ({ host }, bytes) => {
      const question = present(secret.read(bytes), "both have the secret");
      if (host === "a") return secret.encrypt(question, this.search.respond(question));
      if (question.wants === "news") return secret.encrypt(question, this.news);
      this.tokens.push(this.second);
      return secret.encrypt(question, { node: "b", state: "token", token: "t" });
    };
    this.search = new ClusterDiscovery({
      self: "a",
      cluster: null,
      before: null,
      startsNewCluster: false,
      env,
      secret: () => SECRET,
      expected: ["a", "b"].map((name) => ({ name: hasNames ? name : null, address: { host: name, port: 1 } })),
      ways: { ask, join: async () => {}, found: async () => {}, lookBack: async () => null, ...ways },
    });
  }

  async waitsFiveMinutes(why: string): Promise<void> {
    for (; this.second < 300; this.second++)
      expect([await this.search.runRound(), this.search.why]).toEqual([false, why]);
  }
}

it.each([
  ["has a backup", (why: string) => Promise.resolve(why)],
  ["can't be read", (why: string) => Promise.reject(new Error(why))],
])("a node seldom looks into an archive that %s, and still joins a cluster at once", async (why, answer) => {
  const looks: number[] = [];
  const scene: Scene = new Scene({
    lookBack() {
      looks.push(scene.second);
      return answer(why);
    },
  });
  await scene.waitsFiveMinutes(why);
  expect(looks).toEqual(SPARING);
  scene.news = MEMBER;
  expect(await scene.search.runRound()).toBe(true);
});

it("a node whose join keeps failing takes few tokens, and joins within a minute once it can", async () => {
  let isBroken = true;
  const scene = new Scene({ join: () => (isBroken ? Promise.reject(new Error("no room")) : Promise.resolve()) });
  scene.news = MEMBER;
  await scene.waitsFiveMinutes("no room");
  expect(scene.tokens).toEqual(SPARING);
  isBroken = false;
  scene.second += 60;
  expect(await scene.search.runRound()).toBe(true);
});

it("with a list of bare addresses, a node founds only once the other knows both names, and has an id of its own", async () => {
  const scene = new Scene({}, false);
  scene.news = { ...NONE, expects: ["b"] };
  expect(await scene.search.runRound()).toBe(false);
  scene.news = { ...NONE, node: "a" };
  expect([await scene.search.runRound(), scene.search.why]).toEqual([
    false,
    expect.stringContaining("its own node.id"),
  ]);
  scene.news = NONE;
  expect(await scene.search.runRound()).toBe(true);
});
