import type { Counter, EditOf, Flag, MapOf, Register, SetOf } from "../../src/client/types.ts";
import type { Rng } from "../../src/kernel/rng.ts";
import { pick } from "./workload.ts";

// Random edits of records of each type, for twins.ts.

type Page = MapOf<{
  note: Register<unknown>;
  form: Register<unknown>;
  tags: SetOf<string>;
  done: Flag;
  count: Counter;
}>;

/** Null deletes the record. */
export type Change = ((record: never) => unknown) | null;

export const KEYS: readonly string[] = ["text", "form", "tags", "count", "page-1", "page-2"].map(
  (name) => `dev-team/red/${name}`,
);

/** @param now what the writer sees of the record
 *  @param isAdding true for an edit that leaves a value */
export function changeOf(key: string, now: unknown, rng: Rng, isAdding = false): Change {
  if (!isAdding && rng.below(8) === 0) return null;
  const number = rng.below(100_000);
  const tag = pick(["a", "b", "c"], rng);
  const by = 1 + rng.below(9);
  // Each policy finds values that it can compare.
  const value = pick([number, `text ${number}`, [tag, number]], rng);
  const changed = (form: unknown): object => {
    const { inside, ...rest } = { a: 0, b: 0, c: 0, inside: {}, ...(form as object) };
    return by > 3 ? { ...rest, inside, [tag]: number } : { ...rest, inside: { ...inside, [tag]: number } };
  };
  const oneOf = <T>(adding: ((it: EditOf<T>) => unknown)[], removing: ((it: EditOf<T>) => unknown)[] = []): Change =>
    pick(isAdding ? adding : [...adding, ...removing], rng);
  if (key.endsWith("text")) return oneOf<Register<unknown>>([(it) => it.set(value)]);
  if (key.endsWith("form")) return oneOf<Register<unknown>>([(it) => it.set(changed(now))]);
  if (key.endsWith("count"))
    return oneOf<Counter>([(it) => it.increment(by), (it) => it.decrement(by)], [(it) => it.reset()]);
  if (key.endsWith("tags"))
    return oneOf<SetOf<string>>(
      [(it) => it.add(tag), (it) => it.add("a", "c")],
      [(it) => it.remove(tag), (it) => it.clear()],
    );
  const form = changed((now as { form?: unknown } | undefined)?.form);
  return oneOf<Page>(
    [
      (it) => [it.note.set(value), it.tags.add(tag)],
      (it) => [it.form.set(form), it.done.enable()],
      (it) => it.count.increment(by),
    ],
    [
      (it) => it.note.drop(),
      (it) => it.tags.remove(tag),
      (it) => it.done.disable(),
      (it) => (by > 4 ? it.count.reset() : it.count.drop()),
    ],
  );
}
