// Plausible wrong forms of a node's part in the control plane: whose log takes part, who founds, who leaves, whom it answers.

import type { Finder, Mutant } from "./mutant.ts";
import { inFile } from "./mutant.ts";

const seat = inFile("src/cluster/control-plane/raft-membership.ts");
const founding = inFile("src/cluster/control-plane/init-cluster.ts");
const residence = inFile("src/cluster/control-plane/member-lifecycle.ts");
const outside = inFile("src/cluster/control-plane/rpc-client.ts");
const answers = inFile("src/cluster/control-plane/rpc-server.ts");
const applying = inFile("src/cluster/control-plane/state-machine-adapter.ts");
const plane = inFile("src/cluster/control-plane/control-plane.ts");
const steward = inFile("src/cluster/control-plane/autopilot-runner.ts");
const forming = inFile("src/cluster/control-plane/group-completeness.ts");
const ownership = inFile("src/cluster/control-plane/ownership.ts");
const opening = inFile("src/cluster/control-plane/base-level.ts");
const shards = inFile("src/cluster/placement/shards/shards.ts");
const shardRpc = inFile("src/cluster/placement/rpc/shard-rpc.ts");
const machine = inFile("src/core/metadata/state-machine.ts");
const plausible = inFile("src/cluster/raft-driver/message-validation.ts");
const host = inFile("src/cluster/raft-driver/host.ts");
const links = inFile("src/cluster/raft-driver/links.ts");

const by = (file: string, named: RegExp): Finder => ({ tests: `test/cluster/control-plane/${file}.test.ts`, named });

export const ofThePlane: readonly Mutant[] = [
  seat("plane-any-log-takes-part", by("raft-membership", /when the agreed state knows it/), [
    "if (me.instance !== instance)\n      return",
    'if (me.instance !== instance && instance === "")\n      return',
  ]),
  seat("plane-log-renewed-before-it-is-kept", by("raft-membership", /is kept for the next start/), [
    "if (!(await this.#options.keep())) return;",
    "await this.#options.keep();",
  ]),
  seat("plane-goes-on-with-an-older-copy", by("older-copy", /agrees on nothing/), [
    "if (this.whyLogUnusable !== null) return this.whyLogUnusable;",
    "",
  ]),
  host("plane-ends-the-node-that-is-too-old", by("later-level", /serves its data/), [
    "if (!(error instanceof InputError)) throw error;\n      this.#fail(error);",
    "if (error !== null) throw error;\n      this.#fail(error);",
  ]),
  seat("plane-removed-voter-falls-silent", by("raft-membership", /of a removed member/), [
    "this.#committedInstance === instance && !isEmpty",
    'this.#committedInstance === "" && !isEmpty',
  ]),
  seat("plane-founder-lets-others-found", by("raft-membership", /is let by nobody/), [
    "this.#promised = { to: this.#self, untilMs: clock.monotonicMs() + PROMISE_MS };",
    "",
  ]),
  seat("plane-founds-on-old-promises", by("raft-membership", /stood still/), [
    "else if (clock.monotonicMs() >= untilMs)",
    "else if (clock.monotonicMs() < 0)",
  ]),
  seat("plane-promises-it-to-everybody", by("raft-membership", /after a promise to another/), [
    "promise !== null && promise.to !== exceptTo",
    'promise !== null && promise.to === ""',
  ]),
  seat(
    "plane-founds-against-one-that-knows",
    by("raft-membership", /when one says state/),
    ['if (responses.includes("state")) this.why', 'if (responses.length > 1 && responses.includes("state")) this.why'],
    ["agreeing < needed || responses", "agreeing < 0 || responses"],
  ),
  founding("plane-founds-beside-a-cluster", by("raft-membership", /gossip shows that there is a cluster/), [
    "if (peerWithState)\n    return",
    'if (peerWithState && cluster.id === "") return',
  ]),
  residence(
    "plane-leaves-while-it-votes",
    by("leaving", /is let go of by the Raft group/),
    ['else if (role !== "none")', "else if (drainingMs < 0)"],
    ["else if (!(await this.#isRemovedFromGroup()))", "else if (drainingMs < 0)"],
  ),
  machine(
    "plane-follows-another-founding",
    by("founded-twice", /takes nobody along/),
    ["local !== null && local.founding !== remote.founding", 'local !== null && local.founding === ""'],
    ["if (a.founding !== b.founding) return -1;", ""],
  ),
  steward("plane-forgets-who-has-to-be-let-go", by("leaving", /by force, being one of two/), [
    "!state.members.has(node) && !inGroup.has(node)",
    "!state.members.has(node)",
  ]),
  answers("plane-proposes-for-strangers", by("hostile", /is answered to members alone/), [
    "if (!nodeIn(state(), caller))",
    "if (!state())",
  ]),
  answers("plane-answers-without-a-seat", by("hostile", /never reaches who is aside/), [
    "if (!isRaftMember())\n      throw",
    'if (!isRaftMember() && caller === "") throw',
  ]),
  outside("plane-stops-at-a-later-version's-answer", by("raft-membership", /this version can't read/), [
    "return decodeOutcome(response);\n  } catch (error) {\n    if (!(error instanceof InputError)) throw error;",
    "return decodeOutcome(response);\n  } catch (error) {\n    if (error instanceof InputError) throw error;",
  ]),
  outside("plane-proposes-before-it-knows-who-answers", by("cut", /reaches nobody/), [
    "if (this.#options.raftStatus() !== null) await this.read(timeoutMs);",
    "",
  ]),
  outside("plane-asks-the-same-one-for-good", by("rpc", /all others in turn/), ["this.#picker.failed(node);", ""]),
  outside("plane-shows-who-shall-vote-as-voters", by("init-cluster", /where its vote counts/), [
    "lesser(role, gossiped.get(id) ?? role) === suffrage",
    "role === suffrage",
  ]),
  forming("plane-ready-before-the-group", by("init-cluster", /any one of them may die/), [
    "return { ready: isLate, warning",
    "return { ready: isLate || why !== null, warning",
  ]),
  ownership("plane-answers-from-an-emptied-copy", by("init-cluster", /says of nothing/), [
    "    if (hadLog && !this.#options.owners.isFollower) void this.#setLost(true);",
    "    if (!hadLog) void this.#setLost(false);",
  ]),
  plane("plane-keeps-the-state-without-what-led-to-it", by("watchers", /also of the time that it was away/), [
    "this.#machine.encodeTransfer(0)",
    "this.#machine.encodeTransfer(this.state.version)",
  ]),
  plane("plane-hears-strangers", by("hostile", /of a stranger who knows the salt/), [
    "this.state === null || this.state.members.has(node)",
    "node !== this.#options.config.node.id",
  ]),
  applying("plane-takes-what-is-no-command", by("hostile", /that forwards a command/), ["decodeCommand(data);", ""]),
  plausible("plane-follows-to-the-last-term", by("hostile", /of a term that no group comes to/), [
    "message.term > term + TERMS_AHEAD_MAX",
    "message.term < term - TERMS_AHEAD_MAX",
  ]),
  links("plane-hears-other-incarnations", by("hostile", /of another incarnation/), [
    "if (epoch !== ownEpoch)",
    "if (epoch < 0 * ownEpoch)",
  ]),
  opening("opening-goes-beyond-the-base-level", by("base-level", /and no further/), [
    "featureLevel: BASE_LEVEL,",
    "featureLevel: BASE_LEVEL + 1,",
  ]),
  shards("opening-does-not-wait-with-shards", by("base-level", /serves and changes no data/), [
    " || isBelowBaseLevel(state)",
    "",
  ]),
  shardRpc("opening-forwards-to-an-old-holder", by("base-level", /serves and changes no data/), [
    'if (why !== null) throw new Unavailable("not-serving", why);',
    "",
  ]),
];
