// Wrong ways to treat a request that several nodes have accepted, as small patches. Each of them was once in the product.

import { type Finder, inFile, type Mutant } from "./mutant.ts";

const ENUMERATION: Finder = { tests: "test/sim/duplicates/duplicates.test.ts", named: /named cases/ };

const cycles = inFile("src/replica/idempotency/duplicate-cycles.ts");

export const ofTheDuplicates: readonly Mutant[] = [
  cycles("duplicate-before-a-cycle-stays", ENUMERATION, [
    "if (leadingBack.size === reached.size) return true;",
    "if (leadingBack.size === reached.size || [...reached].every((one) => this.#replacersOf(one, place, null))) return true;",
  ]),
  cycles("duplicate-cycle-ends-at-another-field", ENUMERATION, [
    "if (places.has(place)) continue;",
    "if (places.has(place)) continue; if (places.size > 0) return null;",
  ]),
  {
    name: "duplicate-patches-never-match",
    finder: ENUMERATION,
    patches: [
      { file: "src/db/records/merge-patch.ts", find: "|| !isFlat(patch)", replace: "|| true" },
      { file: "src/replica/write/client-plan.ts", find: "if (digest) return", replace: "if (false) return" },
    ],
  },
  inFile("crdt/live-counts.ts")(
    "duplicate-outlives-a-reset-beside-older-sums",
    { tests: "test/sim/scenarios/repeated-late.test.ts", named: /reset of one duplicate/ },
    ["subtract([duplicate], cancelled).length === 0", "subtract([duplicate], cancelled).length < 0"],
  ),
  inFile("crdt/escrow/escrow-state.ts")("duplicate-delivery-sold-by-second-operation", ENUMERATION, [
    "...(uncounted.versions.length > 0 && { uncounted }),",
    "",
  ]),
  inFile("crdt/escrow/escrow-debts.ts")("duplicate-delivery-pays-no-debt", ENUMERATION, [
    "if (share.waiting.length === 0) return null;",
    "return null;",
  ]),
  inFile("src/replica/snapshot/idempotent-leaves.ts")("duplicate-receipts-miss-a-snapshot", ENUMERATION, [
    "if (vector.seq(actor) < last) return true;",
    "if (false) return true;",
  ]),
];
