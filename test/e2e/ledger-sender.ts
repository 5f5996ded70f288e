import type { Rng } from "../../src/kernel/rng.ts";
import { pause } from "./faults.ts";
import { type Asked, BUCKET, type Ledger } from "./ledger.ts";
import type { Line } from "./ledger-line.ts";
import { ALL_SECURED } from "./secured.ts";

/** A client that waited so long repeats its request. Longer than any healthy answer on a loaded machine takes. */
const ANSWER_MS = 5_000;
/** A client asks a node no longer for what its session has seen: another one has it. */
const SESSION_MS = 300;
/** On average between two tries. */
const RETRY_MS = 100;
/** Of requests that were answered: so many are on their way once more, as if a proxy had kept them. */
const LATE = { share: 0.5, most: 2 };

/** What a client hands to the next one: tokens of the answer to its write. */
export interface Baton {
  readonly session?: string | null;
  readonly context?: string | null;
}

export interface Wish extends Pick<Asked, "what" | "keys" | "path" | "avoids"> {
  readonly method: "PUT" | "POST" | "DELETE";
  readonly body?: unknown;
  /** With its context the write replaces exactly what the last client had seen, at any node. With its session alone, it goes to
   *  a node that has all of that. */
  readonly baton?: Baton;
  /** A refusal that is an answer, too, if no other try of this request can have counted. */
  readonly mayBe?: string;
}

interface Answer {
  readonly told: string;
  readonly isOk: boolean;
  readonly baton: Baton;
}

/** Sends requests as applications do: each has a name, and is repeated at any node until it is answered. */
export class Sender {
  readonly #lines: readonly Line[];
  readonly #ledger: Ledger;
  readonly #rng: Rng;
  readonly #lateMs: number;
  readonly #late: Promise<unknown>[] = [];
  readonly underWay = new Set<Asked>();
  readonly #counted: Asked[] = [];
  /** Refused, but an earlier try may have counted: only all nodes together know. */
  readonly doubtful: { readonly asked: Asked; readonly onCounted: () => void }[] = [];
  #isOver = false;
  #made = 0;

  /** @param lateMs within which late repetitions arrive */
  constructor(lines: readonly Line[], ledger: Ledger, rng: Rng, lateMs: number) {
    this.#lines = lines;
    this.#ledger = ledger;
    this.#rng = rng;
    this.#lateMs = lateMs;
  }

  /** Resolves once the request is answered; null when it was refused with what it names in `mayBe`. `onCounted` is called when
   *  the request is known to count, which of a doubtful one turns out at the end. */
  async send(wish: Wish, onCounted: () => void): Promise<Baton | null> {
    const asked = this.#name(wish);
    this.#ledger.note(asked);
    const answer = await this.#untilAnswered(asked, false, wish.mayBe);
    if (answer.isOk) {
      onCounted();
      this.#counted.push(asked);
      this.#repeatLater(asked);
      return answer.baton;
    }
    if (asked.tries.some(({ told }) => told === NO_ANSWER)) this.doubtful.push({ asked, onCounted });
    return null;
  }

  #name({ what, keys, path, avoids, method, body, baton }: Wish): Asked {
    const name = `request-${this.#made++}`;
    const headers: Record<string, string> = { "idempotency-key": name };
    if (body !== undefined) headers["content-type"] = "application/json";
    if (baton?.context) headers["starling-context"] = baton.context;
    if (baton?.session) headers["starling-session"] = baton.session;
    const init = { method, headers, ...(body !== undefined && { body: JSON.stringify(body) }) };
    const after = baton?.context ? null : (baton?.session ?? null);
    return { name, what, keys, path, init, after, tries: [], ...(avoids !== undefined && { avoids }) };
  }

  async #untilAnswered(asked: Asked, isLate: boolean, mayBe?: string): Promise<Answer> {
    this.underWay.add(asked);
    for (;;) {
      const answer = await this.#try(asked, await this.#lineFor(asked), isLate);
      if (answer && (answer.isOk || (mayBe !== undefined && answer.told.includes(mayBe)))) {
        this.underWay.delete(asked);
        return answer;
      }
      await this.#rest();
    }
  }

  /** Null: ask again. */
  async #try(asked: Asked, { node, url }: Line, isLate: boolean): Promise<Answer | null> {
    const atMs = this.#ledger.nowMs();
    const answer = await request(`${url}${asked.path}`, asked.init);
    const told = answer?.told ?? NO_ANSWER;
    asked.tries.push({ atMs, node: node.name, isLate, told });
    if (answer && !answer.isOk && !isPassing(told)) this.#ledger.refusals.add(asked.name);
    return answer;
  }

  #any({ avoids }: Asked): Line {
    const lines = this.#lines.filter(({ node }) => node.name !== avoids);
    return lines[this.#rng.below(lines.length)] as Line;
  }

  async #lineFor(asked: Asked): Promise<Line> {
    const { after, keys } = asked;
    for (;;) {
      const line = this.#any(asked);
      if (after === null) return line;
      const url = `${line.url}/v1/kv/${BUCKET}/${keys[0]}?r=session&timeoutMs=${SESSION_MS}`;
      const answer = await request(url, { headers: { "starling-session": after } });
      if (answer?.isOk || answer?.told.startsWith("404")) return line;
      await this.#rest();
    }
  }

  async #rest(): Promise<void> {
    // Nobody waits for an answer any more.
    if (this.#isOver) await new Promise(() => {});
    await pause(this.#rng.below(2 * RETRY_MS));
  }

  #repeatLater(asked: Asked): void {
    if (this.#rng.unit() > LATE.share) return;
    for (let left = 1 + this.#rng.below(LATE.most); left > 0; left--) {
      this.#late.push(pause(this.#rng.below(this.#lateMs)).then(() => this.#untilAnswered(asked, true)));
    }
  }

  /** Sends some of all requests once more that count already. */
  async repeatSome(count: number): Promise<void> {
    const some = Array.from({ length: count }, () => this.#counted[this.#rng.below(this.#counted.length)] as Asked);
    await Promise.all([...new Set(some)].map((asked) => this.#untilAnswered(asked, true)));
  }

  /** Asks for what is doubtful until nobody doubts it any more. */
  async settle(slug: string): Promise<void> {
    for (const { asked, onCounted } of this.doubtful.splice(0))
      if ((await this.#untilAnswered(asked, true, slug)).isOk) onCounted();
  }

  /** Resolves when no late repetition is under way. */
  async quiet(): Promise<void> {
    await Promise.all(this.#late);
  }

  giveUp(): void {
    this.#isOver = true;
  }
}

const NO_ANSWER = "no answer";

/** Null when there was no answer, or it got lost. */
async function request(url: string, init: RequestInit): Promise<Answer | null> {
  try {
    const response = await fetch(url, { ...init, signal: AbortSignal.timeout(ANSWER_MS) });
    const text = await response.text();
    const { headers, status } = response;
    const baton = { session: headers.get("starling-session"), context: headers.get("starling-context") };
    const isAgain = headers.get("idempotent-replayed") !== null;
    const told = response.ok ? `${status}${isAgain ? " known" : ""}` : `${status} ${slugOf(text)}`;
    return { told, isOk: response.ok, baton };
  } catch (error) {
    // `fetch` throws these when a connection breaks or time is up.
    if (error instanceof TypeError || error instanceof DOMException) return null;
    throw error;
  }
}

function slugOf(text: string): string {
  return (JSON.parse(text) as { type: string }).type;
}

/** Answers after which the same request may be sent again, and must succeed in the end. A secured node has another token after
 *  each start. */
function isPassing(told: string): boolean {
  return /^(?:409 in-progress|409 out-of-bounds|429|503|504)/.test(told) || (ALL_SECURED && told.startsWith("401"));
}
