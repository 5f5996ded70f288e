import { describe, expect, it } from "vitest";
import { utf8 } from "../../../src/kernel/bytes.ts";
import { checkEdits, type DeviceEdit } from "./device-edits.ts";
import { Excuses, excusesText, type Loss } from "./excuses.ts";
import { assign, FakeNode, Scene } from "./fake-node.ts";
import { Violations } from "./history.ts";
import { allowedCount } from "./retries.ts";

const write = (name: string, lost: boolean): Loss => ({ name, lost, lostAt: new Map() });

describe("an excuse", () => {
  it("needs a lost write, and is counted once for each write", () => {
    const [excuses, lost] = [new Excuses(), write("a", true)];
    const granted = [undefined, write("b", false), lost, lost].map((one) => excuses.forLost("write-gone", one));
    expect(granted).toEqual([false, false, true, true]);
    expect(excusesText(excuses.counts)).toBe("1 excuse (write-gone 1)");
  });

  it("for a lost copy covers only the writes that a rollback took from that node, from then on", async () => {
    const scene = new Scene();
    const [eu, us] = [new FakeNode(scene, "eu"), new FakeNode(scene, "us")];
    await us.receive(await eu.write([assign("a")], "kept"));
    const older = eu.image();
    await us.receive(await eu.write([assign("b")], "taken"));
    scene.nowMs = 10;
    scene.ledger.restored("eu", eu.image(), older);
    const isExcused = (tag: string, node: string, byMs: number): boolean | undefined =>
      scene.ledger.byTag.get(tag)?.some((one) => new Excuses().forLostCopy("bounded-read-misses", one, node, byMs));
    expect(isExcused("taken", "eu", 10)).toBe(true);
    expect([isExcused("taken", "eu", 9), isExcused("taken", "us", 10), isExcused("kept", "eu", 10)]).not.toContain(
      true,
    );
  });
});

describe("the tally of three retried requests", () => {
  /** @param writes the request of each write, with "!" if the write is lost, or with "@" and a former home that accepted it */
  function allowed(writes: string, counted: number, wasCarried = false): number[] {
    const history = {
      requests: 3,
      writes: writes.split(" ").map((name) => {
        const request = { id: utf8(name.charAt(0)), body: utf8("") };
        return { ...write(name, name.endsWith("!")), entry: { request } };
      }),
      wasCarried,
      isKept: ({ lost }: Loss): boolean => !lost,
      lossOf: (one: Loss): Loss | undefined => (one.lost ? one : undefined),
      formerHomeOf: ({ name }: Loss): string | undefined => name.split("@")[1],
    };
    return Object.values(allowedCount(history, counted, new Excuses()));
  }

  it("is missing exactly the requests whose writes are all lost", () => {
    expect(allowed("a! b c", 1)).toEqual([2, 2]);
    expect(allowed("a! a b c", 2)).toEqual([3, 3]);
    expect(allowed("a! a b c", 4)).toEqual([3, 3]);
  });

  it("may have a request twice after a move, if that request was retried and one of its writes is lost", () => {
    expect(allowed("a! a b c", 4, true)).toEqual([3, 4]);
    expect(allowed("a! b b c", 4, true)).toEqual([3, 3]);
  });

  it("may have a request twice if two former homes accepted it", () => {
    expect(allowed("a@x a@y b c", 4, true)).toEqual([3, 4]);
    expect(allowed("a@x a@x b@y c", 4, true)).toEqual([3, 3]);
    expect(allowed("a@x a b c", 4, true)).toEqual([3, 3]);
  });
});

describe("the edits of a device", () => {
  const edit = (name: string, ...saw: string[]): DeviceEdit => ({
    device: "a",
    name,
    key: "page",
    isWrite: true,
    isCounted: true,
    saw,
  });
  const EDITS = [edit("e0"), edit("e1", "e0"), edit("e2", "e0", "e1")];

  function broken(lost: string, values: string[], counts: Record<string, number>): string[] {
    const violations = new Violations();
    const final = { values, counts: { e0: 1, e1: 1, e2: 1, ...counts } };
    checkEdits(EDITS, final, ({ name }) => [write(name, name === lost)], violations);
    return violations.list.map(({ text }) => text);
  }

  it("may be missing only if their own writes are lost", () => {
    expect(broken("e1", ["e2"], { e1: 0 })).toEqual([]);
    expect(broken("e0", ["e2"], { e1: 0 })).toEqual(["e1 of page counted 0 times"]);
  });

  it("are never applied twice", () => {
    expect(broken("e1", ["e2"], { e1: 2 })).toEqual(["e1 of page counted 2 times"]);
  });

  it("leave an older value only if a write is lost that had removed it", () => {
    expect(broken("e1", ["e0", "e2"], { e1: 0 })).toEqual([]);
    expect(broken("e0", ["e1", "e2"], { e0: 0 })).toEqual(["e1 of page stands after e2"]);
  });
});
