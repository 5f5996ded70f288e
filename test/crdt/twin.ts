// The naive twin: keeps every operation with what its writer had seen, and computes what shows from all of them each
// time. It knows no vectors, no stubs, no sums; slow and obvious on purpose.
//
// How it models counters (docs/internals/data.md, Types). An increment is a fact that continues its run's chain: it replaces the run's
// last live increment at that slot, where there is one here; otherwise it begins a chain. Whoever removes (or resets)
// having seen a chain has seen its last live increment, and with it the chain up to there.
//  - Value: over every chain whose last increment no operation removed, the increments that are not cancelled, each once.
//    So delete ∥ increment keeps the whole uncancelled share of the run that incremented: the chain's last increment is
//    one the delete had not seen.
//  - Cancelled: what a live reset had seen, or had been cancelled by resets that it replaced; and what resets had
//    cancelled of its own chain that the run saw when it incremented (so a delete of the reset doesn't bring it back).
//  - An increment takes over the chains of its node's earlier runs, as they are here, unless all of one is cancelled: as if it
//    had written their last increments itself. So a delete that hadn't seen it leaves these chains, too.
//  - A reset with a context counts a chain only if that reader's last increment of it is also the last one here: a node
//    can't tell how much of a longer chain the reader saw, and what may be unseen stays.
//
// From feature level 5 on, removals are exact. A removal deletes for good the increments that it had seen, wherever their chain goes on.
// A chain of which nothing else counts is absent. A context names the increments that its reader saw, so a reset with one is exact, too.
// Only a removal of the whole record deletes increments of a chain that its node doesn't have.
//
// From feature level 6 on, a reset that leaves its counter with increments is absent while that counter has none. So a reset and a
// concurrent delete leave nothing, as they do in either order.
//
// A share of a counter with bounds is what its run has counted in it: each change replaces the fact before. Who was refused is
// not recorded.
//
// An end is a fact that knows which facts its writer had seen or made, and covers them. Of all live ends the latest counts. For
// a register at the key itself, only the ends that cover it count.

import { decodeElement } from "../../crdt/element.ts";
import { samePath } from "../../crdt/path.ts";
import type { RecordedRequest, Twin } from "../../crdt/replicas.test-kit.ts";
import type { SlotType } from "../../crdt/type-names.ts";
import type { SlotOp } from "../../crdt/types.ts";
import type { Op } from "../../crdt/write.ts";
import { assert, assertNever } from "../../src/kernel/assert.ts";
import { fromHex, fromUtf8, toHex } from "../../src/kernel/bytes.ts";
import { type ActorId, nodeOfActor, startOfActor } from "../../src/kernel/ids.ts";

interface Fact {
  readonly id: number;
  readonly request: number;
  /** Whose dot holds it. */
  readonly author: ActorId;
  /** Increments: whose chain it is, which another may have taken over. */
  readonly run: ActorId;
  readonly path: readonly string[];
  readonly kind: "register" | "flag" | "set" | "document" | "increment" | "reset" | "share" | "end";
  /** What it shows: a register's or element's bytes as text. */
  readonly text: string;
  readonly by: bigint;
  /** Increments: the chain up to and with this one. */
  readonly chain: readonly Fact[];
  /** Increments that are cancelled for whoever sees this fact. */
  readonly cancelled: ReadonlySet<Fact>;
  readonly end?: { readonly atMs: number | null; readonly covers: ReadonlySet<Fact> };
}

export interface TwinRequest extends RecordedRequest {
  /** True if its removals are exact. */
  readonly isExact?: boolean;
  /** True if its context names counts. */
  readonly namesCounts?: boolean | undefined;
  /** The paths of its resets that have `needsSums`. */
  readonly dependentResets?: readonly (readonly string[])[];
}

interface Remembered {
  readonly key: string;
  readonly facts: readonly Fact[];
  readonly removed: ReadonlySet<Fact>;
  /** The increments that an exact removal has deleted. */
  readonly deleted: ReadonlySet<Fact>;
}

/** The slot's facts while one request is recorded: a later operation sees what an earlier one made. */
interface Recording {
  readonly request: TwinRequest;
  readonly visible: ReadonlySet<Fact>;
  readonly shown: ReadonlySet<Fact>;
  readonly removed: Set<Fact>;
  readonly made: Set<Fact>;
  readonly deleted: Set<Fact>;
  /** The increments that its context names. */
  readonly named: ReadonlySet<Fact>;
}

export class NaiveTwin implements Twin {
  readonly #requests: Remembered[] = [];
  /** The resets that are absent while their counter has no increments. */
  readonly #dependent = new Set<Fact>();
  #facts = 0;

  record(request: TwinRequest): void {
    const life = judged(this.#live(request.key, request.here));
    const visible = new Set([...life.values].filter((fact) => life.untilMs(fact) > (request.wish?.nowMs ?? 0)));
    const shown = request.saw ? this.#live(request.key, request.saw) : new Set(visible);
    const named = new Set(request.isExact && request.namesCounts ? [...shown].flatMap(({ chain }) => chain) : []);
    const spent = cancelledBy(visible, this.#deleted(request.key, request.here));
    for (const fact of visible)
      if (isOfChains(fact, named) && fact.chain.every((link) => named.has(link) || !counts(link, spent)))
        shown.add(fact);
    const [removed, made, deleted] = [new Set<Fact>(), new Set<Fact>(), new Set<Fact>()];
    const recording: Recording = { request, visible, shown, removed, made, deleted, named };
    for (const op of request.ops) {
      if (request.isExact) deleteExactly(recording, op);
      this.#operate(recording, op);
    }
    this.#end(recording, life);
    const facts = [...recording.made].filter((fact) => !recording.removed.has(fact));
    this.#requests[request.id] = { key: request.key, facts, removed, deleted };
    this.#noteDependent(request, facts);
  }

  /** A reset never makes a counter absent at its own node, whatever that node has written. */
  #noteDependent({ id, key, here, dependentResets = [] }: TwinRequest, facts: readonly Fact[]): void {
    for (const path of dependentResets) {
      if (!hasIncrements(this.#live(key, new Set([...here, id])), path)) continue;
      for (const fact of facts) if (fact.kind === "reset" && samePath(fact.path, path)) this.#dependent.add(fact);
    }
  }

  #deleted(key: string, requests: ReadonlySet<number>): Set<Fact> {
    const known = [...requests].flatMap((id) => this.#requests[id] ?? []);
    return new Set(known.flatMap((request) => (request.key === key ? [...request.deleted] : [])));
  }

  #live(key: string, requests: ReadonlySet<number>): Set<Fact> {
    const live = this.#unremoved(key, requests);
    for (const fact of live) if (this.#dependent.has(fact) && !hasIncrements(live, fact.path)) live.delete(fact);
    return live;
  }

  #unremoved(key: string, requests: ReadonlySet<number>): Set<Fact> {
    const live = new Set<Fact>();
    const known: Remembered[] = [];
    for (const id of requests) {
      const request = this.#requests[id];
      if (request?.key !== key) continue;
      known.push(request);
      for (const fact of request.facts) live.add(fact);
    }
    for (const { removed } of known) for (const fact of removed) live.delete(fact);
    const deleted = this.#deleted(key, requests);
    if (deleted.size === 0) return live;
    const spent = cancelledBy(live, deleted);
    const counting = new Set([...live].flatMap(({ chain }) => chain).filter((link) => counts(link, spent)));
    for (const fact of live) if (isOfChains(fact, deleted) && !isOfChains(fact, counting)) live.delete(fact);
    return live;
  }

  /** What the write says of the end, and which ends are no more. */
  #end({ request, visible, removed, made }: Recording, life: Judged): void {
    const left = [...visible].filter((fact) => !removed.has(fact));
    const added = [...made].filter((fact) => !removed.has(fact));
    const { nowMs = 0, endMs, firstEndMs } = request.wish ?? {};
    const begins =
      visible.size === 0 ||
      request.ops.some((op) => op.path.length === 0 && ("removeAll" in op || op.slot.op === "assign"));
    const lastMs = Math.max(...[...visible].map(life.untilMs));
    const isMortal = Number.isFinite(lastMs);
    const continuesRecord = endMs === undefined && !begins && isMortal && added.length > 0;
    const said = endMs === undefined && begins ? firstEndMs : endMs;
    const atMs = continuesRecord ? lastMs : said;
    const hadEnd = life.ends.some((end) => timeOf(end) > nowMs);
    const isSaid = atMs === null ? left.length > 0 && hadEnd : atMs !== undefined && left.length + added.length > 0;
    for (const end of life.ends) {
      const holds = left.some((fact) => end.end?.atMs === null || end.end?.covers.has(fact));
      if (isSaid || !holds) removed.add(end);
    }
    for (const fact of life.values) if (!visible.has(fact)) removed.add(fact);
    if (!isSaid || atMs === undefined) return;
    const fact = { text: "", by: 0n, chain: [], cancelled: new Set<Fact>() };
    // A vector says what the end covers, and so earlier values of the same author, too. The writer knows that those are removed; a
    // replica that doesn't know it yet shows them until then.
    const earlier = [...request.here].flatMap((id) => this.#requests[id]?.facts ?? []);
    const isCovered = (fact: Fact): boolean => left.some(({ author, id }) => author === fact.author && fact.id <= id);
    const end = { atMs, covers: new Set([...earlier.filter(isCovered), ...added]) };
    made.add({ id: this.#facts++, request: request.id, ...by(request), path: [], kind: "end", ...fact, end });
  }

  #operate(recording: Recording, op: Op): void {
    const { visible, shown, removed, made } = recording;
    const saw = (fact: Fact): boolean => shown.has(fact) || made.has(fact);
    const remove = (facts: Iterable<Fact>): void => {
      for (const fact of facts) removed.add(fact);
    };
    const wholeRow = op.path.length === 0 && ("removeAll" in op || op.slot.op === "assign");
    if (wholeRow) remove([...shown, ...made]); // also what the reader saw and this node has not
    if ("removeAll" in op) {
      const under = (fact: Fact): boolean =>
        JSON.stringify(fact.path.slice(0, op.path.length)) === JSON.stringify(op.path);
      remove([...visible, ...made].filter((fact) => under(fact) && saw(fact)));
      return;
    }
    const at = JSON.stringify(op.path);
    const here = [...visible, ...made].filter((fact) => JSON.stringify(fact.path) === at && !removed.has(fact));
    this.#change(recording, op.path, op.slot, here, here.filter(saw));
  }

  #change(
    recording: Recording,
    path: readonly string[],
    op: SlotOp,
    here: readonly Fact[],
    seen: readonly Fact[],
  ): void {
    const { request, removed, made } = recording;
    const remove = (kind: Fact["kind"], texts?: readonly string[]): void => {
      for (const fact of seen) if (fact.kind === kind && (!texts || texts.includes(fact.text))) removed.add(fact);
    };
    const make = (kind: Fact["kind"], more: Partial<Fact> = {}): void => {
      const fact = { text: "", by: 0n, chain: [], cancelled: new Set<Fact>(), ...more };
      made.add({ id: this.#facts++, request: request.id, ...by(request), path, kind, ...fact });
    };
    switch (op.op) {
      case "assign":
        remove("register");
        make("register", { text: `${op.contentType}:${toHex(op.bytes)}` });
        return;
      case "enable":
        remove("flag");
        make("flag");
        return;
      case "disable":
        remove("flag");
        return;
      case "clear":
        remove("set");
        return;
      case "add":
      case "remove": {
        // An end covers the earlier dots of a writer, and the elements of one operation get their dots in this order.
        const texts = [...new Set(op.elements.map(toHex))].sort();
        remove("set", texts);
        if (op.op === "add") for (const text of texts) make("set", { text });
        return;
      }
      case "edit":
        remove("document");
        make("document", { text: `edit ${request.id}` });
        return;
      case "bound":
        make("share", { by: op.value });
        return;
      case "unbound":
      case "release":
      case "end":
      case "hold":
      case "give":
      case "merge":
      case "open":
      case "inherit":
        return; // by their names, which no twin knows (bounded.test.ts)
      case "increment": {
        if (!here.some(({ kind }) => kind === "share")) {
          this.#increment(recording, path, op.by, here);
          return;
        }
        const before = here.find(({ kind, run }) => kind === "share" && run === request.actor);
        if (op.by === 0n) return;
        if (before) removed.add(before);
        make("share", { by: (before?.by ?? 0n) + op.by });
        return;
      }
      case "reset":
        this.#reset(recording, path, seen);
        return;
      default:
        assertNever(op);
    }
  }

  #increment(recording: Recording, path: readonly string[], by: bigint, here: readonly Fact[]): void {
    const { request, removed, made } = recording;
    const increments = here.filter((fact) => fact.kind === "increment");
    const resets = here.filter((fact) => fact.kind === "reset").flatMap((reset) => [...reset.cancelled]);
    const cancelledOf = ({ chain, cancelled }: Pick<Fact, "chain" | "cancelled">): Set<Fact> =>
      new Set([...cancelled, ...resets.filter((fact) => chain.includes(fact))]);
    const before = increments.filter(({ author, run }) => author === request.actor && run === request.actor).at(-1);
    if (before) removed.add(before);
    if (increments.some((fact) => isEarlier(fact.author, request.actor)))
      for (const fact of increments) {
        const isOwnPast = fact.author === request.actor && fact.run !== request.actor;
        if (!isOwnPast && !isEarlier(fact.author, request.actor)) continue;
        removed.add(fact);
        const cancelled = cancelledOf(fact);
        if (fact.chain.every((link) => link.by === 0n || cancelled.has(link))) continue;
        made.add({ ...fact, id: this.#facts++, request: request.id, author: request.actor, cancelled });
      }
    const fact: Fact = {
      id: this.#facts++,
      request: request.id,
      author: request.actor,
      run: request.actor,
      path,
      kind: "increment",
      text: "",
      by,
      get chain() {
        return [...(before?.chain ?? []), fact];
      },
      cancelled: before ? cancelledOf(before) : new Set(),
    };
    made.add(fact);
  }

  #reset({ request, removed, made }: Recording, path: readonly string[], seen: readonly Fact[]): void {
    const cancelled = new Set<Fact>();
    for (const fact of seen) {
      const begunNow = fact.kind === "increment" && fact.chain[0]?.request === request.id;
      if (fact.kind === "reset") for (const earlier of fact.cancelled) cancelled.add(earlier);
      if (fact.kind === "increment" && !begunNow) for (const link of fact.chain) cancelled.add(link);
      if (fact.kind === "reset" || begunNow) removed.add(fact);
    }
    if (cancelled.size === 0) return;
    const fact = { text: "", by: 0n, chain: [], cancelled };
    made.add({ id: this.#facts++, request: request.id, ...by(request), path, kind: "reset", ...fact });
  }

  show(key: string, requests: ReadonlySet<number>): string {
    const { ends, endMs, values, lasting, untilMs } = judged(this.#live(key, requests));
    const deleted = this.#deleted(key, requests);
    if (ends.length === 0) return this.#show(values, deleted);
    const times = [...new Set([...[...values].map(untilMs), NEVER])].sort((a, b) => (a < b ? -1 : 1));
    const until = (ms: number): string =>
      this.#show(new Set([...values].filter((fact) => untilMs(fact) >= ms)), deleted);
    const phases = times.map((ms) => `${until(ms)} until ${ms}`);
    return `${phases.join(", then ")}; the last end is ${endMs}, and none covers ${this.#show(lasting, deleted)}`;
  }

  #show(live: ReadonlySet<Fact>, deleted: ReadonlySet<Fact>): string {
    const slots = new Map<string, { readonly type: SlotType; readonly facts: Fact[] }>();
    for (const fact of live) {
      const type = typeOf(fact.kind);
      const name = `${JSON.stringify(fact.path)} ${type}`;
      const slot = slots.get(name) ?? { type, facts: [] };
      slot.facts.push(fact);
      slots.set(name, slot);
    }
    return [...slots]
      .map(([name, { type, facts }]) => `${name} ${textOf(type, facts, deleted)}`)
      .sort()
      .join("\n");
  }
}

function typeOf(kind: Fact["kind"]): SlotType {
  if (kind === "increment" || kind === "reset") return "counter";
  assert(kind !== "end", "an end is no value");
  return kind === "share" ? "bounded" : kind;
}

/** What facts of one type show together, as `show` writes it. */
function textOf(type: SlotType, facts: readonly Fact[], deleted: ReadonlySet<Fact>): string {
  switch (type) {
    case "flag":
      return "true";
    case "counter":
      return String(counted(facts, deleted));
    case "bounded":
      return String(facts.reduce((sum, fact) => sum + fact.by, 0n));
    case "register":
    case "set":
    case "document":
      return [...new Set(facts.map((fact) => fact.text))].sort().join(" ");
  }
}

/** The JSON that this text stands for; "conflict" where a policy chooses. */
export function jsonOf(type: SlotType, text: string): unknown {
  switch (type) {
    case "flag":
      return true;
    case "counter":
    case "bounded":
      return Number(text);
    case "set":
      return text.split(" ").map((hex) => decodeElement(fromHex(hex)));
    case "register":
      return text.includes(" ") ? "conflict" : JSON.parse(fromUtf8(fromHex(text.slice(text.indexOf(":") + 1))));
    case "document":
      throw new Error("only its library knows what a document shows");
    default:
      return assertNever(type);
  }
}

interface Judged {
  readonly ends: readonly Fact[];
  readonly endMs: number | null;
  readonly values: ReadonlySet<Fact>;
  /** No end covers them. */
  readonly lasting: ReadonlySet<Fact>;
  readonly untilMs: (value: Fact) => number;
}

const NEVER = Number.POSITIVE_INFINITY;
const timeOf = ({ end }: Fact): number => end?.atMs ?? NEVER;

function judged(live: ReadonlySet<Fact>): Judged {
  const ends = [...live].filter(({ kind }) => kind === "end");
  const values = [...live].filter(({ kind }) => kind !== "end");
  const times = ends.map(({ end }) => end?.atMs ?? null);
  const endMs = times.reduce((a, b) => (a === null || b === null ? null : Math.max(a, b)), times[0] ?? null);
  const lasting = values.filter((fact) => !ends.some(({ end }) => end?.covers.has(fact)));
  const untilMs = (fact: Fact): number => {
    const covering = ends.filter(({ end }) => end?.covers.has(fact));
    const counting = fact.kind === "register" && fact.path.length === 0 ? covering : ends;
    return covering.length === 0 ? NEVER : Math.max(...counting.map(timeOf));
  };
  return { ends, endMs, values: new Set(values), lasting: new Set(lasting), untilMs };
}

/** Notes the increments that an operation deletes for good. */
function deleteExactly({ request, visible, shown, named, deleted }: Recording, op: Op): void {
  const isWhole = op.path.length === 0 && ("removeAll" in op || op.slot.op === "assign");
  const removes = isWhole || "removeAll" in op;
  if (!removes && !("slot" in op && op.slot.op === "reset")) return;
  const isMet = ({ path }: Fact): boolean =>
    JSON.stringify(removes ? path.slice(0, op.path.length) : path) === JSON.stringify(op.path);
  const here = [...visible].filter(isMet);
  const seen = here.filter((fact) => shown.has(fact));
  const chains = new Set(here.flatMap(({ chain }) => chain));
  const links = [...named].filter((link) => isMet(link) && (isWhole || isOfChains(link, chains)));
  if (removes) links.push(...seen.flatMap(({ chain, cancelled }) => [...chain, ...cancelled]));
  // No other run continues the remover's own chain, and a reset cancels by itself what it finds.
  const isSettled = ({ author, run }: Fact): boolean => !removes || (author === request.actor && run === author);
  const settled = new Set(seen.filter(isSettled).flatMap(({ chain }) => chain));
  for (const link of links) if (!settled.has(link)) deleted.add(link);
}

/** True if one of these increments belongs to the chain of the fact. */
function isOfChains({ chain: [first] }: Fact, links: ReadonlySet<Fact>): boolean {
  return first !== undefined && [...links].some(({ chain }) => chain[0] === first);
}

function hasIncrements(facts: ReadonlySet<Fact>, path: readonly string[]): boolean {
  return [...facts].some((fact) => fact.kind === "increment" && samePath(fact.path, path));
}

function cancelledBy(facts: Iterable<Fact>, deleted: ReadonlySet<Fact>): Set<Fact> {
  return new Set([...deleted, ...[...facts].flatMap((fact) => [...fact.cancelled])]);
}

function counts(link: Fact, cancelled: ReadonlySet<Fact>): boolean {
  return link.by !== 0n && !cancelled.has(link);
}

function counted(facts: readonly Fact[], deleted: ReadonlySet<Fact>): bigint {
  const cancelled = cancelledBy(facts, deleted);
  const links = new Set(facts.flatMap((fact) => fact.chain).filter((link) => !cancelled.has(link)));
  return [...links].reduce((sum, link) => sum + link.by, 0n);
}

function by({ actor }: RecordedRequest): Pick<Fact, "author" | "run"> {
  return { author: actor, run: actor };
}

function isEarlier(run: ActorId, of: ActorId): boolean {
  return nodeOfActor(run) === nodeOfActor(of) && startOfActor(run) < startOfActor(of);
}
