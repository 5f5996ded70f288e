// Wrong ways to fold counters, as small patches.

import { type Finder, inFile, type Mutant } from "./mutant.ts";

const rule = (named: RegExp): Finder => ({ tests: "test/replica/folds.test.ts", named });
const nodes = (named: RegExp): Finder => ({ tests: "test/db/exact/folds.test.ts", named });
const TWINS: Finder = { tests: "test/sim/folds/folds.test.ts", named: /twins/ };

const fold = inFile("crdt/folds/fold.ts");
const plan = inFile("crdt/folds/fold-plan.ts");
const removal = inFile("crdt/folds/fold-removal.ts");
const schedule = inFile("src/replica/gc/fold-schedule.ts");

export const ofTheFolds: readonly Mutant[] = [
  inFile("crdt/live-counts.ts")("sums-before-line-count", rule(/ignores a late sum/), [
    "!isBefore(name, fold);",
    "true;",
  ]),
  fold("digest-is-amount", rule(/of the same amount/), ["DIGESTS + digestOf(united)", "DIGESTS"]),
  fold("digest-not-additive", rule(/across two folds/), ["if (!isFold(range)) digest", "if (true) digest"]),
  plan("seal-of-unstable-sums", rule(/waits until all owners/), ["!old.every(({ dot }) => isStable(dot))", "false"]),
  plan("lower-seal-folds", rule(/waits until all owners/), ["isSameName(intent.fold, fold) && isStable", "isStable"]),
  plan("fold-without-check", rule(/after an increment/), [
    "holdExactly([fold], countsBefore(shown, path, fold))",
    "true",
  ]),
  plan("fold-escapes-ttl", rule(/after a TTL/), [" && !mayExpire(row);", ";"]),
  plan("fold-splits-duplicates", rule(/separate the copies/), ["=> separates(fold, duplicates)", "=> false"]),
  plan("fold-drops-newer-sums", rule(/keeps the value/), ["if (runs.length > 0) adds", "if (false) adds"]),
  plan("fold-removes-newer-resets", rule(/leaves a reset/), ["&& ranges.every(isOld)", "&& ranges.some(isOld)"]),
  removal("no-translation", rule(/across two folds/), ["before(folds)))) return met;", "before(folds)))) return [];"]),
  removal("stale-removal-accepted", rule(/of the same amount/), ["if (before(live).some(hasCounts))", "if (false)"]),
  removal("fold-named-before-it-arrives", rule(/saw the fold elsewhere/), ["[...ranges, ...parts]", "ranges"]),
  removal("partial-removal-while-sealed", rule(/removal of a part/), ["has > 0n && has < had", "false"]),
  removal("any-removal-names-seal", rule(/removal of a part/), ["return has === 0n;", "return true;"]),
  removal("removal-skips-seal", rule(/takes the concurrent fold/), ["return has === 0n;", "return false;"]),
  removal("dots-miss-the-fold", rule(/with dots only/), ["all.length > 0 && !all.some", "false && !all.some"]),
  removal("repeat-before-the-line", rule(/a repeated count/), [" || isBefore(name, cutoff))", ")"]),
  inFile("crdt/folds/fold-cutoff.ts")("line-ignores-tombstones", rule(/a repeated count/), [
    ".filter(isFold)",
    ".filter(() => false)",
  ]),
  inFile("crdt/counter.ts")("past-takes-the-fold", rule(/in its cell/), [
    "isEarlierRun(dot.actor, actor) &&\n      !foldIn(content)",
    "isEarlierRun(dot.actor, actor)",
  ]),
  inFile("crdt/exact-removal.ts")("cap-drops-seal", rule(/the cap on tombstones/), ["!isOfIntent(tombstone)", "true"]),
  inFile("crdt/tombstone.ts")("move-drops-seal", rule(/a seal moves too/), [" || intent !== undefined", ""]),
  inFile("src/replica/write/folded-counters.ts")("past-while-sealed", rule(/where the fold finds them/), [
    'op.slot.apart ?? "continue"',
    "op.slot.apart",
  ]),
  inFile("src/replica/write/planner.ts")("run-continues-below-line", TWINS, [
    "if (cutoff && start",
    "if (false && start",
  ]),
  inFile("src/replica/gc/counter-folder.ts")("fold-before-seal-is-stable", rule(/waits until all owners/), [
    "planFolds(row, (dot) => stable.covers(dot))",
    "planFolds(row, () => true)",
  ]),
  schedule("line-without-lag", nodes(/a move keeps the fold/), ["earliestNowMs() - tuning.lagMs", "earliestNowMs()"]),
  schedule("fold-right-after-move", rule(/during a move/), ["lastMoveMsOf(past, bucket), ", ""]),
  schedule("fold-right-after-upgrade", rule(/after an upgrade/), ["past.foldsSinceMs ?? 0", "0"]),
  schedule("fold-forgets-removed-members", rule(/after an upgrade/), [" + removed)", " + 0 * removed)"]),
  inFile("src/replica/gc/ignored-counts.ts")("ignored-in-silence", TWINS, ["ignoredIn(row).filter(hasCounts)", "[]"]),
];
