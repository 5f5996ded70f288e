import { describe, expect, it } from "vitest";
import { type Copy, type Effect, type NamedRequest, NamedTwin } from "./named.ts";

const put = (name: string): NamedRequest => ({ name, effects: [{ kind: "write", place: "" }] });
const does = (name: string, ...effects: Effect[]): NamedRequest => ({ name, effects });
const remove = (name: string): NamedRequest => does(name, { kind: "remove" });

class Story {
  readonly twin = new NamedTwin();
  readonly copies: Copy[] = [];

  /** A node that had these copies takes a request. */
  take(request: NamedRequest, ...here: Copy[]): Copy {
    const copy = { request, here: new Set(here) };
    this.twin.take(copy);
    this.copies.push(copy);
    return copy;
  }

  get shown(): Record<string, string[]> {
    return Object.fromEntries([...this.twin.shown(this.copies)].map(([place, names]) => [place, [...names].sort()]));
  }
}

describe("the twin that knows requests by their names", () => {
  it("shows a request once that two nodes took", () => {
    const story = new Story();
    const paid = put("paid");
    story.take(paid);
    story.take(paid);
    expect(story.shown).toEqual({ "": ["paid"] });
    expect([...story.twin.wrong]).toEqual([]);
  });

  it("shows no copy of what was removed in one", () => {
    const story = new Story();
    const paid = put("paid");
    const [, here] = [story.take(paid), story.take(paid)];
    story.take(remove("gone"), here);
    expect(story.shown).toEqual({});
  });

  it("shows the other copy if the only one that a removal had seen is lost", () => {
    const story = new Story();
    const paid = put("paid");
    const [kept, lost] = [story.take(paid), story.take(paid)];
    const shownAfter = (removal: Copy) => [...story.twin.shown([kept, removal], new Set([lost])).keys()];
    expect(shownAfter(story.take(remove("gone"), lost))).toEqual([""]);
    expect(shownAfter(story.take(remove("both gone"), kept, lost))).toEqual([]);
  });

  it("shows what replaced a copy, and not the other copy beside it", () => {
    const story = new Story();
    const paid = put("paid");
    const [, here] = [story.take(paid), story.take(paid)];
    story.take(put("shipped"), here);
    expect(story.shown).toEqual({ "": ["shipped"] });
  });

  it("shows both of two requests that replaced each other on both sides of a cut", () => {
    const story = new Story();
    const [a, b] = [put("a"), put("b")];
    story.take(b, story.take(a));
    story.take(a, story.take(b));
    expect(story.shown).toEqual({ "": ["a", "b"] });
  });

  it("shows neither of them once both were removed", () => {
    const story = new Story();
    const [a, b] = [put("a"), put("b")];
    story.take(b, story.take(a));
    story.take(a, story.take(b));
    story.take(remove("gone"), ...story.copies);
    expect(story.shown).toEqual({});
  });

  // Each word lists the requests that one isolated node accepts, in order.
  it.each([
    { what: "a value that was replaced before a cycle", nodes: ["xyab", "ba"], shown: ["a", "b"] },
    { what: "the duplicate of a value that was replaced before a cycle", nodes: ["xab", "ba", "x"], shown: ["a", "b"] },
    { what: "a value in a cycle whose only duplicate was replaced", nodes: ["axb", "ba"], shown: ["a", "b"] },
    { what: "a cycle that another cycle replaced", nodes: ["xy", "yx", "xab", "ba"], shown: ["a", "b"] },
    { what: "a cycle that a later value replaced", nodes: ["abx", "ba"], shown: ["x"] },
    { what: "no value of a cycle of three", nodes: ["ab", "bc", "ca"], shown: ["a", "b", "c"] },
  ])("hides $what", ({ nodes, shown }) => {
    const story = new Story();
    const requests = new Map([..."abcxy"].map((name) => [name, put(name)]));
    for (const names of nodes) {
      const here: Copy[] = [];
      for (const name of names) here.push(story.take(requests.get(name) as NamedRequest, ...here));
    }
    expect(story.shown).toEqual({ "": shown });
  });

  it("removes an element, and no other one of its request", () => {
    const story = new Story();
    const both = does("both", { kind: "write", place: "x" }, { kind: "write", place: "y" });
    story.take(does("less", { kind: "remove", place: "x" }), story.take(both));
    story.take(both);
    expect(story.shown).toEqual({ y: ["both"] });
  });

  it("counts a request once, and not at all once a reset had seen any copy", () => {
    const story = new Story();
    const [five, two] = [does("five", { kind: "count", by: 5 }), does("two", { kind: "count", by: 2 })];
    const seen = story.take(five);
    story.take(five);
    story.take(two);
    expect(story.twin.sum(story.copies)).toBe(7);
    story.take(does("reset", { kind: "reset" }), seen);
    expect(story.twin.sum(story.copies)).toBe(2);
  });

  it("rejects a node that takes again what it had", () => {
    const story = new Story();
    const paid = put("paid");
    story.take(paid, story.take(paid));
    expect([...story.twin.wrong]).toEqual(["paid was taken again by a node that had it"]);
  });

  it("rejects a repetition that replaces what came after its request", () => {
    const story = new Story();
    const paid = put("paid");
    const shipped = story.take(put("shipped"), story.take(paid));
    story.take(paid, shipped);
    expect([...story.twin.wrong]).toEqual(["paid was repeated, and took away shipped, which came after it"]);
  });

  it("rejects a repeated reset that takes away what was counted after it", () => {
    const story = new Story();
    const reset = does("reset", { kind: "reset" });
    const later = story.take(does("one", { kind: "count", by: 1 }), story.take(reset));
    story.take(reset, later);
    expect([...story.twin.wrong]).toEqual(["reset was repeated, and took away one, which came after it"]);
  });
});
