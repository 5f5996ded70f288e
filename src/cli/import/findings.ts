import { formatCount } from "../output/format.ts";
import { preview } from "../output/output.ts";
import { REFUSED_KEPT, type RefusedLine } from "./batch-request.ts";

const EXAMPLES_KEPT = 5;
/** Topics can name parts of the file, such as its members, so their number needs a limit. */
const TOPICS_MAX = 100;

/** Collects what a reader skips, changes or refuses, so that the command can report it at the end. */
export class Findings {
  readonly refused: RefusedLine[] = [];
  refusedCount = 0;
  readonly #notes = new Topics();
  readonly #losses = new Topics();

  /** Counts one case of a conversion. @param example what the case concerns, such as a key */
  note(topic: string, example?: string): void {
    this.#notes.add(topic, example);
  }

  /** Counts one case of data that the import leaves out although the user hasn't asked for that. The result is then partial. */
  noteLoss(topic: string, example?: string): void {
    this.#losses.add(topic, example);
  }

  /** Notes a record that can't be imported. The command fails at its end, as if the node had refused it. */
  refuse(refused: RefusedLine): void {
    this.refusedCount += 1;
    if (this.refused.length < REFUSED_KEPT) this.refused.push(refused);
  }

  notes(): string[] {
    return this.#notes.sentences();
  }

  losses(): string[] {
    return this.#losses.sentences();
  }
}

/** Counts cases by their topic, and keeps a few examples of each. */
class Topics {
  readonly #topics = new Map<string, { count: number; readonly examples: Set<string> }>();

  add(topic: string, example: string | undefined): void {
    const name = this.#topics.has(topic) || this.#topics.size < TOPICS_MAX ? topic : "more cases like these";
    const cases = this.#topics.get(name) ?? { count: 0, examples: new Set() };
    this.#topics.set(name, cases);
    if (example === undefined) return;
    cases.count += 1;
    if (cases.examples.size <= EXAMPLES_KEPT) cases.examples.add(preview(example));
  }

  sentences(): string[] {
    return [...this.#topics].map(([topic, { count, examples }]) => {
      const shown = [...examples].map((example, i) => (i < EXAMPLES_KEPT ? example : "…"));
      return `${preview(topic, 300)}${count === 0 ? "" : ` (${formatCount(count)}): ${shown.join(", ")}`}`;
    });
  }
}
