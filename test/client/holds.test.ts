import { describe, expect, test } from "vitest";
import type { Counter, Fields, Hold, MapOf, Register, Starling } from "../../src/client/index.ts";
import { recording } from "./recording.ts";
import { served } from "./served.ts";

interface Theatre {
  door: Counter;
  [evening: `evening/${string}`]: MapOf<{ free: Counter; title: Register<string> }>;
  [cart: `cart/${string}`]: Hold;
}

/** An evening with places in a map, and a counter beside it. @param lose as `served` has it */
async function opened(lose?: (n: number) => boolean) {
  const { starling, node } = await served({}, lose);
  // A node sells only once it has reached all others.
  const { owners } = node.replica;
  owners.set(owners.all.filter(({ id }) => id === owners.self));
  const theatre = starling.bucket<Theatre>("theatre");
  await theatre.at("evening/1").edit((it) => it.free.keepWithin({ value: 5, min: 0 }));
  await theatre.at("door").edit((it) => it.keepWithin({ value: 3, min: 0, max: 3 }));
  const free = async (): Promise<number | undefined> => (await theatre.at("evening/1").get())?.free;
  return { theatre, node, free };
}

describe("take and give back", () => {
  test("count within the bounds, in maps and in edits of several records, too", async () => {
    const { theatre, free } = await opened();
    await theatre.edit((at) => {
      at("evening/1").free.take(2);
      at("door").take();
    });
    expect([await free(), await theatre.at("door").get()]).toEqual([3, 2]);
    expect(await theatre.at("evening/1").edit((it) => it.free.giveBack())).toEqual({ free: 4 });
    expect(await theatre.at("door").edit((it) => it.giveBack())).toBe(3);
  });

  test("reject with the cause, and change nothing", async () => {
    const { theatre, free } = await opened();
    const tooMany = theatre.at("evening/1").edit((it) => it.free.take(6));
    await expect(tooMany).rejects.toMatchObject({ slug: "out-of-bounds", status: 409, problem: { min: 0 } });
    await expect(theatre.at("door").edit((it) => it.giveBack())).rejects.toMatchObject({ slug: "out-of-bounds" });
    const misspelt = theatre.at("evening/l").edit((it) => it.free.take());
    await expect(misspelt).rejects.toMatchObject({ slug: "no-bounds", status: 409 });
    expect([await free(), await theatre.at("evening/l").get()]).toEqual([5, undefined]);
  });

  test("are fields of maps, too, as are all names of operations", async () => {
    const { starling } = await served();
    const shelf = starling.bucket<{ it: MapOf<{ take: Counter; set: Register<string> }> }>("shelf").at("it");
    const value = await shelf.edit((it) => {
      it.take.increment(2);
      it.set.set("a");
    });
    expect(value).toEqual({ take: 2, set: "a" });
    expect(await shelf.edit((it) => it.take.drop())).toEqual({ set: "a" });
  });
});

describe("a hold", () => {
  test("takes for a time; what isn't kept by then can't be kept any more", async () => {
    const { theatre, node, free } = await opened();
    const cart = theatre.at("cart/ann");
    await cart.hold(theatre.at("evening/1"), (it) => it.free.take(2), { ttl: "10m" });
    const counter = { bucket: "theatre", key: "evening/1", path: ["free"] };
    expect(await cart.get()).toMatchObject({ state: "held", by: 2, counter });
    expect(await free()).toBe(3);
    node.advance(10 * 60_000);
    await expect(cart.keep()).rejects.toMatchObject({ slug: "hold-ended", status: 409 });
  });

  test("is kept, or gives back at once: each counts once, and says why where the other was first", async () => {
    const { theatre, free } = await opened();
    const [kept, returned] = [theatre.at("cart/ann"), theatre.at("cart/bob")];
    await kept.hold(theatre.at("evening/1"), (it) => it.free.take(2), { ttl: "10m" });
    await returned.hold(theatre.at("door"), (it) => it.take(), { ttl: "10m", reason: "at the door" });
    for (const _ of [1, 2]) await kept.keep();
    for (const _ of [1, 2]) await returned.giveBack();
    await expect(kept.giveBack()).rejects.toMatchObject({ slug: "hold-kept" });
    await expect(returned.keep()).rejects.toMatchObject({ slug: "hold-ended" });
    expect([await free(), await theatre.at("door").get()]).toEqual([3, 3]);
    expect(await kept.get()).toMatchObject({ state: "kept", by: 2 });
  });

  test("is refused with the cause where it can't be taken, and takes nothing", async () => {
    const { theatre, free } = await opened();
    const cart = theatre.at("cart/ann");
    const ten = { ttl: "10m" };
    const slugOf = (hold: Promise<unknown>): Promise<unknown> => hold.then(null, ({ slug }) => slug);
    expect(await slugOf(cart.hold(theatre.at("evening/1"), (it) => it.free.take(6), ten))).toBe("out-of-bounds");
    expect(await slugOf(cart.hold(theatre.at("evening/2"), (it) => it.free.take(), ten))).toBe("no-bounds");
    await cart.hold(theatre.at("door"), (it) => it.take(), ten);
    expect(await slugOf(cart.hold(theatre.at("evening/1"), (it) => it.free.take(), ten))).toBe("key-in-use");
    const twice = cart.hold(
      theatre.at("evening/1"),
      (it) => {
        it.free.take();
        it.free.take();
      },
      ten,
    );
    expect(await slugOf(twice)).toBe("bad-hold");
    expect(await slugOf(cart.hold(theatre.at("door"), (it) => it.decrement(), ten))).toBe("bad-hold");
    expect([await free(), await theatre.at("door").get()]).toEqual([5, 2]);
  });

  test("whose answer gets lost counts once, and is told by changes as by `get`", async () => {
    const { theatre } = await opened((n) => n === 3);
    await theatre.at("cart/ann").hold(theatre.at("door"), (it) => it.take(), { ttl: "10m" });
    expect(await theatre.at("door").get()).toBe(2);
    const told: unknown[] = [];
    for await (const change of theatre.changes({ prefix: "cart/" })) {
      if (change.kind === "live") break;
      if (change.kind === "record") told.push(change.value);
    }
    expect(told).toEqual([await theatre.at("cart/ann").get()]);
  });
});

test("types know what may be done with a hold, and programs that name their own fields go on compiling", () => {
  const open = <S extends Fields<S>>(starling: Starling) => starling.bucket<S>("any");
  const check = async (starling: Starling): Promise<void> => {
    const theatre = starling.bucket<Theatre>("theatre");
    await open<{ title: Register<string> }>(starling).at("title").set("a");
    // @ts-expect-error: places come back some day.
    await theatre.at("cart/ann").hold(theatre.at("door"), (it) => it.take(), {});
    // @ts-expect-error: a title is no number.
    await theatre.at("cart/ann").hold(theatre.at("evening/1"), (it) => it.title.take(), { ttl: "10m" });
    // @ts-expect-error: it is given back, and not deleted.
    await theatre.at("cart/ann").delete();
  };
  expect(check).toBeTypeOf("function");
});

test("giveBack waits for the hold that its session is still taking", async () => {
  const { theatre, free } = await opened();
  const cart = theatre.at("cart/ann");
  await Promise.all([cart.hold(theatre.at("evening/1"), (it) => it.free.take(2), { ttl: "10m" }), cart.giveBack()]);
  expect([await free(), await cart.get()]).toEqual([5, undefined]);
});

test("again() of a hold is not sent after the session has given it back", async () => {
  let isDown = true;
  const { starling, asked } = recording(() => {
    if (isDown) throw new TypeError("fetch failed");
    return new Response(null, { status: 204 });
  });
  const theatre = starling.bucket<Theatre>("theatre");
  const cart = theatre.at("cart/ann");
  const error = await cart.hold(theatre.at("door"), (it) => it.take(), { ttl: "10m" }).catch((thrown) => thrown);
  isDown = false;
  await cart.giveBack();
  const before = asked.length;
  await expect(error.again()).rejects.toThrow("could undo a later write");
  expect(asked).toHaveLength(before);
});
