import { Command } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { bucketCommand } from "../buckets/bucket-command.ts";
import { policyCommand } from "../conflicts/policy-command.ts";
import { contextOf, withExamples } from "../framework/context.ts";
import { roleText } from "../framework/node-discovery.ts";
import { initCommand, joinCommand } from "../node/join-commands.ts";
import { formatBytes } from "../output/format.ts";
import { type Output, stateText } from "../output/output.ts";
import { writeHeaders } from "../records/write-options.ts";
import { auditCommand } from "../security/audit-command.ts";
import { issuerCommand } from "../security/issuer-command.ts";
import { limitsCommand } from "../security/limits-command.ts";
import { roleCommand } from "../security/role-command.ts";
import { securityCommand } from "../security/security-command.ts";
import { tokenCommand } from "../security/token-command.ts";
import { upgradeCommand } from "../upgrade/upgrade-command.ts";
import { statusCommand } from "./cluster-commands.ts";
import { clusterJoinCommand } from "./cluster-join-command.ts";
import { clusterLeaveCommand } from "./cluster-leave-command.ts";
import { decommissionCommand, drainCommand, leaveCommand, removeCommand } from "./decommission-commands.ts";
import { type Recover, recoverCommand } from "./recover-command.ts";

/** The commands for the control plane. @param version the version of this program */
export function controlCommands(recover: Recover, version: string): Command[] {
  return [
    initCommand(version),
    joinCommand(),
    leaveCommand(),
    drainCommand("drain"),
    decommissionCommand("decommission"),
    maintenanceCommand("maintenance"),
    clusterCommand(recover),
    recoverCommand("recover", recover),
    policyCommand(),
    bucketCommand(),
    tokenCommand(),
    roleCommand(),
    issuerCommand(),
    securityCommand(),
    limitsCommand(),
    auditCommand(),
    upgradeCommand(),
  ];
}

function clusterCommand(recover: Recover): Command {
  return new Command("cluster")
    .description("the cluster's state and its Raft group; members that join or leave")
    .addCommand(statusCommand("cluster status"))
    .addCommand(peersCommand())
    .addCommand(leaderCommand())
    .addCommand(consensusCommand())
    .addCommand(snapshotCommand())
    .addCommand(clusterJoinCommand())
    .addCommand(clusterLeaveCommand())
    .addCommand(drainCommand("cluster drain"))
    .addCommand(decommissionCommand("cluster decommission"))
    .addCommand(removeCommand("cluster remove"))
    .addCommand(maintenanceCommand("cluster maintenance"))
    .addCommand(recoverCommand("cluster recover", recover));
}

function peersCommand(): Command {
  const command = new Command("peers")
    .description("list the other members, with what the configuration and gossip say about them")
    .action(async (_options, self: Command) => {
      const { out, client } = contextOf(self);
      const answer = await client.get("/cluster/peers");
      out.result(answer, () =>
        out.table(
          ["node", "region", "member", "role", "gossip", "client", "rtt"],
          answer.nodes.map((node) => [
            node.id,
            node.region,
            node.memberState,
            roleText(node),
            stateText(out, node.state),
            node.addresses.client,
            node.rttMs === null ? "" : `${node.rttMs.toFixed(1)} ms`,
          ]),
        ),
      );
    });
  return withExamples(command, ["as us sees them", "cluster peers --node http://127.0.0.1:7011"]);
}

function leaderCommand(): Command {
  const command = new Command("leader")
    .description("show the leader of the Raft group; exit code 3 if the asked node knows none")
    .action(async (_options, self: Command) => {
      const { out, client } = contextOf(self);
      const answer = await client.get("/cluster/leader");
      out.result(answer, () =>
        out.table(["leader", "term", "region", "client"], [[answer.leader, answer.term, answer.region, answer.client]]),
      );
    });
  return withExamples(command, ["in a script", "cluster leader --json"]);
}

type Times = ConsensusAnswer["figures"]["saveMs"];

type ConsensusAnswer = ResponseOf<"GET /cluster/consensus">;

function consensusCommand(): Command {
  const command = new Command("consensus")
    .description("show the Raft group as the asked node sees it: role, voters, indexes, lag, links, times, autopilot")
    .action(async (_options, self: Command) => {
      const { out, client } = contextOf(self);
      const answer = await client.get("/cluster/consensus");
      out.result(answer, () => showConsensus(out, answer));
    });
  return withExamples(
    command,
    ["of the node asked", "cluster consensus"],
    ["what a follower knows", "cluster consensus --node http://127.0.0.1:7011"],
  );
}

function showConsensus(out: Output, answer: ConsensusAnswer): void {
  const { indexes, figures, autopilot, config } = answer;
  out.table(
    ["node", "role", "term", "leader", "voters", "learners", "last", "committed", "applied", "snapshot", "config"],
    [
      [
        answer.node,
        answer.state === "running" ? answer.role : `${answer.state}: ${answer.reason ?? ""}`,
        answer.term,
        answer.leader,
        answer.voters.join(" "),
        answer.learners.join(" "),
        indexes.last,
        indexes.committed,
        indexes.applied,
        indexes.snapshot,
        config.version,
      ],
    ],
  );
  out.line();
  const lag = new Map(answer.followers.map((follower) => [follower.node, follower]));
  out.table(
    ["peer", "link", "rtt", "follows", "behind by"],
    answer.links.map(({ node, isUp, rttMs, reason }) => [
      node,
      isUp ? stateText(out, "up") : out.color.yellow(reason ?? "down"),
      rttMs === null ? "" : `${rttMs.toFixed(1)} ms`,
      lag.get(node)?.state ?? "",
      lag.get(node)?.lagEntries ?? "",
    ]),
  );
  out.line();
  const times = ({ count, p50Ms, p99Ms }: Times): string =>
    p50Ms === null || p99Ms === null ? "none yet" : `${count}, p50 ${p50Ms.toFixed(1)} ms, p99 ${p99Ms.toFixed(1)} ms`;
  out.line(`proposals of this node: ${times(figures.proposalMs)}; durable writes: ${times(figures.saveMs)}`);
  out.line(`since its start: ${figures.terms} terms began, ${figures.leaders} leaders seen`);
  if (autopilot)
    out.line(`autopilot is ${autopilot.on ? "on" : "off"}${autopilot.advice ? `: ${autopilot.advice}` : ""}`);
}

function snapshotCommand(): Command {
  const command = new Command("snapshot")
    .description("let a node replace its Raft log by a snapshot of the state now")
    .action(async (_options, self: Command) => {
      const { out, client } = contextOf(self);
      const answer = await client.json("POST", "/cluster/snapshot");
      out.result(answer, () =>
        out.line(
          answer.isNew
            ? `${answer.node}: up to entry ${answer.index}, ${formatBytes(answer.bytes)}`
            : `${answer.node}: nothing new since the one at entry ${answer.index}`,
        ),
      );
    });
  return withExamples(command, ["before a backup", "cluster snapshot"]);
}

function maintenanceCommand(line: string): Command {
  const command = new Command("maintenance").description("take a node out of service for a while; it keeps its data");
  for (const [name, method, about] of [
    ["on", "PUT", "report the node as not ready, so that balancers send it no requests"],
    ["off", "DELETE", "report the node as ready again"],
  ] as const) {
    const one = new Command(name)
      .description(about)
      .argument("<node>", "a member's id")
      .option("--reason <text>", "the reason for the change, which is stored with it")
      .action(async (node: string, options: { reason?: string }, self: Command) => {
        const { out, client } = contextOf(self);
        const path = `/cluster/nodes/${encodeURIComponent(node)}/maintenance` as const;
        const headers = writeHeaders(options);
        const answer = await client.json(method, path, undefined, { headers });
        const state = answer.state === "maintenance" ? "in maintenance" : answer.state;
        out.result(answer, () => out.line(`${node} is ${state} (version ${answer.version})`));
      });
    command.addCommand(withExamples(one, ["of the node ap", `${line} ${name} ap --reason "new disk"`]));
  }
  return command;
}
