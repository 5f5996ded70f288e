// Wrong ways to merge, ask for and pass on the shares of bounded counters, as small patches.

import { type Finder, inFile, type Mutant } from "./mutant.ts";

const law = (named: RegExp): Finder => ({ tests: "test/crdt/laws-merged-shares.test.ts", named });
const scenario = (named: RegExp): Finder => ({ tests: "test/sim/scenarios/restarted-shares.test.ts", named });
const MODEL = law(/never oversold/);
const FORMER_HOLDER: Finder = { tests: "test/cluster/placement/former-holder-shares.test.ts", named: /former holder/ };

const opening = (named: RegExp): Finder => ({ tests: "test/sim/scenarios/new-stock.test.ts", named });

const merge = inFile("crdt/escrow/escrow-merge.ts");
const counter = inFile("crdt/escrow/escrow-counter.ts");
const duplicates = inFile("crdt/duplicates/duplicate-shares.ts");
const transfers = inFile("src/replica/escrow/share-transfers.ts");
const exchange = inFile("src/replica/escrow/share-exchange.ts");

export const ofTheShares: readonly Mutant[] = [
  counter("share-closed-gets-rights", MODEL, ["if (receiver.isClosed) return NOTHING;", ""]),
  merge("share-merged-while-open", MODEL, ["if (!share.isClosed || ", "if ("]),
  merge("share-merged-with-rights-in-transit", MODEL, [
    "return shares.every(isSettled) && stable.every(isSettled);",
    "return true;",
  ]),
  merge("share-merged-with-duplicate", MODEL, [" || share.uncounted.versions.length > 0", ""]),
  merge("share-merged-though-fenced", MODEL, [
    "(share) => own.includes(share)",
    "(share) => own.some(({ name }) => name && nodeOfActor(name.actor) === nodeOfActor(share.name.actor))",
  ]),
  merge("share-forgets-dropped-moves", MODEL, ["netGiven(gone, share.settled)", "netGiven([], share.settled)"]),
  duplicates("share-merged-request-counts-twice", law(/accepts again/), [
    "const unmerged = duplicates.filter((duplicate) => !duplicate.some(isMerged));",
    "const unmerged = duplicates;",
  ]),
  counter("share-merged-loses-hold", MODEL, [" || isMergedInto(name, share)", ""]),
  inFile("crdt/escrow/taken-stock.ts")("share-merged-is-taken-twice", law(/delete/), [
    "if (merging.some((into) => isMergedInto(name, into))) return;",
    "",
  ]),
  inFile("src/replica/migration/plan.ts")("share-merged-returns-as-stray", law(/stray/), [
    " || isMergedIn(cells, value)",
    "",
  ]),
  inFile("crdt/escrow/escrow-opening.ts")("stock-creations-add-up", opening(/one initial value/), [
    "shares.length < 2 || !shares.some(isUnopened)",
    "true",
  ]),
  inFile("src/replica/escrow/new-stock.ts")("stock-opens-alone-unasked", opening(/majority's side/), [
    "needsMajority: !op.sellAlone",
    "needsMajority: request.idempotencyKey !== undefined",
  ]),
  transfers("stock-sold-by-its-creation", opening(/not sold in the request/), [
    "return selling.length > 0 ?",
    "return selling.length < 0 ?",
  ]),
  counter("stock-sells-what-a-decrement-took", opening(/no sale takes what they took/), [
    "if (reserved > 0n && !isOwed)",
    "if (false)",
  ]),
  exchange("share-frozen-run-asks-for-much", scenario(/later start/), [
    "return needed < even ? needed : even;",
    "return even;",
  ]),
  transfers("share-stays-with-stopped-node", scenario(/'stop'/), [
    "if (counters.length > 0) await",
    "if (false) await",
  ]),
  transfers("share-merge-needs-a-write", scenario(/later start/), ["if (this.#hasAny) this.#merger.resume();", ""]),
  inFile("src/replica/escrow/share-merger.ts")("share-merge-waits-for-nobody", scenario(/cut off/), [
    "return async () => ((await this.#write(requests))",
    "return ((await this.#write(requests))",
  ]),
  inFile("src/replica/stability/stability.ts")("share-merge-forgets-former-holder", FORMER_HOLDER, [
    "!this.#options.owners.awaitsFormerOwner && this.#allOwners(",
    "this.#allOwners(",
  ]),
];
