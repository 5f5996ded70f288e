import { expect, it } from "vitest";
import { type Rng, seededRng } from "../../../src/kernel/rng.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import { seedsFor } from "../../seed.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, nodesIn, sendJson, setHome } from "../homes.ts";
import { moved, setApart } from "../moves.ts";
import { Phone } from "../phone.ts";
import { pick } from "../workload.ts";

// Phones share records through partitions, crashes, moves, lost responses and refusals, in any order. Each value is written once. It must stay unless an edit
// has removed it while it showed, and must be gone if one has.

const NODES = ["eu1", "us1", "ap1"];
const RECORDS = 30;
const ROUNDS = 9;
const KINDS = ["add", "add", "set", "set", "remove", "clear", "drop", "delete", "count", "count", "count", "reset"];

type Key = `dev-page-${string}`;

interface Entry {
  readonly phone: Phone;
  readonly key: Key;
  readonly atMs: number;
  readonly kind: string;
  readonly wrote: string | undefined;
  readonly removed: readonly string[];
  readonly shown: readonly string[];
  /** The times of the edits that the phone listed as in doubt. They don't show, although they may have counted. */
  readonly doubted: readonly number[];
}

/** Each count is a power of two, so the sum says which ones it has. */
function countsIn(key: string, sum = 0): string[] {
  return [...sum.toString(2)].reverse().flatMap((digit, bit) => (digit === "0" ? [] : `${key}#${bit}`));
}

function valuesOf({ copy }: Phone, key: Key) {
  const { now, siblings } = copy.at(key);
  const notes = [now?.note, ...siblings.map(({ value }) => value)].filter(Boolean) as string[];
  const tags = [...(now?.tags ?? [])];
  const counts = countsIn(key, now?.e1);
  return { notes, tags, counts, all: [...notes, ...tags, ...counts].sort() };
}

async function randomEdit(phone: Phone, key: Key, earlier: readonly Entry[], kind: string) {
  const value = `v${earlier.length}`;
  const bit = 2 * earlier.filter((one) => one.key === key && one.kind === "count").length;
  const page = phone.copy.at(key);
  const { notes, tags, counts, all } = valuesOf(phone, key);
  const done = (wrote: string | undefined, removed: string[]) => () => ({ kind, wrote, removed });
  const tag = tags.at(-1);
  if (kind === "count") return page.edit((it) => it.e1?.increment(2 ** bit)).then(done(`${key}#${bit}`, []));
  if (kind === "reset" && counts[0]) return page.edit((it) => it.e1?.reset()).then(done(undefined, counts));
  if (kind === "set") return page.edit((it) => it.note.set(value)).then(done(value, notes));
  if (kind === "remove" && tag) return page.edit((it) => it.tags.remove(tag)).then(done(undefined, [tag]));
  if (kind === "clear" && tag) return page.edit((it) => it.tags.clear()).then(done(undefined, tags));
  if (kind === "drop" && notes[0]) return page.edit((it) => it.note.drop()).then(done(undefined, notes));
  if (kind === "delete" && all[0]) return page.delete().then(done(undefined, all));
  await page.edit((it) => it.tags.add(value));
  return { kind: "add", wrote: value, removed: [] };
}

class Team {
  readonly entries: Entry[] = [];
  readonly log: string[] = [];
  /** By the time of an edit that was refused, when it was last sent again. */
  readonly repeated = new Map<number, number>();
  readonly phones: Phone[];
  /** The first phone hears changes, and gets no edit through. */
  isUplinkDown = false;
  readonly #c: SimCluster;
  readonly #rng: Rng;
  readonly #reached = ["eu1", "us1"];
  #isAtHome = false;
  #hasSchema = false;

  constructor(c: SimCluster, rng: Rng) {
    this.#c = c;
    this.#rng = rng;
    this.phones = this.#reached.map((_, at) => {
      const request: SimCluster["request"] = async (node, asked, ...rest) => {
        const isStalled = (): boolean => at === 0 && this.isUplinkDown && asked.method === "POST";
        if (node === this.#reached[at] && !isStalled()) return c.request(node, asked, ...rest);
        while (isStalled()) await c.kernel.sleep(1_000);
        throw new TypeError("no route");
      };
      return new Phone({ cluster: c, bucket: "b", nodes: NODES, rng: rng.fork(), request });
    });
  }

  async work(): Promise<void> {
    const rng = this.#rng;
    for (let edits = 10 + rng.below(50); edits > 0; edits--) {
      await this.#c.kernel.sleep(pick([2, 2, 2, 20, 200], rng));
      const fresh = { phone: pick(this.phones, rng), key: `dev-page-${rng.below(RECORDS)}` as Key };
      // Many edits build on one that still waits.
      const { phone, key } = pick([fresh, this.entries.at(-1) ?? fresh], rng);
      await this.#edit(phone, key);
    }
    await this.#c.kernel.sleep(pick([0, 2_000, 2_000, 50_000], rng));
  }

  /** One phone edits each record once, and the other one hears of that. */
  async workOnAll(at: number): Promise<void> {
    for (let record = 0; record < 3 * RECORDS; record++) {
      await this.#c.kernel.sleep(2);
      await this.#edit(this.phones[at] as Phone, `dev-page-${record}`);
    }
    await this.#c.kernel.sleep(3_000);
  }

  /** The first phone edits some records, and turns to this node before it hears what became of that. */
  async turnUnanswered(node: string): Promise<void> {
    const phone = this.phones[0] as Phone;
    await this.#c.until(() => phone.copy.unsent.length === 0, 900_000, "the queue is empty");
    await phone.unanswered(async () => {
      const kinds = pick([["count"], ["add", "count"], KINDS], this.#rng);
      for (const { key } of this.entries.slice(-3)) {
        await this.#c.kernel.sleep(2);
        await this.#edit(phone, key, kinds);
      }
    });
    this.#note(`unanswered, and turn (phone 0, ${node})`);
    this.#reached[0] = node;
    phone.connect();
  }

  async #edit(phone: Phone, key: Key, kinds = KINDS): Promise<void> {
    const atMs = this.#c.kernel.nowMs;
    const shown = valuesOf(phone, key).all;
    const doubted = phone.copy.refused.filter(({ slug }) => slug === "outcome-unknown").map(({ at }) => at.getTime());
    const { kind, wrote, removed } = await randomEdit(phone, key, this.entries, pick(kinds, this.#rng));
    this.entries.push({ phone, key, atMs, kind, wrote, removed, shown, doubted });
    this.#note(`${key}: phone ${this.phones.indexOf(phone)} ${kind} +${wrote ?? ""} -${removed} of ${shown}`);
  }

  async happen(): Promise<void> {
    const [c, rng] = [this.#c, this.#rng];
    const [phone, node] = [pick(this.phones, rng), pick(NODES, rng)];
    const turn = (): void => {
      this.#reached[this.phones.indexOf(phone)] = node;
      phone.disconnect();
      phone.connect();
    };
    const events: [string, () => unknown][] = [
      ["turn", turn],
      ["turn", turn],
      ["offline", () => phone.disconnect()],
      ["online", () => phone.connect()],
      ["reload", () => phone.load()],
      ["lossy", () => Object.assign(phone, { lostPercent: 40 - phone.lostPercent })],
      ["turn", turn],
      ["cut", () => setApart(c, node)],
      ["cut", () => setApart(c, node)],
      ["crash", () => c.isAlive(node) && c.crash(node)],
      ["repair", () => this.repair()],
      ["move", () => this.move()],
      ["schema", () => this.setSchema(!this.#hasSchema)],
      ["schema", () => this.setSchema(!this.#hasSchema)],
      ["again", () => this.repeat(phone)],
    ];
    const [name, event] = pick(events, rng);
    this.#note(`${name} (phone ${this.phones.indexOf(phone)}, ${node})`);
    await event();
  }

  repair(): void {
    this.#c.heal();
    for (const node of NODES) if (!this.#c.isAlive(node)) this.#c.start(node);
  }

  /** The schema refuses about half of all edits. */
  async setSchema(isOn: boolean): Promise<void> {
    if (isOn === this.#hasSchema) return;
    this.repair();
    await this.#c.kernel.sleep(20_000);
    this.#hasSchema = isOn;
    const schema = isOn ? { required: ["tags"], properties: { note: { pattern: "[02468]$" } } } : { type: "object" };
    const answer = await sendJson(this.#c, "eu1", "PUT", "/v1/schemas/b", schema);
    expect(answer.status, await answer.text()).toBeLessThan(300);
  }

  /** Sends the refused edits again that keep what their author had seen. */
  async repeat({ copy }: Phone): Promise<void> {
    for (const { slug, at, again } of copy.refused) {
      if (/seen-lost|unknown/.test(slug)) continue;
      this.repeated.set(at.getTime(), this.#c.kernel.nowMs);
      await again();
    }
  }

  async move(): Promise<void> {
    this.repair();
    await this.#c.kernel.sleep(20_000);
    this.#isAtHome = !this.#isAtHome;
    await Promise.all([moved(this.#c, "eu1", this.#isAtHome ? "home" : "everywhere", "b"), this.work()]);
  }

  #note(line: string): void {
    this.log.push(`${Math.floor(this.#c.kernel.nowMs)} ${line}`);
  }
}

function fateOf({ phone, atMs }: Entry): string {
  return phone.copy.refused.find(({ at }) => at.getTime() === Math.floor(atMs))?.slug ?? "taken";
}

/** Says what is wrong with the value of this edit, if anything. */
function faultOf(
  { entries, phones, repeated }: Team,
  entry: Entry,
  value: string,
  inConflicts: readonly unknown[],
): string | undefined {
  const laterOnPhone = ({ phone, key, atMs }: Entry): Entry[] =>
    entries.filter(
      (one) => one.phone === phone && one.key === key && one.atMs > atMs && !one.doubted.includes(Math.floor(atMs)),
    );
  const removals = entries.filter(({ removed }) => removed.includes(value));
  // A refused edit that is sent again writes new values, which no earlier removal names.
  const writtenMs = repeated.get(Math.floor(entry.atMs)) ?? entry.atMs;
  const taken = removals.filter((one) => fateOf(one) === "taken" && one.atMs > writtenMs);
  const isRepeated = ({ atMs }: Entry): boolean => repeated.has(Math.floor(atMs));
  // Edits that are sent again act in their order, also on values that didn't show while they were refused.
  const mayBeReplaced = isRepeated(entry) && laterOnPhone(entry).some(isRepeated);
  // An edit on top of a refused removal may take that one's values: its author has seen them.
  const mustStay = fateOf(entry) === "taken" && removals.length === 0 && !mayBeReplaced;
  const mustGo = taken.length > 0 || !/taken|unknown/.test(fateOf(entry));
  const [shows, ...others] = phones.map((phone) => valuesOf(phone, entry.key).all.includes(value));
  if (others.includes(!shows)) return "shows on some phones only";
  const isKept = shows || inConflicts.includes(value);
  if (isKept ? mustGo : mustStay) return isKept ? "has stayed" : "is lost";
  if ([entry, ...taken].some(isRepeated)) return undefined;
  if (mustStay && laterOnPhone(entry).some(({ shown }) => !shown.includes(value))) return "was hidden from its author";
  const wasBack = taken.flatMap(laterOnPhone).some(({ shown }) => shown.includes(value));
  return wasBack ? "was shown after its removal" : undefined;
}

/** The values that are in conflict with a delete, because the schema required a field that they lack. */
async function editsBesideDeletes(c: SimCluster): Promise<unknown[]> {
  const response = await c.request("eu1", { method: "GET", path: "/v1/conflicts?limit=1000" });
  type Place = { kind: string; siblings: { value: { note?: string; e1?: number } | null }[] };
  const { conflicts } = (await response.json()) as { conflicts: { key: string; places: Place[] }[] };
  return conflicts.flatMap(({ key, places: [place] }) =>
    place?.kind === "deleted" ? place.siblings.flatMap(({ value }) => [value?.note, ...countsIn(key, value?.e1)]) : [],
  );
}

function check(team: Team, inConflicts: readonly unknown[]): void {
  const { entries, log, repeated } = team;
  expect(entries.filter((entry) => fateOf(entry) === "taken").length).toBeGreaterThan(entries.length / 2);
  for (const entry of entries) {
    const fault = entry.wrote && faultOf(team, entry, entry.wrote, inConflicts);
    if (!fault) continue;
    const story = log.filter((line) => line.includes(`${entry.key}:`) || !line.includes("dev-page"));
    const fates = entries
      .filter(({ key }) => key === entry.key)
      .map((one) => (repeated.has(Math.floor(one.atMs)) ? "again:" : "") + fateOf(one));
    expect.fail([`${entry.wrote} ${fault}, after`, ...story, `The edits were: ${fates}`].join("\n"));
  }
}

/** A seed costs about 5 s. TEAM_SEEDS=50 runs more. */
const seedsOf = (name: string, regression: readonly number[]): number[] =>
  seedsFor(name, { regression, gate: 1, all: 2, campaign: process.env.TEAM_SEEDS });

function play(seed: number, script: (team: Team, c: SimCluster) => Promise<void>): Promise<void> {
  const run = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await setHome(c, "home", { buckets: ["h-"], regions: { eu: "all", us: "all" }, shards: 1 + (seed % 2) });
    const team = new Team(c, seededRng(seed));
    for (const phone of team.phones) phone.connect();
    for (const phone of team.phones) await phone.load();
    await c.kernel.sleep(5_000);
    await script(team, c);
    team.repair();
    await team.setSchema(false);
    for (const phone of team.phones) await team.repeat(phone);
    for (const phone of team.phones) Object.assign(phone, { lostPercent: 0 }).connect();
    await c.until(() => team.phones.every(({ copy }) => copy.unsent.length === 0), 900_000, "the queues are empty");
    await c.kernel.sleep(60_000);
    check(team, await editsBesideDeletes(c));
    for (const phone of team.phones) phone.kill();
  };
  return inCluster(seed, run, { nodes: nodesIn({ eu: 1, us: 1, ap: 1 }) });
}

it.each(seedsOf("teams", [1, 22]))("a value stays unless an edit that showed it has removed it (seed %i)", (seed) =>
  play(seed, async (team) => {
    for (let round = 0; round < ROUNDS; round++) {
      await team.work();
      await team.happen();
      await team.happen();
    }
  }),
);

// Waiting edits hide what the feed sends, so a queue has edits that saw less behind edits that saw more.
it.each(seedsOf("teams, stalled", [1, 22]))("the same with a stalled uplink (seed %i)", (seed) =>
  play(seed, async (team) => {
    team.isUplinkDown = true;
    for (const phone of [1, 1, 0, 1, 0, 0, 0]) await team.workOnAll(phone);
    await (seed % 3 === 0 ? team.happen() : team.move());
    await team.happen();
    team.isUplinkDown = false;
    await team.work();
  }),
);

it.each(seedsOf("teams, partition", [4, 8, 165530]))(
  "the same with batches that both sides of a partition accept (seed %i)",
  (seed) =>
    play(seed, async (team, c) => {
      await team.work();
      if (seed % 2 === 0) await team.move();
      setApart(c, "eu1");
      for (const node of ["us1", "eu1", "us1", "eu1", "ap1"]) {
        await team.work();
        await team.turnUnanswered(node);
      }
      await team.work();
    }),
);
