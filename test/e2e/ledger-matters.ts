import type { Rng } from "../../src/kernel/rng.ts";
import { BUCKET, type Ledger } from "./ledger.ts";
import type { Baton, Sender, Wish } from "./ledger-sender.ts";

/** Longer than any trial, and shorter than the hour by which one clock is ahead: no such record may end. */
const LONG = "?ttl=50m";
/** Over long before the trial is. */
export const SHORT_MS = 2_000;
const SHARED = { counters: 5, accounts: 20, stocks: 3 };
/** Elements that one set gets from as many clients. */
const GUESTS = 40;
export const SOLD_OUT = "out-of-bounds";

/** Something that clients do one after the other: each waits for its answer, then hands its tokens to another. So the ledger
 *  knows the end without knowing how nodes merge. */
export interface Matter {
  /** How many clients still work on it. */
  stepsLeft: number;
  readonly step: () => Promise<void>;
}

/** What clients do. */
export class Matters {
  readonly #sender: Sender;
  readonly #ledger: Ledger;
  readonly #rng: Rng;
  readonly #aheadNode: string;
  readonly #kinds: readonly (() => Matter)[];
  readonly #open: Matter[] = [];
  #made = 0;

  /** @param aheadNode whose clock is ahead for a while */
  constructor(sender: Sender, ledger: Ledger, rng: Rng, aheadNode: string) {
    this.#sender = sender;
    this.#ledger = ledger;
    this.#rng = rng;
    this.#aheadNode = aheadNode;
    const often = [this.#note, this.#note, this.#note, this.#order];
    const others = [this.#cart, this.#guest, this.#meter, this.#visit, this.#sale];
    this.#kinds = [...often, ...others, this.#passing].map((kind) => kind.bind(this));
  }

  /** Begins the counters with bounds, of which all nodes sell. */
  async begin(): Promise<void> {
    for (let i = 0; i < SHARED.stocks; i++)
      await this.#change(`stock/${i}`, { op: "bound", value: 100, min: 0 }, () =>
        this.#ledger.count(`stock/${i}`, 100),
      );
  }

  /** One step of one client. Every second time it goes on with what another one began. */
  async work(): Promise<void> {
    const open = this.#rng.below(3) > 0 ? this.#open.shift() : undefined;
    const matter = open ?? (this.#kinds[this.#rng.below(this.#kinds.length)] as () => Matter)();
    await matter.step();
    matter.stepsLeft -= 1;
    if (matter.stepsLeft > 0) this.#open.push(matter);
  }

  #steps(most: number): number {
    return 1 + this.#rng.below(most);
  }

  /** A clock that is ahead may hide a record that has an end, for a moment. Whoever replaces or removes what is shown there leaves
   *  what is hidden, and the ledger can't know that. */
  #whereShown(life: string): Pick<Wish, "avoids"> {
    return life === "" ? {} : { avoids: this.#aheadNode };
  }

  async #send(key: string, wish: Omit<Wish, "keys">, onCounted: () => void): Promise<Baton | null> {
    return this.#sender.send({ keys: [key], ...wish }, onCounted);
  }

  /** Operations on one record. */
  #change(
    key: string,
    op: Readonly<Record<string, unknown>>,
    onCounted: () => void,
    more: Partial<Wish> & { life?: string } = {},
  ): Promise<Baton | null> {
    const { life = "", ...rest } = more;
    const path = `/v1/ops/${BUCKET}/${key}${life}`;
    return this.#send(key, { what: JSON.stringify(op), method: "POST", path, body: { ops: [op] }, ...rest }, onCounted);
  }

  /** A register: put, replaced, deleted, put again. */
  #note(): Matter {
    const key = `note/${this.#made++}`;
    return this.#register(key, this.#rng.below(4) === 0 ? LONG : "", null);
  }

  #register(key: string, life: string, first: Baton | null): Matter {
    let baton = first;
    const hasContext = this.#rng.below(2) === 0;
    const step = async (): Promise<void> => {
      const isDelete = this.#ledger.valueOf(key) !== null && this.#rng.below(3) === 0;
      const value = isDelete ? null : `v${this.#made++}`;
      const path = `/v1/kv/${BUCKET}/${key}${isDelete ? "" : life}`;
      const known = baton && {
        baton: hasContext ? baton : { session: baton.session ?? null },
        ...(hasContext ? {} : this.#whereShown(life)),
      };
      const wish: Omit<Wish, "keys"> = isDelete
        ? { what: "delete", method: "DELETE", path, ...known }
        : { what: `put ${value}${life}`, method: "PUT", path, body: value, ...known };
      baton = await this.#send(key, wish, () => this.#ledger.set(key, value));
    };
    return { stepsLeft: this.#steps(4), step };
  }

  /** An order that moves money from one account to another, all or nothing. Then it is a register as others. */
  #order(): Matter {
    const key = `order/${this.#made++}`;
    const number = this.#rng.below(SHARED.accounts);
    const other = (number + 1 + this.#rng.below(SHARED.accounts - 1)) % SHARED.accounts;
    const [from, to] = [`account/${number}`, `account/${other}`];
    const by = 1 + this.#rng.below(100);
    const value = `${by} from ${from} to ${to}`;
    const count = (account: string, op: string): unknown => {
      return { action: "ops", bucket: BUCKET, key: account, ops: [{ op, by }] };
    };
    const items = [count(from, "decrement"), count(to, "increment"), { action: "put", bucket: BUCKET, key, value }];
    const wish: Wish = {
      what: `atomic: ${value}`,
      method: "POST",
      path: "/v1/batch?atomic",
      keys: [key, from, to],
      body: { items },
    };
    const onCounted = (): void => {
      this.#ledger.count(from, -by);
      this.#ledger.count(to, by);
      this.#ledger.set(key, value);
    };
    let later: Matter | null = null;
    const step = async (): Promise<void> => {
      if (later) return later.step();
      const baton = await this.#sender.send(wish, onCounted);
      later = this.#register(key, "", baton);
    };
    return { stepsLeft: this.#steps(3), step };
  }

  /** A set that lives long, because everybody who changes it says so. */
  #cart(): Matter {
    return this.#set(`cart/${this.#made++}`, LONG, () => `item${this.#rng.below(3)}`);
  }

  /** One element in a set that many clients change at the same time. */
  #guest(): Matter {
    const number = this.#made++;
    return this.#set(`guests/${Math.floor(number / GUESTS)}`, "", () => `guest${number}`);
  }

  #set(key: string, life: string, elementNow: () => string): Matter {
    let baton: Baton | null = null;
    const step = async (): Promise<void> => {
      const element = elementNow();
      const isThere = this.#ledger.elementsOf(key).includes(element);
      const op = { op: isThere ? "remove" : "add", elements: [element] };
      const onCounted = (): void => this.#ledger[isThere ? "remove" : "add"](key, element);
      const where = isThere ? this.#whereShown(life) : {};
      baton = await this.#change(key, op, onCounted, { life, baton: { session: baton?.session ?? null }, ...where });
    };
    return { stepsLeft: this.#steps(4), step };
  }

  /** A counter that is reset now and then. */
  #meter(): Matter {
    const key = `meter/${this.#made++}`;
    let baton: Baton | null = null;
    const step = async (): Promise<void> => {
      const isReset = this.#ledger.valueOf(key) !== null && this.#rng.below(3) === 0;
      const by = 1 + this.#rng.below(100);
      const op = isReset ? { op: "reset" } : { op: "increment", by };
      const onCounted = (): void => (isReset ? this.#ledger.reset(key) : this.#ledger.count(key, by));
      baton = await this.#change(key, op, onCounted, { baton: { session: baton?.session ?? null } });
    };
    return { stepsLeft: this.#steps(5), step };
  }

  /** Counters that all clients increment at once. */
  #visit(): Matter {
    const key = `visits/${this.#rng.below(SHARED.counters)}`;
    const by = 1 + this.#rng.below(100);
    const step = async (): Promise<void> => {
      await this.#change(key, { op: "increment", by }, () => this.#ledger.count(key, by));
    };
    return { stepsLeft: 1, step };
  }

  /** Of counters with bounds, which no region may oversell; now and then something is delivered. */
  #sale(): Matter {
    const key = `stock/${this.#rng.below(SHARED.stocks)}`;
    const isDelivery = this.#rng.below(10) === 0;
    const by = isDelivery ? 10 : 1 + this.#rng.below(3);
    const op = { op: isDelivery ? "increment" : "decrement", by };
    const onCounted = (): void => this.#ledger.count(key, isDelivery ? by : -by);
    const step = async (): Promise<void> => {
      await this.#change(key, op, onCounted, isDelivery ? {} : { mayBe: SOLD_OUT });
    };
    return { stepsLeft: 1, step };
  }

  /** A record that ends soon. A node whose clock is an hour ahead may give it an hour more, and nobody promises otherwise. */
  #passing(): Matter {
    const key = `passing/${this.#made++}`;
    const path = `/v1/kv/${BUCKET}/${key}?ttl=${SHORT_MS / 1_000}s`;
    const wish = { what: `put for ${SHORT_MS} ms`, method: "PUT", path, body: key, avoids: this.#aheadNode } as const;
    const step = async (): Promise<void> => {
      await this.#send(key, wish, () => this.#ledger.set(key, null));
    };
    return { stepsLeft: 1, step };
  }
}
