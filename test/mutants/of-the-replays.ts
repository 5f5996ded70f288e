// Plausible ways in which a node takes a part of the Raft log, or of a replica, for the whole (I17).

import type { Finder, Mutant } from "./mutant.ts";
import { inFile } from "./mutant.ts";

const election = inFile("src/core/raft/election.ts");
const raft = inFile("src/core/raft/raft.ts");
const membership = inFile("src/cluster/control-plane/raft-membership.ts");
const plane = inFile("src/cluster/control-plane/control-plane.ts");
const ownership = inFile("src/cluster/control-plane/ownership.ts");
const lifecycle = inFile("src/cluster/control-plane/member-lifecycle.ts");
const sources = inFile("src/cluster/control-plane/refill-sources.ts");
const holders = inFile("src/cluster/placement/shards/other-holders.ts");
const readiness = inFile("src/replica/peers/readiness.ts");

const by = (file: string, named: RegExp): Finder => ({ tests: `test/cluster/${file}.test.ts`, named });

export const ofTheReplays: readonly Mutant[] = [
  ownership("whole-serves-without-a-state", by("control-plane/new-disk", /in dev mode/), [
    '(start.kind === "owners" && owners.length === 1)',
    '(start.kind === "owners" && owners.length >= 1)',
  ]),
  election(
    "whole-campaigns-with-a-partial-log",
    by("control-plane/old-configuration", /keeps running.*pause of 0 ms/),
    ["if (!this.isEligible(core.log.lastIndex)) return false;", ""],
  ),
  raft(
    "whole-votes-for-a-partial-log",
    { tests: "test/core/raft/known-committed.test.ts", named: /ignores a candidate/ },
    ['if (message.type === "vote" && !this.#election.isEligible(message.lastIndex)) return;', ""],
  ),
  membership("whole-empty-log-knows-no-commit", by("control-plane/raft-membership", /must reach/), [
    "(logged === null || isOlder(logged, state))",
    "isOlder(logged, state)",
  ]),
  plane("whole-restart-forgets-the-commit", by("control-plane/old-configuration", /loses power.*pause of 0 ms/), [
    "this.#stateCache.restore((bytes) => this.#machine.adopt(bytes));",
    "",
  ]),
  plane("whole-reports-past-voters", by("control-plane/old-configuration", /keeps running.*only voter/), [
    " && !this.#membership.isReplaying",
    "",
  ]),
  lifecycle("whole-joins-from-lost-stores", by("control-plane/joining-lost-stores", /a member .* serves nothing/), [
    "else if (!hasCompleteSource())",
    "else if (!hasCompleteSource)",
  ]),
  sources("whole-member-caught-up-too-early", by("control-plane/joining-lost-stores", /a member .* put back/), [
    "if (isComplete && this.#responses.get(node) !== true) readiness.forget(node);",
    "",
  ]),
  ownership("whole-emptied-among-lost-stores", by("control-plane/joining-lost-stores", /entirely empty directory/), [
    "if (hadLog && ",
    "if (hadLog && !this.#options.replica.isCaughtUp() && ",
  ]),
  readiness("whole-follows-lost-stores", by("control-plane/joining-lost-stores", /a follower .* serves nothing/), [
    "this.#isPartial && this.#options.owners.isFollower && !this.peerReports.isReady(node)",
    "node === null",
  ]),
  holders("whole-holder-caught-up-too-early", by("placement/lost-shards", /had caught up with an empty folder/), [
    "this.#replica.readiness.forget(peer.node);",
    "void peer;",
  ]),
];
