// Wrong forms of tombstones, ids and incarnations, as small patches.

import { type Finder, inFile, type Mutant } from "./mutant.ts";

const by = (file: string, named: RegExp): Finder => ({ tests: `test/db/exact/${file}.test.ts`, named });
const example = (named: RegExp): Finder => ({ tests: "test/sim/five-rules/examples.test.ts", named });
const written = (named: RegExp): Finder => ({ tests: "test/sim/five-rules/written.test.ts", named });

const beside = (named: RegExp): Finder => ({ tests: "test/sim/scenarios/delete-beside-edit.test.ts", named });

const dependents = inFile("src/client/offline/dependent-edits.ts");
const sight = inFile("src/client/offline/sight.ts");
const removal = inFile("crdt/exact-removal.ts");
const collection = inFile("src/replica/gc/tombstone-gc.ts");
const carried = inFile("src/replica/migration/values.ts");
const item = inFile("src/db/records/edits/item.ts");
const checks = inFile("src/db/records/edits/checks.ts");
const judge = inFile("src/db/rules/judge.ts");

export const ofTheRemovals: readonly Mutant[] = [
  removal("no-tombstone-for-counts", written(/no-tombstone-for-counts$/), [
    "for (const [at, ranges] of this.#counts)",
    "for (const [at, ranges] of [])",
  ]),
  inFile("crdt/live-counts.ts")("hidden-copy-is-collected", by("deletes", /collection of a concurrent/), [
    "withOtherDuplicates(counting, groups).map",
    "counting.map",
  ]),
  inFile("crdt/names.ts")("reset-goes-with-later-counts", written(/reset-goes-with-later-counts$/), [
    " && !kept.has(key)",
    "",
  ]),
  inFile("crdt/live-counts.ts")("reset-goes-with-concurrent-counts", written(/reset-goes-with-concurrent-counts$/), [
    " && !ofResets.has(key)",
    "",
  ]),
  inFile("crdt/names.ts")("hidden-copy-counts-as-named", by("deletes", /with an earlier context/), [
    "withDuplicatesIn(stored, shownRangesOf(counter))",
    "shownRangesOf(counter)",
  ]),
  removal("no-tombstone-for-stock", written(/no-tombstone-for-stock$/), [
    "if (this.#stocks.has(key)) return;",
    "return;",
  ]),
  removal("undo-keeps-tombstone", by("deletes", /an undo/), ["tombstones.release(op);", ";"]),
  removal("oldest-tombstones-dropped", by("deletes", /the oldest/), [
    "idle.slice(TOMBSTONES_MAX / 2, TOMBSTONES_MAX / 2 + Math.max(0, excess))",
    "idle.slice(0, Math.max(0, excess))",
  ]),
  item("no-tombstone-for-absent-id", written(/no-tombstone-for-absent-id$/), ['? "hide-lasting" :', '? "ignore" :']),
  item("queue-without-ids", written(/queue-without-ids$/), ['edit.names ? { dots: [] } : "blind"', '"blind"']),
  item("no-lasting-tombstone", written(/no-lasting-tombstone$/), ['? "hide-lasting" :', '? "hide" :']),
  item("own-edits-count-as-here", written(/own-edits-count-as-here$/), [" && !edit.namesMissing && !isMarkBehind", ""]),
  item("mark-never-behind", by("edits", /own value/), [
    "const { edit, isMarkBehind } = state;",
    "const { edit } = state, isMarkBehind = false;",
  ]),
  item("repeated-count-gets-new-id", written(/repeated-count-gets-new-id$/), [
    "if (counts.length === 0) return ops;",
    "return ops;",
  ]),
  inFile("src/replica/write/exact-plan.ts")("repeated-value-gets-new-id", written(/repeated-value-gets-new-id$/), [
    "withId(planned.adds, named.id)",
    "planned.adds",
  ]),
  inFile("src/replica/stability/rounds.ts")("collected-before-stable", written(/collected-before-stable$/), [
    "pipeline.stability.reaches(partition, vector)",
    "true",
  ]),
  collection("collected-in-one-round", written(/collected-in-one-round$/), [
    "return async () => ((await this.#removeTombstones(idle))",
    "return ((await this.#removeTombstones(idle))",
  ]),
  carried("move-drops-tombstones", written(/move-drops-tombstones$/), [", ...tombstonesOf(stored)]", "]"]),
  carried("move-gives-new-ids", written(/move-gives-new-ids$/), ["id: idOf(cell) }", "id: idOf(cell) + 1 }"]),
  checks("no-incarnation", written(/no-incarnation$/), ["if (!incarnations) return null;", "return null;"]),
  inFile("crdt/ttl/incarnation.ts")("inherits-one-incarnation", written(/inherits-one-incarnation$/), [
    "found.slice(0, INCARNATIONS_MAX)",
    "found.slice(0, 1)",
  ]),
  checks("stock-not-compared", written(/stock-not-compared$/), [
    "if (hasOtherStock(met, removed, naming.names))",
    "if (false)",
  ]),
  checks("removal-may-miss-after-loss", written(/removal-may-miss-after-loss$/), ["edit.beforeLoss || ", ""]),
  inFile("src/replica/read/bucket-counts.ts")("hidden-rows-counted-after-restart", by("absence", /without a home/), [
    "if (!isMarkKey(key)) addTo(tally.hidden, bucket, 1);",
    ";",
  ]),
  inFile("src/db/records/edits/names.ts")(
    "range-end-not-signed",
    by("rules", /not given out/),
    ["{ actor, base, side, to }: Omit", "{ actor, base, side }: Omit"],
    ["const { env, config } = this.#local;", "const { env, config } = this.#local, to = 0;"],
  ),
  item("old-token-cancels-counts", by("rules", /whatever token/), [': "spare")', ': "ignore")']),
  judge("tombstone-not-judged", by("rules", /may change/), ["return updates.some(allows);", "return true;"]),
  judge("delete-changes-guarded-field", by("rules", /only a guarded field/), [
    "whyNotSplit(fields, before, after, read)",
    "null",
  ]),
  carried("move-keeps-one-incarnation", example(/created twice/), ["stampForAll(cells, last)", "last"]),
  carried("move-forgets-copies", written(/move-forgets-copies$/), [
    "duplicatedRangesOf(cells, stored.copies?.counts.filter(isHere) ?? [])",
    "[]",
  ]),
  inFile("src/db/records/edits/marks.ts")("mark-is-last-number", written(/mark-is-last-number$/), [
    "[from, Math.max(...numbers)]",
    "[0, Math.max(...numbers)]",
  ]),
  inFile("src/client/offline/values.ts")("own-counts-not-named", written(/own-counts-not-named$/), [
    "!REMOVING_COUNTS.has(placeOf(op)[0].op)",
    "true",
  ]),
  sight("names-only-what-shows", written(/names-only-what-shows$/), ["[...itemsOf(synced), ...shown]", "shown"]),
  sight("again-keeps-old-token", written(/again-keeps-old-token$/), ['seen: "", saw }', "seen: old.seen, saw }"]),
  sight("again-takes-new-token", written(/again-takes-new-token$/), ['seen: "", saw }', "saw }"]),
  sight("repeat-of-received-edit-not-named", example(/sent again as a new edit/), [
    "|| named.includes(",
    "|| [].includes(",
  ]),
  sight("own-count-sent-again", written(/own-count-sent-again$/), [" || sawCount(edit)", ""]),
  checks(
    "incarnation-guessed",
    written(/incarnation-guessed$/),
    [
      "{ request, edit, terms, shown }: EditItem, found",
      "{ request, edit, terms, shown, vector }: EditItem & { vector: VersionVector }, found",
    ],
    [
      "incarnationsOf(row).some((id) => !incarnations.includes(id))",
      "![...row.cells.values()].some(({ dot }) => vector.covers(dot))",
    ],
  ),
  checks("cancelled-sum-counts-as-left", example(/a reset has cancelled/), ["...resets.flatMap(rangesIn)", ""]),
  inFile("crdt/counter.ts")(
    "second-reset-removes-counter",
    { tests: "test/crdt/lifetimes.test.ts", named: /by itself/ },
    [' || content.kind === "reset";', ";"],
  ),
  dependents("condition-ignores-refused-edit", written(/condition-ignores-refused-edit$/), ["later.onlyIf ||", ""]),
  inFile("src/client/offline/journal.ts")("sent-edit-ignores-lost-one", written(/sent-edit-ignores-lost-one$/), [
    "sent?.isNamed ||",
    "",
  ]),
  dependents("removal-ignores-count-in-doubt", written(/removal-ignores-count-in-doubt$/), [
    "isAsked && !taken && !refusal?.isBehind",
    "false",
  ]),
  inFile("crdt/hidden-cells.ts")("collection-reveals-a-remainder", beside(/absent from reads/), [
    "for (const tombstone of overRemainder) inUse.add(tombstone);",
    "",
  ]),
  inFile("crdt/remainder.ts")("delete-hides-a-concurrent-put", beside(/a PUT is not/), [
    "isPatch(cell) && lifetimeIdsOf(cell).every((id) => deleted.has(id))",
    "true",
  ]),
  inFile("src/replica/write/remainders.ts")("delete-hides-a-later-creation", beside(/a later creation/), [
    "return withoutEarlierDeletes(row, plan);",
    "return plan;",
  ]),
  inFile("src/core/conflicts/deleted-records.ts")("restored-record-lacks-deleted-counts", beside(/edit at us/), [
    "isOfCounter(cell.content) || ",
    "",
  ]),
];
