import { expect, it } from "vitest";
import { cutoffOf } from "../../../crdt/index.ts";
import { seededRng } from "../../../src/kernel/rng.ts";
import type { Tuning } from "../../../src/replica/wiring.ts";
import { backUpNow, withBackups } from "../../cluster/placement/backups-kit.ts";
import type { SimCluster } from "../cluster.ts";
import { sendJson, setHome } from "../homes.ts";
import { moved, movesEnded } from "../moves.ts";
import { Phone } from "../phone.ts";
import { restoredNode } from "../twins.ts";

// Situations whose results a reader can predict from the five rules of docs/build/offline.md.

const KEY = "dev-page-1";
type Field = Record<
  "set" | "add" | "remove" | "clear" | "increment" | "reset" | "take" | "giveBack",
  (...args: unknown[]) => void
>;
type Change = (record: Record<"note" | "tags" | "milk" | "stock", Field>) => unknown;
const field = (name: string, op: object): object => ({ op: "update", field: name, ops: [op] });
const note = (value: string): object => field("note", { op: "assign", value });
const milk = (by: number): object => field("milk", { op: "increment", by });
const add = (element: string): object => field("tags", { op: "add", elements: [element] });
const stock = (value: number, name = "stock"): object => field(name, { op: "bound", value, min: 0 });
const SALE = field("stock", { op: "take" });
const IF = { onlyIf: "present" } as const;
const HOME = { regions: { eu: 1, us: 1 }, shards: 2 };

/** Two nodes, and the devices of Ada and Bob. A device is offline except during `sync`. */
class Scene {
  readonly c: SimCluster;
  readonly ada: Phone;
  readonly bob: Phone;
  #request: SimCluster["request"];
  #node = "eu1";

  constructor(c: SimCluster) {
    this.c = c;
    this.#request = c.request.bind(c);
    const request: SimCluster["request"] = (node, ...rest) =>
      node === this.#node ? this.#request(node, ...rest) : Promise.reject(new TypeError("out of reach"));
    const phone = (seed: number): Phone =>
      new Phone({ cluster: c, bucket: "b", nodes: ["eu1", "us1"], rng: seededRng(seed), request });
    [this.ada, this.bob] = [phone(1), phone(2)];
  }

  /** A write of the online client; without operations, a delete. */
  async write(node: string, ...ops: object[]): Promise<void> {
    const post = {
      method: "POST",
      path: `/v1/ops/b/${KEY}`,
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ ops }),
    };
    const response = await this.#request(node, ops.length > 0 ? post : { method: "DELETE", path: `/v1/kv/b/${KEY}` });
    expect(response.status, await response.text()).toBeLessThan(300);
    await this.c.kernel.sleep(2_000);
  }

  async edit(phone: Phone, change: Change | "delete", options = {}): Promise<void> {
    const record = phone.copy.at(KEY);
    await this.c.kernel.sleep(5);
    await (change === "delete" ? record.delete(options) : record.edit(change as never, options));
  }

  async sync(phone: Phone, node = "eu1"): Promise<void> {
    this.#node = node;
    phone.connect();
    for (let turns = 0; turns < 3 || phone.copy.status !== "live" || phone.copy.unsent.length > 0; turns++) {
      expect(turns).toBeLessThan(100);
      await this.c.kernel.sleep(1_000);
      phone.copy.retry();
    }
    phone.disconnect();
  }

  async syncWithoutResponses(phone: Phone, node: string): Promise<void> {
    this.#node = node;
    phone.lostPercent = 100;
    phone.connect();
    for (let turns = 0; turns < 10; turns++) {
      await this.c.kernel.sleep(1_000);
      phone.copy.retry();
    }
    phone.disconnect();
    phone.lostPercent = 0;
  }

  async again(phone: Phone): Promise<void> {
    await this.sync(phone);
    for (const entry of phone.copy.refused) await entry.again();
    await this.sync(phone);
  }

  async heal(): Promise<void> {
    this.c.heal();
    await this.c.kernel.sleep(20_000);
  }

  async move(): Promise<void> {
    await setHome(this.c, "home", HOME);
    await moved(this.c, "eu1", "home");
  }

  async restore(): Promise<void> {
    this.#request = await restoredNode(this.c);
  }

  /** The record with the siblings of its note, and the slugs of Ada's and Bob's listed edits. */
  async result(): Promise<string> {
    for (const phone of [this.ada, this.bob]) await this.sync(phone);
    const { value, siblings } = this.bob.copy.at(KEY).shown;
    const { note: shown, ...others } = Object(value);
    const notes = [shown ?? [], siblings.map((sibling) => sibling.value)].flat().sort();
    const record = value
      ? JSON.stringify({ ...(shown && { note: notes.join("+") }), ...others }).replaceAll('"', "")
      : "absent";
    return [record, ...[this.ada, this.bob].flatMap(({ copy }) => copy.refused.map(({ slug }) => slug))].join(" ");
  }
}

/** @param first the operations that create the record */
function example(
  title: string,
  first: readonly object[],
  result: string,
  steps: (s: Scene) => Promise<unknown>,
  tuning?: () => Tuning,
): void {
  const run = async (c: SimCluster): Promise<void> => {
    const scene = new Scene(c);
    await scene.write("eu1", ...first);
    for (const phone of [scene.ada, scene.bob]) await phone.load().then(() => scene.sync(phone));
    await steps(scene);
    expect(await scene.result()).toBe(result);
    for (const phone of [scene.ada, scene.bob]) phone.kill();
  };
  it(title, () => withBackups(1, { eu: 1, us: 1 }, run, { everyMs: 36_000_000, ...(tuning && { tuning }) }));
}

example("a reset leaves unseen counts", [milk(4)], "{milk:3}", async (s) => {
  await s.edit(s.ada, (it) => it.milk.increment(2));
  await s.edit(s.ada, (it) => it.milk.reset());
  await s.write("eu1", milk(3));
});

example("a clear leaves an element that was added again", [add("x"), add("y")], "{tags:[y]}", async (s) => {
  await s.edit(s.ada, (it) => it.tags.clear());
  await s.write("eu1", add("y"));
});

example("an edit of a deleted record creates it again", [note("a"), milk(4)], "{milk:1}", async (s) => {
  await s.edit(s.ada, (it) => it.milk.increment(1));
  await s.write("eu1");
});

/** us1 accepts Ada's edit with a condition, and eu1 deletes the record on the other side of a partition. */
async function confirmAcrossDelete(s: Scene, ...before: Change[]): Promise<void> {
  s.c.cutRegion("us");
  for (const change of before) await s.edit(s.ada, change);
  await s.edit(s.ada, (it) => it.tags.add("paid"), IF);
  await s.sync(s.ada, "us1");
  await s.write("eu1");
  await s.sync(s.ada);
}

example(
  "a confirmed edit with a condition shows at a node without its record",
  [note("a")],
  "{tags:[paid]}",
  async (s) => {
    await confirmAcrossDelete(s);
    expect(s.ada.copy.at(KEY).shown.value).toEqual({ tags: ["paid"] });
    await s.heal();
  },
);

example("a later removal doesn't hide a confirmed edit with a condition", [note("a")], "{tags:[paid]}", async (s) => {
  await confirmAcrossDelete(s, (it) => it.tags.add("new"));
  await s.edit(s.ada, (it) => it.tags.remove("new"));
  await s.sync(s.ada);
  expect(s.ada.copy.at(KEY).shown.value).toEqual({ tags: ["paid"] });
  await s.heal();
});

example("a confirmed edit with a condition expires with its record", [note("a")], "absent", async (s) => {
  await s.edit(s.ada, (it) => it.note.set("b"), { ttl: "2m" });
  for (const node of ["eu1", "us1"]) await s.sync(s.ada, node);
  s.c.cutRegion("us");
  await s.edit(s.ada, (it) => it.tags.add("paid"), IF);
  for (const node of ["us1", "eu1"]) await s.sync(s.ada, node);
  expect(s.ada.copy.at(KEY).shown.value).toEqual({ note: "b", tags: ["paid"] });
  await s.c.kernel.sleep(120_000);
  expect(s.ada.copy.at(KEY).shown.value).toBeUndefined();
  await s.heal();
});

example("the removal of an unseen element is refused", [add("x")], "{tags:[x,y]} seen-lost", async (s) => {
  await s.edit(s.ada, (it) => [it.tags.remove("y"), it.note.set("a")]);
  await s.write("eu1", add("y"));
});

const STOCKS = [stock(10), stock(5, "boxes")];

example("the delete of a changed stock is refused", STOCKS, "{boxes:5,stock:9} seen-lost", async (s) => {
  await s.edit(s.ada, "delete");
  await s.write("eu1", SALE);
});

example("the delete of a stock wins over a sale behind a partition", STOCKS, "absent", async (s) => {
  await s.edit(s.ada, "delete");
  s.c.cutRegion("us");
  await s.write("us1", SALE);
  await s.sync(s.ada);
  await s.heal();
});

example("a removal reaches a value that its node is missing", [note("a")], "{note:a}", async (s) => {
  s.c.cutRegion("us");
  await s.write("eu1", add("x"));
  await s.sync(s.ada);
  await s.edit(s.ada, (it) => it.tags.remove("x"));
  await s.sync(s.ada, "us1");
  await s.heal();
});

example("an edit replaces its device's value across a partition", [note("a")], "{note:c}", async (s) => {
  s.c.cutRegion("us");
  await s.edit(s.ada, (it) => it.note.set("b"));
  await s.sync(s.ada);
  await s.edit(s.ada, (it) => it.note.set("c"));
  await s.sync(s.ada, "us1");
  await s.heal();
});

example("both sides of a partition accept a condition", [note("a")], "{tags:[paid]}", async (s) => {
  await s.edit(s.ada, "delete", IF);
  await s.edit(s.bob, (it) => it.tags.add("paid"), IF);
  s.c.cutRegion("us");
  await s.sync(s.ada);
  await s.sync(s.bob, "us1");
  await s.heal();
});

example("a count that both sides of a partition take counts once", [milk(4)], "{milk:6}", async (s) => {
  await unansweredInPartition(s, (it) => it.milk.increment(2));
  await s.sync(s.ada, "us1");
  await s.heal();
});

example("a delete is exact after a move", [note("a"), milk(4)], "{milk:2}", async (s) => {
  await s.edit(s.ada, "delete");
  await s.write("eu1", milk(2));
  await s.move();
});

example("concurrent values become siblings after a resharding", [note("a")], "{note:b+c}", async (s) => {
  await s.edit(s.ada, (it) => it.note.set("b"), IF);
  await s.move();
  await s.write("eu1", note("c"));
  await (await sendJson(s.c, "eu1", "PUT", "/cluster/homes/home", { ...HOME, shards: 3 })).text();
  await s.c.kernel.sleep(20_000);
  await movesEnded(s.c);
});

example("a condition fails for an equal new record after a move", [note("a")], "{note:a} seen-lost", async (s) => {
  await s.edit(s.ada, (it) => it.tags.add("paid"), IF);
  await s.write("eu1");
  await s.write("eu1", note("a"));
  await s.move();
});

example("a conditional delete fails after any change", [note("a")], "{note:a,tags:[x]} seen-lost", async (s) => {
  await s.edit(s.ada, "delete", IF);
  await s.write("eu1", add("x"));
});

const BOTH_REFUSED = "{milk:1,stock:0} out-of-bounds out-of-bounds";

example("a refused edit takes only later conditional edits along", [stock(1)], BOTH_REFUSED, async (s) => {
  await s.edit(s.ada, (it) => [it.stock.take(), it.note.set("mine")]);
  await s.edit(s.ada, (it) => it.tags.add("paid"), IF);
  await s.edit(s.ada, (it) => it.milk.increment(1));
  await s.write("eu1", SALE);
});

example("a restore lists each lost edit", [milk(4)], "{milk:4} restored restored", async (s) => {
  await backUpNow(s.c, "eu1");
  await s.edit(s.ada, (it) => it.milk.increment(1));
  await s.edit(s.ada, (it) => it.milk.increment(2));
  await s.sync(s.ada);
  await s.write("eu1", milk(10));
  await s.restore();
});

example("a repeated reset removes a count that is repeated later", [milk(4)], "{milk:0}", async (s) => {
  await backUpNow(s.c, "eu1");
  await s.edit(s.ada, (it) => it.milk.increment(2));
  await s.sync(s.ada);
  await s.sync(s.bob);
  await s.edit(s.bob, (it) => it.milk.reset());
  await s.sync(s.bob);
  await s.restore();
  await s.again(s.bob);
  await s.again(s.ada);
});

example("a clear fails if a restore brings back more", [add("x"), add("y")], "{tags:[x,y]} seen-lost", async (s) => {
  await backUpNow(s.c, "eu1");
  await s.write("eu1", field("tags", { op: "remove", elements: ["x"] }));
  await s.sync(s.ada);
  await s.edit(s.ada, (it) => it.tags.clear());
  await s.restore();
});

example("a value that a restore brings back becomes a sibling", [note("a")], "{note:a+c}", async (s) => {
  await backUpNow(s.c, "eu1");
  await s.write("eu1", note("b"));
  await s.sync(s.ada);
  await s.edit(s.ada, (it) => it.note.set("c"));
  await s.restore();
});

example("an edit that only a lost disk had is listed", [note("a")], "{note:a} outcome-unknown", async (s) => {
  s.c.cutRegion("us");
  await s.edit(s.ada, (it) => it.note.set("b"));
  await s.sync(s.ada, "us1");
  s.c.crash("us1");
  s.c.wipe("us1");
  await s.c.kernel.sleep(30_000);
  s.c.heal();
  s.c.start("us1");
  await s.c.kernel.sleep(60_000);
});

/** Ada's edit arrives at eu1 during a partition, but the response is lost. */
async function unansweredInPartition(s: Scene, change: Change, options = {}): Promise<void> {
  s.c.cutRegion("us");
  await s.c.kernel.sleep(100);
  s.ada.connect();
  await s.c.until(() => s.ada.copy.status === "live", 60_000, "a connection");
  await s.ada.unanswered(() => s.edit(s.ada, change, options));
}

example("a reset is listed behind a count in doubt", [milk(4)], "{milk:2} outcome-unknown", async (s) => {
  await unansweredInPartition(s, (it) => it.milk.increment(2), IF);
  await s.edit(s.ada, (it) => it.milk.reset());
  await s.write("us1");
  await s.sync(s.ada, "us1");
  await s.heal();
});

for (const node of ["eu1", "us1"])
  example(`after a move, a reset removes a repeated count that it saw at ${node}`, [milk(4)], "{milk:0}", async (s) => {
    await unansweredInPartition(s, (it) => it.milk.increment(2));
    await s.sync(s.ada, "us1");
    await s.sync(s.bob, node);
    await s.edit(s.bob, (it) => it.milk.reset());
    await s.heal();
    await s.move();
  });

/** One of two nodes is no majority. */
const RESTOCK = [
  { op: "removeField", field: "stock" },
  field("stock", { op: "bound", value: 3, min: 0, sellAlone: true }),
];

example("a sale waits for the counter that its device showed", [stock(10)], "{stock:2}", async (s) => {
  s.c.cutRegion("us");
  await s.write("eu1", ...RESTOCK);
  await s.sync(s.ada);
  await s.edit(s.ada, (it) => it.stock.take());
  await s.sync(s.ada, "us1");
  expect(s.ada.copy.refused).toMatchObject([{ slug: "seen-not-here" }]);
  await s.heal();
  await s.again(s.ada);
});

example("a sale counts in a newer counter, also during a partition", [stock(10)], "{stock:2}", async (s) => {
  s.c.cutRegion("us");
  await s.write("eu1", ...RESTOCK);
  await s.write("us1", note("a"));
  await s.write("us1", { op: "removeField", field: "note" });
  await s.sync(s.ada, "us1");
  await s.edit(s.ada, (it) => it.stock.take());
  await s.sync(s.ada);
  await s.heal();
});

const BOTH_LISTED = "{stock:8} out-of-bounds out-of-bounds";

example("`again` gives nothing back while the sale is listed", [stock(9)], BOTH_LISTED, async (s) => {
  await s.edit(s.ada, (it) => it.stock.take(9));
  await s.edit(s.ada, (it) => it.stock.giveBack(9));
  await s.write("eu1", SALE);
  await s.sync(s.ada);
  await s.ada.copy.refused[1]?.again();
});

example("resets don't bring a deleted counter back", [note("a"), milk(4)], "{note:a}", async (s) => {
  await s.edit(s.ada, (it) => it.milk.reset());
  await s.write("eu1", { op: "removeField", field: "milk" });
  await s.c.kernel.sleep(60_000);
  await s.sync(s.ada);
  await s.write("eu1", field("milk", { op: "reset" }));
});

example(
  "a delete from before a restore takes the counts that a reset has cancelled",
  [milk(4)],
  "absent",
  async (s) => {
    await backUpNow(s.c, "eu1");
    await s.edit(s.ada, (it) => it.tags.add("x"));
    await s.sync(s.ada);
    await s.edit(s.ada, (it) => it.milk.reset());
    await s.edit(s.ada, "delete", IF);
    await s.restore();
    await s.write("eu1", milk(1));
    await s.sync(s.ada);
    expect(s.ada.copy.refused).toHaveLength(3);
    await s.again(s.ada);
  },
);

example(
  "a lost edit replaces its device's value that was sent again as a new edit",
  [note("a")],
  "{note:c}",
  async (s) => {
    await backUpNow(s.c, "eu1");
    await s.write("eu1", add("x"));
    await s.sync(s.ada);
    await s.edit(s.ada, (it) => [it.note.set("b"), it.tags.clear()]);
    await s.sync(s.ada);
    await s.edit(s.ada, (it) => it.note.set("c"));
    await s.sync(s.ada);
    await s.restore();
    await s.write("eu1", add("y"));
    await s.sync(s.ada);
    await s.ada.copy.refused[0]?.again();
    await s.sync(s.ada);
    expect(s.ada.copy.refused.map(({ slug }) => slug).sort()).toEqual(["restored", "seen-lost"]);
    for (const slug of ["seen-lost", "restored"])
      await s.ada.copy.refused.find((entry) => entry.slug === slug)?.again();
  },
);

example(
  "a condition holds although others have replaced every value",
  [note("a")],
  "{note:b,tags:[paid]}",
  async (s) => {
    await s.edit(s.ada, (it) => it.tags.add("paid"), IF);
    await s.write("eu1", note("b"));
  },
);

/** Ada's edit is refused at this node, after a first attempt whose response was lost. */
async function refusedAtRetry(s: Scene, node: string): Promise<void> {
  await s.syncWithoutResponses(s.ada, node);
  await s.sync(s.ada, node);
  expect(s.ada.copy.refused).toMatchObject([{ slug: "seen-lost" }]);
}

example("`again` removes what shows now, also at a node that is missing it", [add("x")], "{tags:[x]}", async (s) => {
  await s.edit(s.ada, (it) => it.tags.remove("y"));
  s.c.cutRegion("us");
  await s.write("eu1", add("y"));
  await refusedAtRetry(s, "eu1");
  await s.ada.copy.refused[0]?.again();
  await s.sync(s.ada, "us1");
  await s.heal();
});

example(
  "`again` removes what showed before, also at a node that is missing it",
  [add("x")],
  "{tags:[x]}",
  async (s) => {
    s.c.cutRegion("us");
    await s.write("eu1", add("y"));
    await s.sync(s.ada);
    await s.edit(s.ada, (it) => [it.tags.remove("y"), it.tags.remove("z")]);
    await s.write("us1", add("z"));
    await refusedAtRetry(s, "us1");
    await s.ada.copy.refused[0]?.again();
    await s.sync(s.ada, "us1");
    await s.heal();
  },
);

example("`again` still removes a lost value that comes back later", [note("a")], "{note:a}", async (s) => {
  await backUpNow(s.c, "eu1");
  await s.edit(s.bob, (it) => it.tags.add("y"));
  await s.sync(s.bob);
  await s.sync(s.ada);
  await s.edit(s.ada, (it) => it.tags.clear());
  await s.sync(s.ada);
  await s.restore();
  await s.write("eu1", add("z"));
  await s.again(s.ada);
  expect(s.ada.copy.refused).toMatchObject([{ slug: "seen-lost" }]);
  await s.again(s.ada);
  await s.again(s.bob);
});

example(
  "a condition fails for a counter that was created twice, also after a move",
  [note("a")],
  "{milk:3} seen-lost",
  async (s) => {
    await s.write("eu1");
    s.c.cutRegion("us");
    await s.write("us1", milk(1));
    await s.write("eu1", milk(2));
    await s.sync(s.ada);
    await s.edit(s.ada, (it) => it.tags.add("paid"), IF);
    await s.heal();
    await s.move();
  },
);

/** Two sums of earlier runs fold at once. */
const FOLDING = (): Tuning => ({
  layout: { partitionBits: 2, leafBits: 3 },
  folding: { lagMs: 0, leastSums: 2, laterRuns: () => 1 },
});

async function countInNewRun(s: Scene, by: number): Promise<void> {
  s.c.replica("eu1").actorRetirement.beginAnother();
  await s.write("eu1", milk(by));
  await s.c.kernel.sleep(5_000);
}

/** The counter has 24 in three sums. The next new run folds them. */
function folded(title: string, result: string, steps: (s: Scene) => Promise<unknown>): void {
  const all = async (s: Scene): Promise<void> => {
    for (const by of [10, 10]) await countInNewRun(s, by);
    await steps(s);
    expect(cutoffOf((await s.c.replica("us1").read({ bucket: "b", key: KEY })).row)).toBeDefined();
  };
  example(title, [milk(4)], result, all, FOLDING);
}

folded("a reset takes the counts that were folded since", "{milk:3}", async (s) => {
  await s.sync(s.ada);
  await s.edit(s.ada, (it) => it.milk.reset());
  expect(cutoffOf((await s.c.replica("us1").read({ bucket: "b", key: KEY })).row)).toBeUndefined();
  await countInNewRun(s, 3);
});

folded("a reset of a part of a fold is refused", "{milk:27} seen-lost", async (s) => {
  await s.edit(s.ada, (it) => it.milk.reset());
  await countInNewRun(s, 3);
});

folded("a restored cluster keeps a fold, and counts after its line", "{milk:127}", async (s) => {
  await countInNewRun(s, 3);
  await backUpNow(s.c, "eu1");
  await s.restore();
  await s.write("eu1", milk(100));
});
