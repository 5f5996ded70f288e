// The naive truth about requests with names: each request is one value, however many nodes took it.

/** What a request does to one place of its record: the record itself, a field, an element. */
export type Effect =
  /** With `keepsHidden`, it replaces only the one value that its node showed there. */
  | { readonly kind: "write"; readonly place: string; readonly keepsHidden?: true }
  /** Without a place: all that is there. */
  | { readonly kind: "remove"; readonly place?: string }
  | { readonly kind: "count"; readonly by: number }
  | { readonly kind: "reset" };

export interface NamedRequest {
  readonly name: string;
  readonly effects: readonly Effect[];
}

/** A request as one node took it. */
export interface Copy {
  readonly request: NamedRequest;
  /** Copies, of any request to this record, that this node had when it took this one. */
  readonly here: ReadonlySet<Copy>;
  /** This node lacked what others had removed. It can't tell an old request from a new one then: the values stand beside what is there. */
  readonly lacksSome?: boolean;
  /** The names of requests that came after this one was first sent, and beside whose values this retry has put its own. */
  readonly spared?: ReadonlySet<string>;
  /** The names of the requests whose values its entry removes. That tells which of several values its node showed. */
  readonly replaced?: ReadonlySet<string>;
}

/** A value: the name of its request, and its place. */
type Value = string;
/** What replaced a value; null: it was removed. */
type Pair = readonly [value: Value, by: Value | null];

interface Taken {
  readonly adds: readonly Value[];
  readonly pairs: readonly Pair[];
}

const NONE: ReadonlySet<Copy> = new Set();
const END = "\u0000";
const nameOf = (value: Value): string => value.split(END)[0] ?? "";
const placeOf = (value: Value): string => value.split(END)[1] ?? "";

/** The value and all that replaced it, directly or through others. Null among them stands for a removal. */
function chainOf(value: Value, pairs: readonly Pair[]): Set<Value | null> {
  const chain = new Set<Value | null>([value]);
  for (const link of chain) for (const [replaced, by] of pairs) if (replaced === link) chain.add(by);
  return chain;
}

const isCount = (effect: Effect): effect is Effect & { readonly kind: "count" } => effect.kind === "count";

/** One record. Copies are taken in the order in which nodes took them. */
export class NamedTwin {
  readonly #taken = new Map<Copy, Taken>();
  /** All copies that a copy came after, also those that its node lacked. */
  readonly #past = new Map<Copy, ReadonlySet<Copy>>();
  /** What no node may do. */
  readonly wrong = new Set<string>();

  take(copy: Copy): void {
    const { request, here, lacksSome = false } = copy;
    if ([...here].some((other) => other.request === request))
      this.wrong.add(`${request.name} was taken again by a node that had it`);
    const past = new Set<Copy>();
    for (const other of here) for (const one of [other, ...(this.#past.get(other) ?? [])]) past.add(one);
    this.#past.set(copy, past);
    const stands = lacksSome ? [] : this.#standing(here);
    const adds: Value[] = [];
    const pairs: Pair[] = [];
    for (const effect of request.effects) {
      if (effect.kind !== "write" && effect.kind !== "remove") continue;
      const by = effect.kind === "write" ? [request.name, effect.place].join(END) : null;
      const there = [...stands].filter(
        (value) => value !== by && (effect.place === undefined || placeOf(value) === effect.place),
      );
      const seen = effect.kind === "write" && effect.keepsHidden ? this.#shownAmong(there, copy) : there;
      for (const value of seen) if (by === null || !copy.spared?.has(nameOf(value))) pairs.push([value, by]);
      if (by !== null) adds.push(by);
    }
    this.#taken.set(copy, { adds, pairs });
    const names = new Set(pairs.map(([value]) => nameOf(value)));
    const isReset = request.effects.some(({ kind }) => kind === "reset");
    this.#checkOrder(
      copy,
      [...here].filter((other) => (isReset ? other.request.effects.some(isCount) : names.has(other.request.name))),
    );
  }

  /** A node shows one of several concurrent values. The copy has replaced that one, or has spared it as a retry. */
  #shownAmong(values: readonly Value[], { request, replaced, spared }: Copy): readonly Value[] {
    const removed = values.filter((value) => replaced?.has(nameOf(value)));
    if (removed.length > 1) this.wrong.add(`${request.name} replaced a hidden value: ${removed.map(nameOf)}`);
    return removed.length > 0 || values.some((value) => spared?.has(nameOf(value))) ? removed : values;
  }

  /** A repetition must not take away what came after its request. */
  #checkOrder({ request }: Copy, touched: readonly Copy[]): void {
    for (const other of touched)
      if ([...(this.#past.get(other) ?? [])].some((earlier) => earlier.request === request))
        this.wrong.add(`${request.name} was repeated, and took away ${other.request.name}, which came after it`);
  }

  /** Place → names of the requests whose values show there, as far as these copies go.
   *  @param lost copies that no disk has. A removal names only their dots, so no node can apply it to their duplicates */
  shown(kept: Iterable<Copy>, lost: ReadonlySet<Copy> = NONE): Map<string, Set<string>> {
    const shown = new Map<string, Set<string>>();
    for (const value of this.#standing(kept, lost)) {
      const names = shown.get(placeOf(value)) ?? new Set();
      shown.set(placeOf(value), names.add(nameOf(value)));
    }
    return shown;
  }

  /** A removal or a replacement of one duplicate applies to all (I14). The only exception is a cycle of values that
   *  replaced each other at different nodes, if nothing outside the cycle removed or replaced any of them. A value of
   *  such a cycle stays if it has a duplicate that no write replaced. */
  #standing(kept: Iterable<Copy>, lost: ReadonlySet<Copy> = NONE): Set<Value> {
    const taken = [...kept].flatMap((copy) => {
      const { adds = [], pairs = [] } = this.#taken.get(copy) ?? {};
      const isKnown = ([value]: Pair): boolean =>
        [...copy.here].some((other) => other.request.name === nameOf(value) && !lost.has(other));
      return { copy, adds, pairs: lost.size > 0 ? pairs.filter(isKnown) : pairs };
    });
    const isReplacedIn = (copy: Copy, value: Value): boolean =>
      taken.some((later) => later.copy.here.has(copy) && later.pairs.some(([replaced]) => replaced === value));
    const live = taken.flatMap(({ copy, adds }) => adds.filter((value) => !isReplacedIn(copy, value)));
    const pairs = taken.flatMap(({ pairs }) => pairs);
    return new Set(
      live.filter((value) => [...chainOf(value, pairs)].every((by) => by !== null && chainOf(by, pairs).has(value))),
    );
  }

  /** Each request counts once, and not at all once a reset had seen any copy of it. */
  sum(kept: Iterable<Copy>): number {
    const all = [...kept];
    const seen = new Set<NamedRequest>();
    for (const { request, here } of all)
      if (request.effects.some(({ kind }) => kind === "reset")) for (const other of here) seen.add(other.request);
    const counted = new Set(all.map(({ request }) => request).filter((request) => !seen.has(request)));
    return [...counted].flatMap(({ effects }) => effects.filter(isCount)).reduce((sum, { by }) => sum + by, 0);
  }
}
