import * as fc from "fast-check";
import { expect, test } from "vitest";
import { applied } from "../../../src/client/offline/apply.ts";
import type { Op } from "../../../src/client/op.ts";
import { plain, type Typed } from "../../../src/client/typed-values.ts";
import { asOnlyOwner, served } from "../served.ts";

const small = fc.integer({ min: 0, max: 3 });
const named = (...names: string[]) => fc.constantFrom(...names);
const values = fc.constantFrom<unknown>(1, "a", null, [1], { x: 1 }, { type: "counter", value: 1 });
const OF_TYPE: Record<string, fc.Arbitrary<Op>> = {
  register: fc.record({ op: named("assign"), value: values }),
  counter: fc.oneof(fc.record({ op: named("increment", "decrement"), by: small }), fc.record({ op: named("reset") })),
  bounded: fc.oneof(
    fc.record({ op: named("bound"), value: small, min: fc.constant(0), max: fc.constant(4) }),
    fc.record({ op: named("take", "giveBack", "increment"), by: small }),
  ),
  flag: fc.record({ op: named("enable", "disable") }),
  set: fc.oneof(
    fc.record({
      op: named("add", "remove"),
      elements: fc.array(fc.oneof(small, named("a")), { minLength: 1, maxLength: 2 }),
    }),
    fc.record({ op: named("clear") }),
  ),
};
const inField = (field: string, op: fc.Arbitrary<Op>) => op.map((one): Op => ({ op: "update", field, ops: [one] }));
const ofFlatMap = fc.oneof(
  ...Object.entries(OF_TYPE).map(([field, op]) => inField(field, op)),
  inField("constructor", fc.oneof(...Object.values(OF_TYPE))),
  fc.record({ op: named("removeField"), field: named(...Object.keys(OF_TYPE), "deep") }),
);
const ofMap = fc.oneof(ofFlatMap, inField("deep", ofFlatMap));
const requestsOf = (op: fc.Arbitrary<Op>) =>
  fc.array(fc.array(op, { minLength: 1, maxLength: 4 }), { minLength: 1, maxLength: 5 });

/** Sets have no order. */
function sorted(value: unknown): unknown {
  return JSON.parse(JSON.stringify([value], (_, one) => (Array.isArray(one) ? [...one].sort() : one)));
}

test("a device shows after random operations what a node does, and refuses the same", async () => {
  const { node } = await served();
  asOnlyOwner(node);
  let key = 0;
  const property = fc.property(
    fc.oneof(...[ofMap, ofMap, ...Object.values(OF_TYPE)].map(requestsOf)),
    async (requests) => {
      const path = `/v1/ops/b/${key++}`;
      let now: Typed | undefined;
      for (const ops of requests) {
        const headers = { "content-type": "application/json" };
        const answer = await node.call("POST", path, { headers, body: JSON.stringify({ ops }) });
        const there = answer.status === 204 ? undefined : await answer.json();
        const expected = answer.ok ? sorted(there) : (there as { type: string }).type;
        let here: unknown;
        try {
          now = applied(now, ops);
          here = sorted(now && plain(now, ""));
        } catch (error) {
          here = (error as { slug: string }).slug;
        }
        expect(here).toEqual(expected);
      }
    },
  );
  await fc.assert(property, { numRuns: Number(process.env.LAW_RUNS ?? 100) });
});
