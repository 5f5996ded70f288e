import type { Edit } from "../../../src/client/offline/device.ts";
import { InputError, present } from "../../../src/kernel/assert.ts";
import { nodeOfActor } from "../../../src/kernel/ids.ts";
import { type Rng, seededRng } from "../../../src/kernel/rng.ts";
import { backUpNow, withBackups } from "../../cluster/placement/backups-kit.ts";
import type { SimCluster } from "../cluster.ts";
import { sendJson, setHome } from "../homes.ts";
import { moved, movesEnded } from "../moves.ts";
import { Phone } from "../phone.ts";
import { untilAtRest } from "../rest.ts";
import { put } from "../scenarios/kit.ts";
import { restoredNode } from "../twins.ts";
import {
  deviceViewOf,
  goneIn,
  type History,
  type Op,
  onlyRemoves,
  type Reason,
  reasonsFor,
  resetMeetsDelete,
  seenAt,
  type Taking,
  takingOf,
  textOf,
  viewOf,
  type Write,
} from "./oracle.ts";

// Runs a schedule with two or three real nodes and two real offline clients, and compares each step with the oracle. Devices are offline
// between their steps, and nodes that reach each other converge between steps. So the schedule knows what each of them has.

export const NODES = ["eu1", "us1"] as const;
/** For schedules without moves, restores and lost disks. Devices don't connect to the third node. */
export const THREE_NODES = [...NODES, "ap1"] as const;
type Node = (typeof THREE_NODES)[number];
/** These lie in different shards of most homes. */
export const KEYS = ["dev-page-1", "dev-page-2", "dev-page-3"] as const;
export type Key = (typeof KEYS)[number];

export interface Step {
  readonly kind:
    | "edit"
    | "online"
    | "sync"
    | "follow"
    | "silence"
    | "again"
    | "dismiss"
    | "isolate"
    | "overtake"
    | Fault;
  readonly device: 0 | 1;
  readonly node: Node;
  /** For `edit` and `online`. */
  readonly write?: readonly [Key, Op];
  /** For `edit`: whether it has `onlyIf`. Only asked if the device shows the record. */
  readonly hasCondition?: () => boolean;
  /** For `again`: true if only the first listed edit is sent again. */
  readonly isFirstOnly?: boolean;
}
type Fault = "cut" | "heal" | "move" | "reshard" | "backup" | "restore" | "lose" | "restart" | "wait";

/** These are counted: a record that the oracle no longer judges, and a step that was not possible. */
export const UNJUDGED = "records in which a doubled count showed";
export const SKIPPED = "steps skipped";

const REASONS: readonly (readonly [RegExp, Reason])[] = [
  [/^precondition-failed/, "absent"],
  [/^(?:out-of|no)-bounds/, "bounds"],
  [/was created at this key/, "replaced"],
  [/takes only the record/, "changed"],
  [/can only be removed whole/, "stock"],
  [/has not seen, and the node has one/, "missed"],
  [/has lost or rewritten values/, "lost"],
  [/^seen-not-here/, "older-stock"],
];

const regionOf = (node: Node): string => node.slice(0, -1);

type Histories = Record<Key, Set<Taking>>;
const historiesOf = (...all: Histories[]): Histories =>
  Object.fromEntries(KEYS.map((key) => [key, new Set(all.flatMap((histories) => [...histories[key]]))])) as Histories;

interface OwnWrite {
  readonly key: Key;
  readonly write: Write;
  /** For an edit with a condition, the ids of the record's edits that were waiting when it was made. `again()` may overrule them. */
  readonly after?: readonly number[];
}

interface Device {
  readonly phone: Phone;
  /** By the id of their edit, in the order of the queue. */
  readonly writes: Map<number, OwnWrite>;
  readonly told: Histories;
  readonly everTold: Histories;
  /** The records that the current connection has sent. */
  readonly sent: Set<Key>;
  node: Node;
  losses: number;
  isSilent: boolean;
  /** False while the current step has opened no feed. */
  isConnected?: boolean;
  /** True if a node has told the device in the current step to wait with a sale until the partition ends. */
  isWaiting?: boolean;
}

export class RuleBroken extends Error {}

/** Resolves with how often each kind of step and of refusal has occurred. Rejects with RuleBroken, whose message has the steps. */
export async function runSteps(
  seed: number,
  stepsOf: (rng: Rng) => Iterable<Step>,
  nodes: readonly Node[] = NODES,
): Promise<Map<string, number>> {
  const counts = new Map<string, number>();
  const rng = seededRng(seed);
  const steps = stepsOf(rng);
  const regions = Object.fromEntries(nodes.map((node) => [regionOf(node), 1]));
  await withBackups(seed, regions, (c) => new Schedule(c, nodes, rng, counts).run(steps), { everyMs: 36_000_000 });
  return counts;
}

class Schedule {
  readonly #c: SimCluster;
  readonly #nodes: readonly Node[];
  readonly #rng: Rng;
  readonly #counts: Map<string, number>;
  readonly #log: string[] = [];
  readonly #devices: readonly [Device, Device];
  #at: Record<Node, Histories> = { eu1: historiesOf(), us1: historiesOf(), ap1: historiesOf() };
  #backup: { readonly atMs: number; readonly histories: Histories; readonly isCut: boolean } | undefined;
  #restored: SimCluster["request"] | undefined;
  #isCut = false;
  #shards = 0;
  #isInHome = false;
  #losses = 0;
  #serial = 0;
  #broken: string | undefined;
  /** Two nodes have taken one count or sale of these records. A removal that knows one copy may miss the other, as the manual says. */
  readonly #doubled = new Set<Key>();
  readonly #unjudged = new Set<Key>();
  /** The records of lost resets that were sent again, although a device had removed them. */
  readonly #resetsSentAgain = new Set<Key>();
  /** The new id of each edit that was sent again under one. */
  readonly #repeats = new Map<Write, number>();

  constructor(c: SimCluster, nodes: readonly Node[], rng: Rng, counts: Map<string, number>) {
    [this.#c, this.#nodes, this.#rng, this.#counts] = [c, nodes, rng, counts];
    this.#join();
    this.#devices = [this.#newDevice(), this.#newDevice()];
  }

  async run(steps: Iterable<Step>): Promise<void> {
    try {
      // Only a bucket that has a record can move.
      await put(this.#c, "eu1", "anchor", 0);
      for (const device of this.#devices) await device.phone.load().then(() => this.#connect(device, "eu1", "sync"));
      for (const step of steps) await this.#step(step);
      await this.#finish();
      for (const _ of this.#unjudged) this.#count(UNJUDGED);
    } finally {
      for (const { phone } of this.#devices) phone.kill();
    }
  }

  #count(what: string): void {
    this.#counts.set(what, (this.#counts.get(what) ?? 0) + 1);
  }

  #check(holds: unknown, what: string): void {
    if (!holds) this.#broken ??= what;
  }

  async #step(step: Step): Promise<void> {
    const { kind, node, write } = step;
    const device = this.#devices[step.device];
    this.#log.push(`${kind} (device ${step.device}, ${node})`);
    if (kind === "edit") await this.#edit(device, write as [Key, Op], step.hasCondition);
    else if (kind === "online") await this.#online(node, write as [Key, Op]);
    else if (kind === "sync" || kind === "follow" || kind === "silence") await this.#connect(device, node, kind);
    else if (kind === "again" || kind === "dismiss") await this.#decide(device, step);
    else if (kind === "isolate") await this.#isolate(node);
    else if (kind === "overtake") await this.#overtake(node);
    else this.#count((await this.#fault(kind, node)) ? kind : SKIPPED);
    await this.#compare();
  }

  #request(node: Node, ...rest: [Parameters<SimCluster["request"]>[1], Parameters<SimCluster["request"]>[2]?]) {
    return (this.#restored ?? this.#c.request.bind(this.#c))(node, ...rest);
  }

  // ---- the cluster

  #join(nodes = this.#nodes): void {
    const joined = historiesOf(...nodes.map((node) => this.#at[node]));
    for (const node of nodes) this.#at[node] = joined;
  }

  /** Cuts one of three nodes off. The other two converge, even if a partition was between them. */
  async #isolate(node: Node): Promise<void> {
    const [one, other] = THREE_NODES.filter((name) => name !== node) as [Node, Node];
    this.#c.cutRegion(regionOf(node));
    this.#c.kernel.heal(regionOf(one), regionOf(other));
    [this.#isCut, this.#at[node]] = [true, historiesOf(this.#at[node])];
    await this.#c.kernel.sleep(20_000);
    this.#join([one, other]);
  }

  /** The third node gets the writer's own log entries, as a push brings them, before those of the remaining node. It must already have
   *  all writes that the writer took from clients. So its history stays the same, whatever the writer has collected since. */
  async #overtake(writer: Node): Promise<void> {
    const { log } = present(this.#c.image(writer), `${writer} has a disk`);
    const own = log.filter(({ actor }) => nodeOfActor(actor) === writer);
    await this.#c.replica("ap1").receive(own.map(({ body }) => body));
  }

  async #heal(): Promise<void> {
    if (!this.#isCut) return;
    this.#c.heal();
    this.#isCut = false;
    await this.#c.kernel.sleep(20_000);
    await untilAtRest(this.#c);
    this.#join();
  }

  /** Returns false if the step is not possible now. A restored cluster has one node. */
  async #fault(step: Fault, node: Node): Promise<boolean> {
    const c = this.#c;
    // Long enough for both rounds of the collection of tombstones.
    if (step === "wait") return c.kernel.sleep(70_000).then(() => true);
    if (step === "restore" && this.#backup) {
      // A restore refuses a time at which it can't tell where the bucket lived.
      const restored = await restoredNode(c, this.#backup.atMs, `restorer-${this.#serial++}`).catch(
        (error: unknown) => {
          if (!(error instanceof InputError)) throw error;
        },
      );
      if (!restored) return false;
      this.#restored = restored;
      this.#losses += 1;
      this.#isCut = false;
      this.#at.eu1 = this.#at.us1 = historiesOf(this.#backup.histories);
      return true;
    }
    if (this.#restored || step === "restore" || (step === "cut" && this.#isCut)) return false;
    if (step === "cut") {
      c.cutRegion("us");
      [this.#isCut, this.#at.us1] = [true, historiesOf(this.#at.us1)];
    } else if (step === "backup") {
      const { state } = await backUpNow(c, "eu1");
      const atMs = Math.ceil(c.member("eu1").node?.env.clock.wallMs() ?? 0);
      if (state === "done") this.#backup = { atMs, histories: historiesOf(this.#at.eu1), isCut: this.#isCut };
      await c.kernel.sleep(2_000);
    } else if (step === "lose" || step === "restart")
      await this.#restart(step === "lose" ? "us1" : node, step === "lose");
    else await this.#heal();
    if (step === "move" || step === "reshard") await this.#relocate(step);
    return true;
  }

  async #restart(node: Node, losesDisk: boolean): Promise<void> {
    const c = this.#c;
    if (!losesDisk) await this.#heal();
    c.crash(node);
    if (losesDisk) {
      c.wipe(node);
      // What the node has sent into the partition must not arrive after it.
      await c.kernel.sleep(30_000);
      c.heal();
      [this.#isCut, this.#at.us1] = [false, this.#at.eu1];
      this.#losses += 1;
    }
    c.start(node);
    await c.kernel.sleep(losesDisk ? 60_000 : 15_000);
    await untilAtRest(c);
  }

  async #relocate(step: "move" | "reshard"): Promise<void> {
    // A move may start a backup, from which a restore also takes the older writes of the other side of a partition.
    if (this.#backup?.isCut) this.#backup = undefined;
    const settings = { regions: { eu: 1, us: 1 }, shards: 2 };
    if (this.#shards === 0) await setHome(this.#c, "home", settings);
    this.#shards ||= 2;
    if (step === "reshard" && this.#isInHome) {
      this.#shards = 5 - this.#shards;
      await (
        await sendJson(this.#c, "eu1", "PUT", "/cluster/homes/home", { ...settings, shards: this.#shards })
      ).text();
      await this.#c.kernel.sleep(20_000);
      return movesEnded(this.#c);
    }
    this.#isInHome = !this.#isInHome;
    await moved(this.#c, "eu1", this.#isInHome ? "home" : "everywhere");
  }

  // ---- writes

  #take(node: Node, key: Key, write: Write): void {
    const history = this.#at[node][key];
    if ([...history].some((taking) => taking.write === write)) return;
    const isElsewhere = this.#nodes.some((other) => [...this.#at[other][key]].some((taking) => taking.write === write));
    if (isElsewhere && /count|take/.test(write.op.op)) this.#doubled.add(key);
    history.add(takingOf(history, write));
  }

  async #online(wanted: Node, [key, op]: [Key, Op]): Promise<void> {
    // With one creator, a record has at most one stock.
    const node = op.op === "restock" ? "eu1" : wanted;
    const request =
      op.op === "delete"
        ? { method: "DELETE", path: `/v1/kv/b/${key}` }
        : { method: "POST", path: `/v1/ops/b/${key}`, headers: JSON_TYPE, body: JSON.stringify({ ops: jsonOf(op) }) };
    const response = await this.#request(node, request);
    const text = await response.text();
    this.#log.push(`  ${key} ${JSON.stringify(op)} at ${node}: ${response.status}`);
    if (response.status < 300) this.#take(node, key, { op, saw: new Set() });
    else this.#check(op.op === "take" || response.status === 503, `a write got ${text}`);
    await this.#c.kernel.sleep(600);
  }

  #stored({ phone }: Device): Edit[] {
    return [...phone.disk.queue.values()].sort((a, b) => a.n - b.n);
  }

  #deviceView(device: Device, key: Key): ReturnType<typeof deviceViewOf> {
    const writesOf = (edits: readonly Edit[]): Write[] =>
      edits.flatMap(({ id = 0 }) => device.writes.get(id) ?? []).flatMap((own) => (own.key === key ? own.write : []));
    const live = this.#stored(device).filter(({ refusal }) => !refusal);
    return deviceViewOf(device.told[key], writesOf(live), writesOf(live.filter(({ isConfirmed }) => isConfirmed)));
  }

  /** Returns what the author of an edit sees now. */
  #look(device: Device, key: Key, write: Write): Write {
    const view = this.#deviceView(device, key);
    const own = [...device.writes.values()].filter(
      (other) => other.key === key && other.write.view?.shown.length === 0,
    );
    const created = [...device.everTold[key]].filter((taking) => taking.roots.includes(taking.write));
    const meant = new Set([...created, ...own].map((other) => other.write));
    return {
      op: write.op,
      saw: new Set([...write.saw, ...seenAt(write.op, view.known)]),
      view,
      meant,
      gone: goneIn(device.told[key]),
      losses: device.losses,
    };
  }

  async #edit(device: Device, [key, wanted]: [Key, Op], hasCondition = () => false): Promise<void> {
    const { shown, stock } = this.#deviceView(device, key);
    const hasStock = shown.some(({ op }) => op.op === "restock");
    if (wanted.op === "restock" || (wanted.op === "take" && (!hasStock || stock <= 0))) return this.#count(SKIPPED);
    if (this.#unjudged.has(key) || (shown.length === 0 && onlyRemoves(wanted))) return this.#count(SKIPPED);
    const op = { ...wanted, onlyIf: shown.length > 0 && hasCondition() };
    const write = this.#look(device, key, { op, saw: new Set() });
    const after = this.#stored(device).flatMap(({ id = 0, refusal, isConfirmed }) =>
      op.onlyIf && !refusal && !isConfirmed && device.writes.get(id)?.key === key ? id : [],
    );
    const record = device.phone.copy.at(key);
    const options = op.onlyIf ? ({ onlyIf: "present" } as const) : {};
    await this.#c.kernel.sleep(2);
    await (op.op === "delete" ? record.delete(options) : record.edit((it) => change(it as never, op), options));
    const { id = 0, n } = this.#stored(device).at(-1) as Edit;
    device.writes.set(id, { key, write, after });
    this.#log.push(`  ${key} ${JSON.stringify(op)} as edit ${n}`);
  }

  async #decide(device: Device, { kind, isFirstOnly }: Step): Promise<void> {
    const listed = device.phone.copy.refused;
    for (const entry of kind === "again" && !isFirstOnly ? listed : listed.slice(0, 1)) {
      const old = this.#stored(device).find(
        ({ refusal, atMs }) => refusal && Math.floor(atMs) === entry.at.getTime(),
      ) as Edit;
      const own = device.writes.get(old.id ?? 0);
      if (kind === "dismiss" || !own) await entry.dismiss();
      else await this.#again(device, entry, old, own);
    }
  }

  async #again(device: Device, entry: Phone["copy"]["refused"][number], old: Edit, { key, write }: OwnWrite) {
    const looksAgain = /seen-lost|precondition/.test(entry.slug);
    const next = looksAgain
      ? this.#look(device, key, old.isAsked ? write : { ...write, saw: new Set() })
      : this.#withRepeats(device, write);
    await this.#c.kernel.sleep(2);
    // The edit may no longer fit what shows, as a sale from a stock that is gone.
    const isQueued = await entry.again().then(
      () => true,
      () => false,
    );
    const { id = 0, n, refusal } = this.#stored(device).at(-1) as Edit;
    this.#log.push(
      `  edit ${old.n} (${entry.slug}) ${isQueued ? `is now ${n}` : "doesn't fit"}${refusal ? ", and listed" : ""}`,
    );
    if (!isQueued || refusal) return;
    if (old.isLost) this.#count("lost edits sent again");
    const isRemoved = this.#devices.some(({ writes }) => [...writes.values()].some((own) => own.write.saw.has(write)));
    if (old.isLost && write.op.op === "reset" && isRemoved) this.#resetsSentAgain.add(key);
    device.writes.set(id, { key, write: id === old.id ? Object.assign(write, next) : next });
    if (id !== old.id) this.#repeats.set(write, id);
  }

  /** An edit that is sent again has also seen and meant the repeats of the device's edits that its author saw, unless those are listed. */
  #withRepeats(device: Device, edit: Write): Write {
    const live = this.#stored(device).flatMap(({ id, refusal }) => (refusal ? [] : id));
    const repeatOf = (write: Write): Write | undefined => {
      const id = this.#repeats.get(write) ?? 0;
      const repeat = device.writes.get(id)?.write;
      return !repeat || live.includes(id) ? repeat : repeatOf(repeat);
    };
    const latest = (write: Write): Write => repeatOf(write) ?? write;
    const view = edit.view && { ...edit.view, shown: edit.view.shown.map(latest) };
    const withLatest = (writes: ReadonlySet<Write> = new Set()) => new Set([...writes, ...[...writes].map(latest)]);
    return { ...edit, saw: withLatest(edit.saw), meant: withLatest(edit.meant), ...(view && { view }) };
  }

  // ---- connections

  #newDevice(): Device {
    const request: SimCluster["request"] = async (node, asked, options) => {
      if (node !== device.node) throw new TypeError("this node is out of reach");
      const response = await this.#request(device.node, asked, options);
      device.isConnected ||= asked.method === "GET" && response.status === 200;
      return asked.method === "GET" && response.status === 200 ? noting(response, device.sent) : response;
    };
    const onBatch = (body: string, answer: string | null): void => {
      if (answer !== null) this.#answered(device, body, answer);
      else if (device.isSilent && !device.phone.isDeaf) this.#hear(device);
      device.phone.isDeaf ||= device.isSilent;
    };
    const phone = new Phone({ cluster: this.#c, bucket: "b", nodes: NODES, rng: this.#rng.fork(), request, onBatch });
    const known = { told: historiesOf(), everTold: historiesOf(), sent: new Set<Key>(), losses: 0 };
    const device: Device = { phone, writes: new Map(), node: "eu1", isSilent: false, ...known };
    return device;
  }

  #hear(device: Device): void {
    for (const key of device.sent) {
      device.told[key] = new Set(this.#at[device.node][key]);
      for (const taking of device.told[key]) device.everTold[key].add(taking);
    }
    // The feed has no event for a record that stays absent, but the mark tells which edits it has.
    for (const key of device.isConnected ? KEYS : []) {
      const both = new Set([...device.told[key], ...this.#at[device.node][key]]);
      const isAbsent = [device.told[key], this.#at[device.node][key]].every((one) => viewOf(one).shown.length === 0);
      if (isAbsent) device.told[key] = both;
    }
    if (device.isConnected) device.losses = this.#losses;
  }

  #answered(device: Device, body: string, answer: string): void {
    const { items } = JSON.parse(body) as { items: { edit: { id: number; n: number } }[] };
    const { type, detail, item, waitsForReplication } = JSON.parse(answer) as Answer;
    const numbers = items.map(({ edit }) => edit.n);
    device.isWaiting = this.#isCut && waitsForReplication === true && numbers.length === 1;
    if (device.isWaiting) this.#count("sales that wait for replication");
    this.#log.push(`  ${device.node} gets ${numbers}: ${type ? `${type} ${detail?.slice(0, 130)}` : "taken"}`);
    // A refusal of a later item is judged when the device sends that edit first.
    for (const { edit } of type ? items.slice(0, Number(item === 0)) : items) {
      const { key, write, after = [] } = device.writes.get(edit.id) as OwnWrite;
      const history = this.#at[device.node][key];
      const isKnown = [...history].some((taking) => taking.write === write);
      const reasons = reasonsFor(history, write, this.#losses);
      const [, reason] = REASONS.find(([pattern]) => pattern.test(`${type} ${detail}`)) ?? [];
      const ignored = Object.entries(reasons).find(([, { must }]) => must)?.[0];
      const isRight = type ? !isKnown && reason && reasons[reason].may : isKnown || !ignored;
      this.#count(type ? `refused: ${reason}` : "edits taken");
      if (!isRight && this.#doubled.has(key)) this.#unjudged.add(key);
      this.#check(
        isRight || this.#unjudged.has(key),
        type ? `a needless refusal: ${reason}` : `an edit was not refused: ${ignored}`,
      );
      // Rule 4.
      const isBehind = this.#stored(device).some(({ id = 0, refusal }) => refusal && after.includes(id));
      this.#check(type || isKnown || !isBehind, "an edit with a condition has passed a refused one");
      if (!type) this.#take(device.node, key, write);
    }
  }

  /** `follow`: the device sends nothing. `silence`: its first batch arrives, and then the line breaks. */
  async #connect(device: Device, node: Node, how: "sync" | "follow" | "silence"): Promise<void> {
    const { phone } = device;
    const { kernel } = this.#c;
    Object.assign(device, { node, isSilent: how === "silence", isConnected: false, isWaiting: false });
    device.sent.clear();
    Object.assign(phone, { isExpired: how === "follow", lostPercent: device.isSilent ? 100 : 0, isDeaf: false });
    let hasBeenLive = false;
    const stop = phone.copy.onChange(() => {
      hasBeenLive ||= phone.copy.status === "live";
    });
    const isIdle = (): boolean => this.#stored(device).every(({ refusal, isConfirmed }) => refusal || isConfirmed);
    const isDone = (): unknown => phone.isDeaf || (hasBeenLive && (how === "follow" || device.isWaiting || isIdle()));
    const listedBefore = new Set(this.#stored(device).flatMap(({ name, refusal }) => (refusal ? name : [])));
    phone.connect();
    for (let leftMs = 150_000; !isDone() && leftMs > 0; leftMs -= 500) {
      await kernel.sleep(500);
      if (!phone.isDeaf && phone.copy.status !== "live") phone.copy.retry();
    }
    this.#check(isDone(), `a device is stuck: ${phone.copy.why}`);
    // A batch may wait for a second at a node behind a partition.
    await kernel.sleep(phone.isDeaf ? 4_000 : 700);
    if (phone.isDeaf) this.#count("lost responses");
    else this.#hear(device);
    for (const edit of this.#stored(device)) if (!listedBefore.has(edit.name)) this.#checkReason(device, edit);
    stop();
    phone.disconnect();
    await kernel.sleep(10);
  }

  /** A node that is missing a confirmed edit of the device can't judge a later edit of the same record. */
  #checkReason(device: Device, { id = 0, n, refusal }: Edit): void {
    const key = device.writes.get(id)?.key;
    if (!key || !refusal?.key) return;
    const here = new Set([...this.#at[device.node][key]].map(({ write }) => write));
    const isMissing = this.#stored(device).some(({ id: earlier = 0, isConfirmed }) => {
      const own = device.writes.get(earlier);
      return isConfirmed && own?.key === key && !here.has(own.write);
    });
    if (!isMissing) return;
    this.#count("edits listed for a missing own edit");
    this.#check(refusal.slug === "seen-not-here", `edit ${n} is listed as ${refusal.slug} for a missing own edit`);
  }

  // ---- comparing

  async #compare(): Promise<void> {
    for (const node of this.#isCut ? this.#nodes : [NODES[this.#rng.below(NODES.length)] as Node]) {
      const text = await (await this.#request(node, { method: "GET", path: "/v1/export?bucket=b" })).text();
      const lines = text.split("\n").flatMap((line) => (line ? [JSON.parse(line) as Line] : []));
      for (const key of KEYS) {
        const { value = {}, siblings } = lines.find((line) => line.key === key) ?? {};
        const fields = Object.entries(value).map(([name, field]) => [name, Object(field).value ?? field]);
        this.#compareRecord(node, key, shownText(Object.fromEntries(fields), siblings), this.#at[node][key]);
      }
    }
    for (const [at, device] of this.#devices.entries())
      for (const key of KEYS) {
        const { value, siblings } = device.phone.copy.at(key).shown;
        this.#compareRecord(`device ${at}`, key, shownText(value as object, siblings), this.#deviceView(device, key));
      }
    if (this.#broken) throw new RuleBroken([...this.#log, this.#broken].join("\n"));
  }

  #compareRecord(where: string, key: Key, shown: string, of: History | ReturnType<typeof viewOf>): void {
    const expected = textOf("shown" in of ? of : viewOf(of));
    if (shown === expected || this.#unjudged.has(key)) return;
    const withoutCounters = (text: string): string => text.replace(/,"[ck]":-?\d+/g, "");
    const taken = Object.values(this.#at).flatMap((histories) => [...histories[key]]);
    const edits = this.#devices.flatMap(({ writes }) => [...writes.values()].filter((own) => own.key === key));
    const all = [...taken, ...edits.map(({ write }) => ({ write, saw: write.saw }))];
    const lacksZero = shown === expected.replace(',"c":0', "") && resetMeetsDelete(all);
    // Devices get no name for a reset while later counts show. So if that reset is lost and sent again, no removal hides its 0.
    const hasZeroBack = expected === shown.replace(',"c":0', "") && this.#resetsSentAgain.has(key);
    if (!lacksZero && !hasZeroBack && (!this.#doubled.has(key) || withoutCounters(shown) !== withoutCounters(expected)))
      this.#check(false, `${where} shows ${shown} in ${key}, and not ${expected}`);
    this.#unjudged.add(key);
  }

  /** Rules 1 and 5: in the end, each confirmed edit is there or listed. */
  async #finish(): Promise<void> {
    if (this.#isCut) await this.#step({ kind: "heal", device: 0, node: "eu1" });
    for (const at of [0, 1] as const) {
      const device = this.#devices[at];
      const step = (kind: Step["kind"]): Promise<void> => this.#step({ kind, device: at, node: "eu1" });
      await step("sync");
      for (const { id = 0, n, isConfirmed, isLost, refusal } of this.#stored(device)) {
        const own = device.writes.get(id);
        const isThere = own && [...this.#at.eu1[own.key]].some(({ write }) => write === own.write);
        this.#check(!isConfirmed || isThere, `the confirmed edit ${n} is neither there nor listed`);
        this.#check(!(isLost && refusal && isThere), `edit ${n} is listed, although the cluster has it`);
      }
      await step("again");
      await step("sync");
    }
  }
}

const JSON_TYPE = { "content-type": "application/json" };

interface Answer {
  readonly type?: string;
  readonly detail?: string;
  readonly item?: number;
  readonly waitsForReplication?: boolean;
}

interface Line {
  readonly key: string;
  readonly value?: object;
  readonly siblings?: readonly { readonly value: unknown }[];
}

function shownText(record: object = {}, siblings: Line["siblings"] = []): string {
  const { r, s = [], c, k } = record as { r?: number; s?: string[]; c?: number; k?: number };
  const values = [...(r === undefined ? [] : [r]), ...siblings.map(({ value }) => value)];
  return JSON.stringify({ r: values.sort(), s: [...s].sort(), c, k });
}

function jsonOf({ op, field, value, element }: Op): object[] {
  const update = (inside: object): object => ({ op: "update", field, ops: [inside] });
  if (op === "drop") return [{ op: "removeField", field }];
  // Only one node creates stocks, so it may sell them in a partition.
  if (op === "restock") return [{ op: "removeField", field }, update({ op: "bound", value, min: 0, sellAlone: true })];
  if (op === "set") return [update({ op: "assign", value })];
  if (op === "count" || op === "take") return [update(op === "take" ? { op } : { op: "increment", by: value })];
  return [update({ op, elements: element && [element] })];
}

function change(
  record: Record<string, Record<string, (...args: unknown[]) => void>>,
  { op, field, value, element }: Op,
): void {
  const args = op === "set" || op === "count" ? [value] : element ? [element] : [];
  record[field]?.[op === "count" ? "increment" : op]?.(...args);
}

/** Notes the records that a change feed sends. */
function noting<T extends Awaited<ReturnType<SimCluster["request"]>>>(response: T, sent: Set<Key>): T {
  const reader = response.body?.getReader();
  const read = async (): Promise<unknown> => {
    const next = await reader?.read();
    const text = new TextDecoder().decode(next?.value);
    for (const key of KEYS) if (text.includes(`"key":"${key}"`) || text.includes('"kind":"snapshot"')) sent.add(key);
    return next;
  };
  const { ok, status, headers } = response;
  return { ok, status, headers, body: { getReader: () => ({ read, cancel: () => reader?.cancel() }) } } as unknown as T;
}
