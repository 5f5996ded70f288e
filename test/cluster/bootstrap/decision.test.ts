import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { type Decision, decide, type Situation } from "../../../src/cluster/bootstrap/decision.ts";
import type { BootstrapResponse } from "../../../src/cluster/bootstrap/messages.ts";

const EXPECTED = ["a", "b", "c"];
const BIRDS = { id: "1", name: "birds" };

const none = (node: string, more: Partial<Extract<BootstrapResponse, { state: "none" }>> = {}): BootstrapResponse => ({
  node,
  state: "none",
  expects: EXPECTED,
  before: null,
  ...more,
});
const member = (
  node: string,
  more: Partial<Extract<BootstrapResponse, { state: "member" }>> = {},
): BootstrapResponse => ({
  node,
  state: "member",
  cluster: BIRDS,
  isKnown: false,
  waitMs: 0,
  ...more,
});

/** What `self` does after these answers; those who are left out say nothing. */
function doneBy(self: string, answers: readonly BootstrapResponse[], more: Partial<Situation> = {}): Decision {
  const others = (more.expected ?? EXPECTED).filter((name) => name !== self);
  const told = new Map(others.map((name) => [name, answers.find(({ node }) => node === name) ?? null]));
  return decide({
    self,
    cluster: null,
    expected: EXPECTED,
    answers: told,
    before: null,
    startsNewCluster: false,
    objection: null,
    ...more,
  });
}

const whyOf = (decision: Decision): string => (decision.kind === "wait" ? decision.why : decision.kind);

describe("a node without a cluster", () => {
  it("asks all others first, then looks for backups, and founds if it is the first on the list", () => {
    expect(doneBy("a", [], { answers: new Map([["b", none("b")]]) })).toEqual({ kind: "ask", whom: ["c"] });
    expect(doneBy("a", [none("b"), none("c")], { objection: undefined })).toEqual({ kind: "look-back" });
    expect(doneBy("a", [none("b"), none("c")])).toEqual({ kind: "found" });
    expect(whyOf(doneBy("b", [none("a"), none("c")]))).toBe("waiting for a to bootstrap the cluster");
    expect(doneBy("a", [], { expected: ["a"], answers: new Map() })).toEqual({ kind: "found" });
  });

  it("joins a cluster that anybody knows, though others are silent", () => {
    expect(doneBy("a", [member("c")])).toEqual({ kind: "join", through: "c" });
    expect(doneBy("d", [none("a"), member("b")])).toEqual({ kind: "join", through: "b" });
  });

  it("takes its own place again once all say that it was silent for long enough", () => {
    const known = (node: string, waitMs: number): BootstrapResponse => member(node, { isKnown: true, waitMs });
    expect(whyOf(doneBy("a", [known("b", 0), known("c", 12_400)]))).toMatch(/rejoins after 13 s/);
    expect(doneBy("a", [known("b", 0), known("c", 0)])).toEqual({ kind: "replace", through: "b" });
  });

  it.each<[string, Decision, RegExp]>([
    ["one is silent", doneBy("a", [none("b")]), /no response from c: start it/],
    [
      "one can't let anybody in",
      doneBy("a", [none("b"), { node: "c", state: "unable", why: "no leader" }]),
      /c can't let .* no leader/,
    ],
    [
      "a clock is wrong",
      doneBy("a", [none("b"), { node: "c", state: "other-time", atMs: 5 }]),
      /the clock of c differs/,
    ],
    [
      "the lists differ",
      doneBy("a", [none("b"), none("c", { expects: ["c", "a", "b"] })]),
      /c expects c, a, b, and this node a, b, c/,
    ],
    [
      "one has not heard all names",
      doneBy("a", [none("b"), none("c", { expects: ["a", "c"] })]),
      /for c to hear from b/,
    ],
    ["a running member is silent", doneBy("a", [none("b")], { whySilent: "another secret" }), /^another secret$/],
    ["it isn't on the list", doneBy("d", [none("a"), none("b"), none("c")]), /d isn't one of them/],
    ["a backup speaks against it", doneBy("a", [none("b"), none("c")], { objection: "restore" }), /^restore$/],
    ["it was in a cluster", doneBy("a", [none("b"), none("c")], { before: "birds" }), /a was a member of birds/],
    ["another one was", doneBy("a", [none("b"), none("c", { before: "birds" })]), /c was a member of birds/],
    [
      "there are two clusters",
      doneBy("a", [member("b"), member("c", { cluster: { id: "2", name: "bees" } })]),
      /two clusters/,
    ],
    ["the cluster has another name", doneBy("a", [member("b")], { cluster: "bees" }), /but cluster.name is bees/],
    [
      "an address leads elsewhere",
      doneBy("a", [], {
        answers: new Map([
          ["b", none("b")],
          ["c", none("b")],
        ]),
      }),
      /at the address of c in cluster.expect, b answers/,
    ],
  ])("waits if %s, and says so", (_, decision, why) => {
    expect(whyOf(decision)).toMatch(why);
  });

  it("founds another cluster if an operator says so, whatever there was", () => {
    const lost = [none("b", { before: "birds" }), none("c")];
    expect(doneBy("a", lost, { before: "birds", startsNewCluster: true, objection: undefined })).toEqual({
      kind: "found",
    });
    expect(whyOf(doneBy("a", [none("b")], { startsNewCluster: true }))).toMatch(/no response from c/);
  });
});

describe("whatever the others say", () => {
  const cluster = fc.constantFrom(BIRDS, { id: "2", name: "bees" });
  const node = fc.constantFrom("a", "b", "c", "d");
  const expects = fc.constantFrom(EXPECTED, EXPECTED, EXPECTED, ["b", "a", "c"], []);
  const answer: fc.Arbitrary<BootstrapResponse> = fc.oneof(
    {
      arbitrary: fc.record({
        node,
        state: fc.constant("none" as const),
        expects,
        before: fc.constantFrom(null, null, null, "birds"),
      }),
      weight: 6,
    },
    fc.record({
      node,
      state: fc.constant("member" as const),
      cluster,
      isKnown: fc.boolean(),
      waitMs: fc.constantFrom(0, 1_000),
    }),
    fc.record({ node, state: fc.constant("unable" as const), why: fc.constant("why") }),
    fc.record({ node, state: fc.constant("other-time" as const), atMs: fc.constant(0) }),
  );
  const isRight = fc.integer({ min: 0, max: 9 }).map((n) => n > 0);
  const situation: fc.Arbitrary<Situation> = fc
    .record({
      self: node,
      cluster: fc.constantFrom(null, "birds"),
      told: fc.array(fc.option(fc.record({ answer, isRight }), { nil: null, freq: 8 }), { minLength: 4, maxLength: 4 }),
      before: fc.constantFrom(null, null, "birds"),
      startsNewCluster: fc.boolean(),
      objection: fc.constantFrom(null, null, undefined, "a backup"),
    })
    .map(({ told, ...rest }) => {
      const others = EXPECTED.filter((name) => name !== rest.self);
      const said = others.map((name, i): [string, BootstrapResponse | null] => {
        const one = told[i];
        return [name, one ? { ...one.answer, ...(one.isRight && { node: name }) } : null];
      });
      return { ...rest, expected: EXPECTED, answers: new Map(said) };
    });

  it("a node founds only if it is the first of all, and all others know of no cluster", async () => {
    let [founded, joined] = [0, 0];
    await fc.assert(
      fc.property(situation, (some) => {
        const { self, answers, before, startsNewCluster, objection } = some;
        const decision = decide(some);
        const said = [...answers.values()];
        if (decision.kind === "found") {
          founded += 1;
          expect(self).toBe("a");
          expect(said.map((one) => [one?.node, one?.state])).toEqual([
            ["b", "none"],
            ["c", "none"],
          ]);
          expect(startsNewCluster || (before === null && objection === null)).toBe(true);
        }
        if (decision.kind === "join" || decision.kind === "replace") {
          joined += 1;
          const clusters = said.flatMap((one) => (one?.state === "member" ? [one.cluster.id] : []));
          expect(new Set(clusters).size).toBe(1);
          expect(answers.get(decision.through)).toMatchObject({ state: "member", node: decision.through });
        }
      }),
      { numRuns: Number(process.env.LAW_RUNS ?? 2_000) },
    );
    expect(founded).toBeGreaterThan(5);
    expect(joined).toBeGreaterThan(100);
  });
});
