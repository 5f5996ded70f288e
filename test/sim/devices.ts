import type { Add } from "../../crdt/index.ts";
import type { Offline } from "../../src/client/offline/types.ts";
import { MARK_KEYS } from "../../src/kernel/device-mark-keys.ts";
import { type Rng, shuffle } from "../../src/kernel/rng.ts";
import type { Asker } from "./asker.ts";
import { checkEdits, type DeviceEdit, type Final } from "./checkers/device-edits.ts";
import type { Written } from "./checkers/disk-state.ts";
import type { Violations } from "./checkers/history.ts";
import { type Customer, PROMISED, recordPath } from "./customer.ts";
import { DEVICE_KEYS, Phone, type Records } from "./phone.ts";
import { pick } from "./workload.ts";

const KEYS = ["dev-page-1", "dev-page-2", "dev-status"] as const;
type Key = (typeof KEYS)[number];
/** A text that each person takes for a counter before the phone has been online: nodes refuse that edit. */
const TITLE = "dev-title";
const THINK_MS = 1_200;
const LOST_PERCENT = 25;
const DAY_MS = 24 * 3_600_000;
/** A phone gives up the stream of a dead machine after 40 s. If it knows lost writes, it gets its snapshot some seconds later. */
const TOLD_MS = 75_000;

/** People who edit the same few records on phones, with the real offline client. */
export class Devices implements Customer {
  readonly #asker: Asker;
  readonly #edits: Edit[] = [];
  #people: readonly Person[] = [];

  constructor(asker: Asker) {
    this.#asker = asker;
  }

  async prepare(): Promise<void> {
    await this.#asker.named(TITLE, { method: "PUT", path: `${recordPath(TITLE)}?w=all`, body: "a text" });
  }

  async work(untilMs: number): Promise<void> {
    this.#people = ["a", "b"].map((name) => new Person(this.#asker, name, this.#edits));
    await Promise.all(this.#people.map((person) => person.work(untilMs)));
  }

  async check(violations: Violations): Promise<void> {
    const { cluster, nodes, rng } = this.#asker;
    const node = pick(nodes, rng);
    const listed = `/v1/kv/${PROMISED}?values&prefix=${DEVICE_KEYS}`;
    const { items } = (await cluster.getJson(node, listed)) as { items: { key: string; value: unknown }[] };
    const shown = new Map(items.map(({ key, value }) => [key, value]));
    for (const person of this.#people) await person.check(shown, violations);
    const exported = await cluster.request(node, {
      method: "GET",
      path: `/v1/export?bucket=${PROMISED}&prefix=${DEVICE_KEYS}`,
    });
    const lines = (await exported.text())
      .split("\n")
      .flatMap((line) => (line === "" ? [] : [JSON.parse(line) as Line]));
    const conflicts = JSON.stringify(await cluster.getJson(node, `/v1/conflicts?bucket=${PROMISED}`));
    if (conflicts.includes(MARK_KEYS)) violations.add("marks are hidden", `${node} lists a mark as a conflict`);
    for (const key of KEYS) {
      const [value, siblings = []] = [shown.get(key), lines.find((line) => line.key === key)?.siblings];
      const final: Final = { values: valuesOf(value, siblings), counts: Object(value) };
      const edits = this.#edits.filter((edit) => edit.key === key);
      checkEdits(edits, final, (edit) => writesOf(edit, this.#asker), violations);
    }
  }
}

interface Edit extends DeviceEdit {
  readonly atMs: number;
}

/** The writes that nodes made for an edit. A delete carries no name, so each later delete of its record may be its write. */
function writesOf({ name, key, isWrite, isCounted, atMs }: Edit, { replicas }: Asker): Written[] {
  const isValue = ({ content }: Add): boolean => content.kind === "register";
  const hasName = ({ path, content }: Add): boolean =>
    path[0] === name || (content.kind === "register" && Buffer.from(content.bytes).toString() === JSON.stringify(name));
  const isOwn = ({ entry: { adds } }: Written): boolean =>
    isWrite || isCounted ? adds.some(hasName) : !adds.some(isValue);
  return replicas
    .writesOf({ bucket: PROMISED, key })
    .filter((write) => write.entry.request !== undefined && write.atMs >= atMs && isOwn(write));
}

interface Line {
  readonly key: string;
  readonly siblings?: readonly { readonly value: unknown }[];
}

/** The texts of a record: its own, or those of its note. */
function valuesOf(value: unknown, siblings: readonly { readonly value: unknown }[]): string[] {
  const shown = typeof value === "object" && value !== null ? Reflect.get(value, "note") : value;
  return [shown, ...siblings.map((one) => one.value)].filter((one) => typeof one === "string");
}

class Person {
  readonly name: string;
  readonly #asker: Asker;
  readonly #rng: Rng;
  readonly #phone: Phone;
  readonly #all: Edit[];
  /** The phone lists its refused edits by their times. */
  readonly #own = new Map<number, Edit>();
  readonly #saw = new Map<Key, Set<string>>(KEYS.map((key) => [key, new Set()]));
  /** The edits whose counter has shown more than 1 while none waited. */
  readonly #shownTwice = new Set<string>();
  /** Edits that had no answer when the time was over. Nodes may take them later, after the checks have read their records. */
  #unsent = 0;

  constructor(asker: Asker, name: string, all: Edit[]) {
    this.name = name;
    this.#asker = asker;
    this.#rng = asker.rng.fork();
    this.#all = all;
    this.#phone = new Phone({
      cluster: asker.cluster,
      bucket: PROMISED,
      nodes: shuffle([...asker.nodes], this.#rng),
      rng: this.#rng.fork(),
      onChange: (copy) => this.#look(copy),
    });
  }

  async work(untilMs: number): Promise<void> {
    const { kernel } = this.#asker.cluster;
    const phone = this.#phone;
    phone.lostPercent = LOST_PERCENT;
    await phone.load();
    await phone.copy.at(TITLE).edit((it) => it.increment());
    await this.#edit();
    phone.connect();
    while (kernel.nowMs < untilMs) {
      await kernel.sleep(1 + this.#rng.below(THINK_MS));
      await this.#act(this.#rng.below(100));
    }
    [phone.lostPercent, phone.isExpired] = [0, false];
    phone.connect();
    while (phone.copy.unsent.length > 0 && kernel.nowMs < this.#asker.untilMs) {
      await kernel.sleep(1_000);
      phone.copy.retry();
    }
    this.#unsent = phone.copy.unsent.length;
  }

  async #act(percent: number): Promise<void> {
    const phone = this.#phone;
    if (percent < 60) return this.#edit();
    if (percent < 70) return phone.load();
    if (percent < 78) return phone.disconnect();
    if (percent < 82) phone.isExpired = true;
    else if (percent < 83) {
      // To the phone it seems that nodes have forgotten the name of its last batch.
      phone.aheadMs += DAY_MS;
    } else {
      phone.isExpired = false;
      phone.connect();
    }
  }

  async #edit(): Promise<void> {
    const { copy, aheadMs } = this.#phone;
    // No two edits have the same time.
    await this.#asker.cluster.kernel.sleep(2);
    const [key, isWrite, name] = [
      pick(KEYS, this.#rng),
      // A copy that has not loaded refuses a removal.
      this.#rng.below(5) > 0 || !copy.isLoaded,
      `e${this.name}${this.#own.size}`,
    ] as const;
    const saw = [...(this.#saw.get(key) ?? [])];
    const atMs = this.#asker.cluster.kernel.nowMs;
    const edit = { device: this.name, name, key, isWrite, isCounted: key !== "dev-status", saw, atMs };
    this.#all.push(edit);
    this.#own.set(Math.floor(atMs + aheadMs), edit);
    if (key === "dev-status") return isWrite ? copy.at(key).set(name) : copy.at(key).delete();
    await copy.at(key).edit((it) => {
      it[name]?.increment();
      if (isWrite) it.note.set(name);
      else it.note.drop();
    });
  }

  #look(copy: Offline<Records>): void {
    for (const [key, saw] of this.#saw) {
      const { value, siblings } = copy.at(key).shown;
      for (const text of valuesOf(value, siblings)) saw.add(text);
      for (const [name, count] of Object.entries(Object(value)))
        if (typeof count === "number" && count > 1 && copy.unsent.length === 0) this.#shownTwice.add(name);
    }
  }

  /** @param shown what nodes show in the end */
  async check(shown: ReadonlyMap<string, unknown>, violations: Violations): Promise<void> {
    const { kernel } = this.#asker.cluster;
    const { copy } = this.#phone;
    if (this.#unsent > 0)
      violations.add("devices keep their edits", `${this.#unsent} edits of ${this.name} were not sent in time`);
    const differs = (key: Key): boolean => textOf(copy.at(key).now) !== textOf(shown.get(key));
    for (const untilMs = kernel.nowMs + TOLD_MS; KEYS.some(differs) && kernel.nowMs < untilMs; await kernel.sleep(500))
      copy.retry();
    for (const key of KEYS.filter(differs))
      violations.add(
        "changes are all told",
        `${this.name} has ${textOf(copy.at(key).now)} of ${key}, which is ${textOf(shown.get(key))}`,
      );
    for (const edit of this.#all.filter(({ name }) => this.#shownTwice.has(name)))
      if (!writesOf(edit, this.#asker).some((write) => violations.excuses.forLost("device-edit-shown-twice", write)))
        violations.add("edits of devices count once", `${this.name} has shown ${edit.name} of ${edit.key} twice`);
    for (const { at, slug } of copy.refused) Object.assign(this.#own.get(at.getTime()) ?? {}, { refusal: slug });
    if (!copy.refused.some(({ key }) => key === TITLE) && !this.#wasTitleLost(violations))
      violations.add("devices keep their edits", `${this.name} doesn't list its edit of ${TITLE} as refused`);
    this.#phone.kill();
  }

  /** True if a node accepted an increment of the title after its disk had lost the text, or after all disks had. */
  #wasTitleLost({ excuses }: Violations): boolean {
    const writes = this.#asker.replicas.writesOf({ bucket: PROMISED, key: TITLE });
    const texts = writes.filter(({ entry }) => entry.stamp.reason === TITLE);
    const isExcusedBy = (text: Written, { node, atMs, here }: Written): boolean =>
      !here.has(text) &&
      (excuses.forLost("device-edit-not-refused", text) ||
        excuses.forLostCopy("device-edit-not-refused", text, node, atMs));
    return writes.some((write) => !texts.includes(write) && texts.some((text) => isExcusedBy(text, write)));
  }
}

function textOf(value: unknown): string | undefined {
  return JSON.stringify(typeof value === "object" && value !== null ? Object.entries(value).sort() : value);
}
