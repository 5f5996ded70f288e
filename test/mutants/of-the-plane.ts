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
    "if (!(await this.#o.keep())) return;",
    "await this.#o.keep();",
  ]),
  seat("plane-goes-on-with-an-older-copy", by("older-copy", /agrees on nothing/), [
    "if (this.lacks !== null) return this.lacks;",
    "",
  ]),
  host("plane-ends-the-node-that-is-too-old", by("later-level", /serves its data/), [
    "if (!(error instanceof InputError)) throw error;\n      this.#fail(error);",
    "if (error !== null) throw error;\n      this.#fail(error);",
  ]),
  seat("plane-removed-voter-falls-silent", by("raft-membership", /of a removed member/), [
    "this.#held === instance && !isEmpty",
    'this.#held === "" && !isEmpty',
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
    "promise !== null && promise.to !== butTo",
    'promise !== null && promise.to === ""',
  ]),
  seat(
    "plane-founds-against-one-that-knows",
    by("raft-membership", /when one says state/),
    ['if (answers.includes("state")) this.why', 'if (answers.length > 1 && answers.includes("state")) this.why'],
    ["agreeing < needed || answers", "agreeing < 0 || answers"],
  ),
  founding("plane-founds-beside-a-cluster", by("raft-membership", /gossip shows that there is a cluster/), [
    "if (knowing) return",
    'if (knowing && cluster.id === "") return',
  ]),
  residence(
    "plane-leaves-while-it-votes",
    by("leaving", /is let go of by the Raft group/),
    ['else if (role !== "none")', "else if (forMs < 0)"],
    ["else if (!(await this.#isLetGo()))", "else if (forMs < 0)"],
  ),
  machine(
    "plane-follows-another-founding",
    by("founded-twice", /takes nobody along/),
    ["mine !== null && mine.founding !== theirs.founding", 'mine !== null && mine.founding === ""'],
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
    "return decodeOutcome(answer);\n  } catch (error) {\n    if (!(error instanceof InputError)) throw error;",
    "return decodeOutcome(answer);\n  } catch (error) {\n    if (error instanceof InputError) throw error;",
  ]),
  outside("plane-proposes-before-it-knows-who-answers", by("cut", /reaches nobody/), [
    "if (this.#o.raftStatus() !== null) await this.read(timeoutMs);",
    "",
  ]),
  outside("plane-asks-the-same-one-for-good", by("rpc", /all others in turn/), ["this.#turns.failed(node);", ""]),
  outside("plane-shows-who-shall-vote-as-voters", by("init-cluster", /where its vote counts/), [
    "lesser(role, told.get(id) ?? role) === suffrage",
    "role === suffrage",
  ]),
  forming("plane-ready-before-the-group", by("init-cluster", /any one of them may die/), [
    "return { ready: isLate, warning",
    "return { ready: isLate || why !== null, warning",
  ]),
  ownership("plane-answers-from-an-emptied-copy", by("init-cluster", /says of nothing/), [
    "    if (hadLog && !this.#o.owners.isFollower && !this.#o.copy.isCaughtUp()) this.#note(true);",
    "    if (!hadLog) this.#note(false);",
  ]),
  plane("plane-keeps-the-state-without-what-led-to-it", by("watchers", /also of the time that it was away/), [
    "this.#machine.tell(0)",
    "this.#machine.tell(this.state.version)",
  ]),
  plane("plane-hears-strangers", by("hostile", /of a stranger who knows the salt/), [
    "this.state === null || this.state.members.has(node)",
    "node !== this.#o.config.node.id",
  ]),
  applying("plane-takes-what-is-no-command", by("hostile", /that forwards a command/), ["decodeCommand(data);", ""]),
  plausible("plane-follows-to-the-last-term", by("hostile", /of a term that no group comes to/), [
    "message.term > term + TERMS_AHEAD_MAX",
    "message.term < term - TERMS_AHEAD_MAX",
  ]),
  links("plane-hears-other-incarnations", by("hostile", /of another incarnation/), [
    "if (epoch !== mine)",
    "if (epoch < 0 * mine)",
  ]),
];
