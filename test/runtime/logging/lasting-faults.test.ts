import { expect, it } from "vitest";
import type { Log } from "../../../src/runtime/env/env.ts";
import { withoutRepeats } from "../../../src/runtime/logging/deduplication.ts";

it("says a fault that lasts once a minute, and at once what is new: another's, another cause, its end", () => {
  const lines: unknown[] = [];
  let seconds = 0;
  const write: Log["info"] = (event, fields = {}) => void lines.push([seconds, event, ...Object.values(fields)]);
  const raw: Log = { debug: write, info: write, warn: write, error: write, child: () => raw };
  const log = withoutRepeats(raw, { monotonicMs: () => 1_000 * seconds });
  const down = (peer: string, reason: string): void => log.warn("peer.link", { peer, state: "down", reason });
  for (; seconds < 70; seconds++) {
    down("n1", `port ${seconds}: nobody there`);
    if (seconds === 3) down("n2", "port 3: nobody there");
    if (seconds === 64) log.info("peer.link", { peer: "n1", state: "up" });
    if (seconds < 2) log.warn("gossip.member-dead", { member: "n1" });
  }
  down("n1", "the salt differs");
  expect(lines).toEqual([
    [0, "peer.link", "n1", "down", "port 0: nobody there"],
    [0, "gossip.member-dead", "n1"],
    [1, "gossip.member-dead", "n1"],
    [3, "peer.link", "n2", "down", "port 3: nobody there"],
    [60, "peer.link", "n1", "down", "port 60: nobody there", 59],
    [64, "peer.link", "n1", "up"],
    [65, "peer.link", "n1", "down", "port 65: nobody there"],
    [70, "peer.link", "n1", "down", "the salt differs"],
  ]);
});
