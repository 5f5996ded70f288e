// Mistakes in the rules of TTLs (crdt/ttl/ttl.ts).

import { inFile, type Mutant } from "./mutant.ts";

const rule = (named: RegExp) => ({ tests: "test/crdt/lifetimes.test.ts", named });
const expiries = inFile("crdt/ttl/value-expiries.ts");
const write = inFile("crdt/ttl/ttl-write.ts");

export const ofTheTtls: readonly Mutant[] = [
  expiries("ttl-takes-later-writes", rule(/accepted after its end/), [
    "writtenMs < change.content.scope.writtenBeforeMs",
    "writtenMs >= 0",
  ]),
  expiries("ttl-spares-later-writes", rule(/accepted after its end/), [
    "Math.min(endMs, this.#lateEnd(id, writtenMs))",
    "endMs",
  ]),
  write("ttl-misses-values-from-the-future", rule(/stamps are later/), [
    "writtenMsOf(value) + 1",
    "0 * writtenMsOf(value)",
  ]),
  write("ttl-revives-expired-values", rule(/bring back an expired/), ["...dotsOf(revived), ", ""]),
  write(
    "shorter-ttl-misses-a-kept-expiry",
    { tests: "test/sim/scenarios/read-based-writes.test.ts", named: /shorter TTL/ },
    [" && expiries.endOf(value) <= endMs", ""],
  ),
  write("ttl-changes-pile-up", rule(/bounded row/), [".slice(0, WAITING_CHANGES_MAX)", ""]),
];
