import { present } from "../../../../src/kernel/assert.ts";

// Tests look into their node's replica, and plant faults there. In a home they get one object that stands for all shards.

const SUMS: ReadonlySet<PropertyKey> = new Set(["waiting", "attempts", "listeners"]);
const SHARDS_OF = new WeakMap<object, readonly object[]>();

type Method = (...given: unknown[]) => unknown;

/** What a test sets, each shard gets. A method that a test has replaced reaches the method of the shard that called it.
 *  @param outside the replica of the node that holds no shard: what all owners have agreed on holds there too */
export function asOne<T extends object>(shards: readonly T[], outside?: T): T {
  const each = (name: PropertyKey): unknown[] => shards.map((shard) => Reflect.get(shard, name));
  let calling: number | null = null;
  const method = (name: PropertyKey): Method => {
    const own = each(name) as Method[];
    const callAt = (index: number, given: unknown[]): unknown =>
      own[index]?.apply(
        shards[index],
        given.map((one) => SHARDS_OF.get(one as object)?.[index] ?? one),
      );
    return (...given) => (calling === null ? shards.map((_, i) => callAt(i, given))[0] : callAt(calling, given));
  };
  const calledBy =
    (index: number, replacement: Method): Method =>
    (...given) => {
      calling = index;
      try {
        return replacement(...given);
      } finally {
        calling = null;
      }
    };
  const one = new Proxy(present(shards[0], "a home has a shard"), {
    get(_, name) {
      const values = each(name);
      if (SUMS.has(name)) return (values as number[]).reduce((a, b) => a + b);
      if (name === "largestBatch") return Math.max(...(values as number[]));
      if (name === "log") return values.flat();
      if (name === "owners") return asOne([...values, outside && Reflect.get(outside, name)] as object[]);
      return typeof values[0] === "function" ? method(name) : values[0];
    },
    set: (_, name, value) =>
      shards.every((shard, i) => Reflect.set(shard, name, typeof value === "function" ? calledBy(i, value) : value)),
  });
  SHARDS_OF.set(one, shards);
  return one;
}
