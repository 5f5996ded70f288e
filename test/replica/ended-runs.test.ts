import { describe, expect, it, vi } from "vitest";
import { VersionVector } from "../../crdt/index.ts";
import { Tokens } from "../../src/db/tokens/tokens.ts";
import { type ActorId, makeActorId, parseNodeId } from "../../src/kernel/ids.ts";
import { actorDigestOf } from "../../src/replica/types/actor-digest.ts";
import { type AgreedRuns, RetiredActors } from "../../src/replica/types/retired-actors.ts";
import { makeTestEnv } from "../api/http/test-env.ts";

const { sha256 } = makeTestEnv().env;
const run = (node: string, startMs: number): ActorId => makeActorId(parseNodeId(node), startMs, startMs * 31);

/** A node with two partitions, in which `eu` was started at 10, 20, … and `us` once, at 15. */
class Node {
  readonly vectors = [new VersionVector(), new VersionVector()];
  readonly endedRuns = new RetiredActors();
  readonly tokens = new Tokens({ sha256, salt: new Uint8Array(16), clusterId: "c", endedRuns: this.endedRuns });

  constructor(runs: number) {
    this.endedRuns.vectors = () => this.vectors;
    for (let i = 1; i <= runs; i++) this.wrote(run("eu", 10 * i), i);
    this.wrote(run("us", 15), 7);
  }

  wrote(actor: ActorId, seq: number): void {
    const risen = this.vectors.map((_, partition) => ({ partition, actor, seq: seq + partition }));
    this.endedRuns.note(risen);
    for (const { partition } of risen) this.vectors[partition]?.rise(actor, seq + partition);
  }

  /** As a commit would make it, on top of a copy that others keep. */
  seen(): { partition: number; vector: VersionVector }[] {
    return this.vectors.map((vector, partition) => ({ partition, vector: vector.copy() }));
  }

  agree(line: AgreedRuns): void {
    this.endedRuns.agree(new Map([[line.node, line]]));
    this.endedRuns.verify();
  }

  ended(beforeMs: number, edition = 5): AgreedRuns {
    return { node: "eu", beforeMs, edition, ...actorDigestOf(this.vectors, "eu", beforeMs) };
  }
}

const plain = (seen: readonly { partition: number; vector: VersionVector }[]): unknown =>
  seen.map(({ partition, vector }) => [partition, vector.entries()]);

/** Feed tokens that feature level 4 has issued, at the nodes of the tests below. They leave out retired runs. */
const OLD_TOKENS = {
  all: "AgECZXWIJwUCD2V1QDN1dy4wMDAyNWQ3OA11c0BmLjAwMDAwMWQxAgACAPQDAQcBAgD1AwEIsOAYnNU2AVC7X7qnMqFyAg",
  lost: "AgECZXUeBQMNZXVAay4wMDAwMDI2Yw1ldUB1LjAwMDAwM2EyDXVzQGYuMDAwMDAxZDEDAAIBAwIHAQIBBAIIgIACAQBjotzPHRWmRKbrKOfpQ38bDA",
  early: "AgECZXUoBQIOZXVAMTQuMDAwMDA0ZDgNdXNAZi4wMDAwMDFkMQIAAgACAQcBAgADAQi9ROIcldS1R9x-GPckW4bH",
  before40:
    "AgECZXUoBQMOZXVAMTQuMDAwMDA0ZDgOZXVAMWUuMDAwMDA2MGUNdXNAZi4wMDAwMDFkMQIAAwAEAQUCBwEDAAUBBgIIpe1hy1uRxQCkLUo5G2g3eg",
  before50: "AgECZXUyBQIOZXVAMWUuMDAwMDA2MGUNdXNAZi4wMDAwMDFkMQIAAgAFAQcBAgAGAQhflr5e99u-13nxnbwwIBuU",
};

describe("a feed token of feature level 4", () => {
  it("stands for all retired runs, although it names none", () => {
    const node = new Node(500);
    node.agree(node.ended(5_000));
    expect(plain(node.tokens.feeds.open(OLD_TOKENS.all))).toEqual(plain(node.seen()));
  });

  it("names the writes of a retired run that its reader has received, and that no disk has any more", () => {
    const node = new Node(3);
    node.agree(node.ended(30));
    const elsewhere = { partition: 2 ** 15, vector: new VersionVector([[run("eu", 20), 99]]) };
    expect(plain(node.tokens.feeds.open(OLD_TOKENS.lost))).toEqual(plain([...node.seen(), elsewhere]));
  });

  it("is exact for a reader that saw only the first retired runs, and the last of those in part", () => {
    const node = new Node(3);
    node.wrote(run("eu", 40), 2);
    const early = node.seen();
    node.wrote(run("eu", 40), 9);
    for (let i = 5; i < 200; i++) node.wrote(run("eu", 10 * i), 1);
    node.agree(node.ended(1_990));
    expect(plain(node.tokens.feeds.open(OLD_TOKENS.early))).toEqual(plain(early));
  });

  it("keeps its meaning at a node where more runs have been retired since", () => {
    const node = new Node(5);
    node.agree(node.ended(40));
    const seen = node.seen();
    node.wrote(run("eu", 60), 3);
    node.wrote(run("eu", 70), 3);
    node.agree(node.ended(70));
    expect(plain(node.tokens.feeds.open(OLD_TOKENS.before40))).toEqual(plain(seen));
  });

  const agreedAt = (runs: number, edition: number): Node => {
    const node = new Node(runs);
    node.agree(new Node(5).ended(50, edition));
    return node;
  };

  it.each<[string, () => Node]>([
    ["has not heard of what was agreed", () => new Node(5)],
    ["lacks some of it, since its disk went back", () => agreedAt(3, 5)],
    ["knows of another edition", () => agreedAt(5, 6)],
    [
      "has more of them than was agreed",
      () => {
        const node = agreedAt(5, 5);
        node.wrote(run("eu", 25), 1);
        node.endedRuns.verify();
        return node;
      },
    ],
  ])("counts ended runs as not seen at a node that %s", (_, other) => {
    const whole = agreedAt(5, 5);
    expect(plain(whole.tokens.feeds.open(OLD_TOKENS.before50))).toEqual(plain(whole.seen()));
    const named = whole
      .seen()
      .map(({ partition, vector }) => [
        partition,
        vector.entries().filter(([actor]) => actor === run("eu", 50) || actor === run("us", 15)),
      ]);
    expect(plain(other().tokens.feeds.open(OLD_TOKENS.before50))).toEqual(named);
  });
});

it("a feed token that names all runs keeps its meaning when they are retired", () => {
  const node = new Node(5);
  const token = node.tokens.feeds.issue(node.seen()) ?? "";
  node.agree(node.ended(50));
  expect(plain(node.tokens.feeds.open(token))).toEqual(plain(node.seen()));
});

describe("what was agreed of ended runs", () => {
  it("leaves them out of sessions", () => {
    const node = new Node(200);
    const [first] = node.seen();
    expect(node.tokens.sessions.issue(first ? [first] : [])).toBeNull();
    node.agree(node.ended(2_000));
    expect(node.tokens.sessions.issue(first ? [first] : [])?.length).toBeLessThan(120);
  });

  it("is known to be lacking where a disk went back, until it is here again", () => {
    const node = new Node(3);
    node.agree(new Node(4).ended(41));
    expect(node.endedRuns.isMissingEntries).toBe(true);
    node.wrote(run("eu", 40), 4);
    node.endedRuns.verify();
    expect([node.endedRuns.isMissingEntries, node.endedRuns.isHeld("eu")]).toEqual([false, true]);
  });
});

it("a session that is trimmed to the latest write gets its token without a pass over all former members", () => {
  const node = new Node(500);
  node.agree(node.ended(5_000));
  const before = node.vectors[0]?.copy() as VersionVector;
  node.wrote(run("us", 15), 8);
  const vector = node.vectors[0]?.beyond(before) as VersionVector;
  const nodes = vi.spyOn(vector.parts.settled.index, "nodes");
  expect(node.tokens.sessions.issue([{ partition: 0, vector }])).not.toBeNull();
  expect(nodes).not.toHaveBeenCalled();
});
