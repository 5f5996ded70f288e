// Wrong forms of the rules of homes, as small patches: what simulated runs with a home (test/sim/home-plan.ts) find.

import { inFile, type Mutant, type SimFinder } from "./mutant.ts";

const BY_HOLDERS: SimFinder = { sim: ["holders", "cut"], homes: true };

/** The cluster and the node each check the region, and either check alone keeps the wall. */
const opensOutside: Mutant = {
  name: "opens-outside-its-region",
  finder: BY_HOLDERS,
  patches: [
    { file: "src/control/holder-commands.ts", find: "if (!isInside(home, member.region))", replace: "if (!member)" },
    { file: "src/placement/holding/shards.ts", find: "(home && isInside(home, region))", replace: "(home && region)" },
  ],
};

export const ofTheHomes: readonly Mutant[] = [
  inFile("src/placement/holding/tenure.ts")("activates-after-one", { sim: ["holders"], homes: true, seeds: [12] }, [
    "readiness.isCaughtUpWithMost()",
    "readiness.isCaughtUp()",
  ]),
  inFile("src/placement/holding/other-holders.ts")(
    "drops-when-most-have-it",
    { sim: ["absent-holder"], homes: true, seeds: [12] },
    ['amount: "all"', 'amount: "majority"'],
  ),
  opensOutside,
  // A node that can't answer passes the question on, instead of refusing it.
  inFile("src/placement/sending/sending-on.ts")(
    "second-hop",
    { sim: ["holders", "restart"], homes: true, moves: true, seeds: [50] },
    [
      "    if (!isFit) return channel.refuse(",
      `    if (!isFit && held) {
      const next = await this.ask(held.shard, { ...first, ...asked, mayRepeat: false }).catch(() => null);
      if (next && !next.here) return channel.send(next.first);
    }
    if (!isFit) return channel.refuse(`,
    ],
  ),
];
