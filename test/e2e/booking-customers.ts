import { randomUUID } from "node:crypto";
import { type Bookings, cancel, confirm, hold, release } from "../../examples/booking/bookings.ts";
import app from "../../examples/booking/starling.config.ts";
import { type Bucket, connect, type Starling, StarlingError } from "../../src/client/index.ts";
import type { Rng } from "../../src/kernel/rng.ts";
import type { RealNode } from "./cluster.ts";
import { pause } from "./faults.ts";

/** A refusal that a node may mean for good. */
const NOT_FREE = "out-of-bounds";
/** Between two tries. */
const RETRY_MS = 200;
/** Longer than any healthy answer on a loaded machine takes. */
const ANSWER_MS = 15_000;
/** Longer than any fault lasts. */
const PATIENCE_MS = 300_000;
/** Of a hold that nobody confirms, and of one that somebody does: however slow the machine is. */
const TTL = { left: "5s", confirmed: "2h" };
/** Of so many customers one leaves places that were held, gives them back, or cancels what was booked. */
const ONE_OF = 5;

type Ask = <T>(what: (bookings: Bucket<Bookings>) => Promise<T>) => Promise<T>;

interface Sold {
  readonly day: string;
  readonly places: number;
}

export type Regions = readonly Bucket<Bookings>[];

/** Each region's own node first. */
export function regionsOf(nodes: readonly RealNode[]): readonly Starling[] {
  const urls = nodes.map(({ url }) => url);
  return urls.map((url) => connect({ nodes: [url, ...urls.filter((other) => other !== url)], timeoutMs: ANSWER_MS }));
}

/** Asks until there is an answer, each time in another region: one may know nothing yet of what was written in another. */
export async function surely<T>(
  regions: Regions,
  ask: (bookings: Bucket<Bookings>) => Promise<T>,
  onFailure: () => void = () => {},
): Promise<T> {
  const startedMs = performance.now();
  for (let attempt = 0; ; attempt++)
    try {
      return await ask(regions[attempt % regions.length] as Bucket<Bookings>);
    } catch (error) {
      // All days were open everywhere before anybody booked.
      const isWrong = error instanceof StarlingError && error.slug === "no-bounds";
      if (isWrong || performance.now() - startedMs > PATIENCE_MS) throw error;
      onFailure();
      await pause(RETRY_MS);
    }
}

/** Customers of all regions, each of whom books once, and what they were told: which places are sold, and what mails there must be. */
export class Customers {
  readonly #regions: readonly Starling[];
  readonly #days: readonly string[];
  readonly #rng: Rng;
  /** That wasn't sold out when somebody asked last. */
  #day = 0;
  #begun = 0;
  readonly sold: Sold[] = [];
  readonly mails: string[] = [];
  /** Refused, where an earlier try may have counted, or given back, maybe where the hold had not arrived yet. */
  readonly #givenUp: string[] = [];
  readonly counts = { holds: 0, left: 0, givenBack: 0, cancelled: 0, refused: 0, triedAgain: 0 };

  constructor(nodes: readonly RealNode[], days: readonly string[], rng: Rng) {
    this.#regions = regionsOf(nodes);
    this.#days = days;
    this.#rng = rng;
  }

  async book(): Promise<void> {
    // In turn: a worker in a region that is cut off mails only what is booked there, and the test waits for such a mail.
    const at = this.#begun++ % this.#regions.length;
    // Each customer has a session.
    const all = this.#regions.map((region) => region.withSession().bucket(app.buckets.bookings));
    const regions = [...all.slice(at), ...all.slice(0, at)];
    const ask: Ask = (what) => surely(regions, what, () => this.counts.triedAgain++);
    // A region that was started while it is cut off sells nothing until it is joined again.
    const goElsewhere = (): void => void regions.push(...regions.splice(0, 1));

    if (this.#isOne()) {
      await this.#hold(ask, goElsewhere, TTL.left);
      this.counts.left += 1;
    }
    if (this.#isOne()) {
      const { id } = await this.#hold(ask, goElsewhere, TTL.confirmed);
      await ask((bookings) => release(bookings, id));
      this.#givenUp.push(id);
      this.counts.givenBack += 1;
    }
    const { id } = await this.#hold(ask, goElsewhere, TTL.confirmed);
    const by = { customer: `${id}@example.org`, payment: `payment ${id}` };
    const { day, places } = await ask((bookings) => confirm(bookings, id, by));
    if (this.#isOne()) {
      await ask((bookings) => cancel(bookings, id));
      this.mails.push(`${id}-cancelled.txt`);
      this.counts.cancelled += 1;
    } else {
      this.sold.push({ day, places });
      this.mails.push(`${id}-booked.txt`);
    }
  }

  /** Once all nodes have the same: what nobody wants any more is given back for sure. */
  async settle(): Promise<void> {
    const bookings = this.#regions.map((region) => region.withSession().bucket(app.buckets.bookings));
    for (const id of this.#givenUp) await surely(bookings, (at) => release(at, id));
  }

  #isOne(): boolean {
    return this.#rng.below(ONE_OF) === 0;
  }

  /** On the first day that has as many places. */
  async #hold(ask: Ask, goElsewhere: () => void, ttl: string): Promise<{ readonly id: string }> {
    for (;;) {
      const [id, at] = [randomUUID(), this.#day];
      const wish = { day: this.#days[at % this.#days.length] ?? "", places: 1 + this.#rng.below(3), ttl };
      const isHeld = await ask((bookings) =>
        hold(bookings, id, wish).then(
          () => true,
          (error: StarlingError) => {
            // The answer got lost, and the time is over by now.
            if (error.slug === "hold-ended") return true;
            if (error.slug !== NOT_FREE) throw error;
            return false;
          },
        ),
      );
      this.counts.holds += Number(isHeld);
      if (isHeld) return { id };
      this.counts.refused += 1;
      this.#givenUp.push(id);
      goElsewhere();
      if (this.#day === at) this.#day += 1;
    }
  }
}
