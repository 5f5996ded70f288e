import { Command } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { AMPLE_MEMORY_BYTES } from "../../kernel/memory-sizes.ts";
import { contextOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { type NodeView, roleText } from "../framework/node-discovery.ts";
import { formatBytes, formatCount, formatEnd, shortId } from "../output/format.ts";
import { type Output, stateText } from "../output/output.ts";
import { labelColumn } from "./label-column.ts";
import { repairCommand } from "./repair-command.ts";
import { stockCommand } from "./stock-command.ts";
import { waitCommand } from "./wait-command.ts";

// The commands that show the state and the health of the cluster, and run anti-entropy.

export function clusterCommands(): Command[] {
  return [
    statusCommand("status"),
    healthCommand("health"),
    syncCommand(),
    repairCommand(),
    stockCommand(),
    waitCommand(),
  ];
}

type StatusResponse = ResponseOf<"GET /cluster/status">;

/** @param line the command as it is typed after `starling` */
export function statusCommand(line: string): Command {
  const command = new Command("status")
    .description("show the state of the cluster, as one node sees it")
    .action(async (_options, self: Command) => {
      const { out, client } = contextOf(self);
      const status = await client.get("/cluster/status");
      out.result(status, () => {
        out.table(
          ["cluster", "node", "region", "state", "leader", "term", "config", "records", "digest", "converged"],
          [
            [
              `${status.cluster.name} (${shortId(status.cluster.id, 8)})`,
              status.node,
              status.region,
              stateText(out, status.state),
              status.leader ?? out.color.yellow("none"),
              status.term,
              status.config.version,
              formatCount(status.records),
              shortId(status.digest),
              sameDataText(out, status),
            ],
          ],
        );
        out.line();
        const { nodes, followers = [] } = status;
        memberTable(
          out,
          nodes.filter(({ id }) => !followers.some((follower) => follower.id === id)),
        );
        if (followers.length > 0) followerTable(out, followers);
        if (status.memory) memoryLine(out, status.node, status.memory);
        const failingOrWarning = status.checks.filter(({ ok, warning }) => !ok || warning);
        if (failingOrWarning.length > 0) out.line();
        for (const { name, detail } of failingOrWarning) out.line(out.color.yellow(`${name}: ${detail}`));
      });
    });
  return withExamples(command, ["as us sees it", `${line} --node http://127.0.0.1:7011`]);
}

/** Only a limit that makes the node's caches and budgets smaller is worth a line. */
function memoryLine(out: Output, node: string, { limitBytes, source }: NonNullable<StatusResponse["memory"]>): void {
  if (limitBytes >= AMPLE_MEMORY_BYTES) return;
  out.line();
  out.line(`memory limit of ${node}: ${Math.round(limitBytes / 2 ** 20)} MiB (${source})`);
}

function sameDataText(out: Output, { converged, sameData }: StatusResponse): string {
  if (converged) return out.color.green("yes");
  if (sameData.answer !== null) return out.color.yellow("no");
  return out.color.yellow(sameData.since ? `not known since ${sameData.since}` : "not known yet");
}

/** Formats a number. An unknown one stays null, because 0 would mean that all is well. */
function knownCount(count: number | null): string | null {
  return count === null ? null : formatCount(count);
}

function followerTable(out: Output, followers: NonNullable<StatusResponse["followers"]>): void {
  const column = labelColumn(followers);
  out.line();
  out.table(
    ["follower", "region", "link", "last report", "failing checks", "certificate ends", ...column.head],
    followers.map(({ id, region, linked, condition, certificateExpiresAt, labels }) => [
      id,
      region,
      linked === null ? null : stateText(out, linked ? "up" : "down"),
      condition?.asOf ?? null,
      condition?.checks.map(({ name }) => name).join(", ") ?? null,
      certificateExpiresAt ? formatEnd(certificateExpiresAt, Date.now()) : null,
      ...column.cell({ labels }),
    ]),
  );
}

function memberTable(out: Output, nodes: readonly NodeView[]): void {
  const column = labelColumn(nodes);
  const isSecure = nodes.some(({ certificateExpiresAt }) => certificateExpiresAt !== undefined);
  out.table(
    [
      "node",
      "region",
      "state",
      "role",
      "client",
      "gossip",
      "peer",
      "link",
      "to send",
      "to come",
      "rtt",
      ...(isSecure ? ["certificate ends"] : []),
      ...column.head,
    ],
    nodes.map((node) => [
      node.self ? `${node.id} (asked)` : node.id,
      node.region,
      stateText(out, node.state),
      roleText(node),
      node.addresses.client,
      node.addresses.gossip,
      node.addresses.peer,
      node.lag ? stateText(out, node.lag.link) : "",
      node.lag ? knownCount(node.lag.to) : "",
      node.lag ? knownCount(node.lag.from) : "",
      node.rttMs === null ? "" : `${node.rttMs.toFixed(1)} ms`,
      ...(isSecure ? [node.certificateExpiresAt ? formatEnd(node.certificateExpiresAt, Date.now()) : "unknown"] : []),
      ...column.cell(node),
    ]),
  );
}

/** @param line the command as it is typed after `starling` */
export function healthCommand(line: string): Command {
  const command = new Command("health")
    .description("show the node's health checks; exit code 1 if one fails, but not for a warning")
    .action(async (_options, self: Command) => {
      const { out, client } = contextOf(self);
      const health = await client.json("GET", "/cluster/health", undefined, { allow: [503] });
      // A node that refuses the request itself also returns 503, but with a problem document instead of checks.
      if (!health.checks) throw new CliError(EXIT.unavailable, (health as { detail?: string }).detail ?? "no report");
      out.result(health, () => {
        out.table(
          ["check", "ok", "detail"],
          health.checks.map(({ name, ok, warning, detail }) => [
            name,
            ok ? out.color.green("yes") : out.color.red("no"),
            warning ? out.color.yellow(`warning: ${detail}`) : detail,
          ]),
        );
        out.note(`${client.url} runs version ${health.version}`);
      });
      if (health.state !== "healthy") throw new CliError(EXIT.failed, `the cluster is ${health.state}`);
    });
  return withExamples(command, ["in a script", `${line} --json >health.json || echo 'look at it'`]);
}

/** The node responds after all its peers have responded. It waits up to 15 s for each of them. */
const SYNC_TIMEOUT_MS = 30_000;

export function syncCommand(): Command {
  const command = new Command("sync")
    .description(
      "compare this node's data with all other nodes now, and show what was different; exit code 1 if one is unreachable",
    )
    .action(async (_options, self: Command) => {
      const { out, client } = contextOf(self);
      const before = await client.json("GET", "/cluster/sync/status");
      const response = await client.json("POST", "/cluster/sync", undefined, {
        stallTimeoutMs: SYNC_TIMEOUT_MS,
      });
      // In the first seconds of a network partition, a link is still reported as up. So check whether the time of the last sync changed.
      const unreached = response.peers
        .filter(
          ({ node, lastSync }) => lastSync === (before.peers.find((peer) => peer.node === node)?.lastSync ?? null),
        )
        .map(({ node }) => node);
      const print = (): void => {
        out.table(
          ["peer", "link", "last sync", "partitions that differ", "to send", "to come", "sent", "received", "via"],
          response.peers.map((peer) => [
            peer.node,
            peer.reason === undefined ? stateText(out, peer.link) : `${stateText(out, peer.link)}: ${peer.reason}`,
            peer.lastSync,
            peer.differences === null || unreached.includes(peer.node)
              ? null
              : peer.differences + (peer.sumDifferences ?? 0),
            peer.lag?.to,
            peer.lag?.from,
            formatBytes(peer.sentBytes),
            formatBytes(peer.receivedBytes),
            peer.lag?.via,
          ]),
        );
        out.line(`${formatCount(response.records)} records, digest ${response.digest}`);
      };
      if (unreached.length === 0) return out.result(response, print);
      out.partial(response, [`nothing was compared with ${unreached.join(", ")}: see \`starling reach\``], print);
    });
  return withExamples(command, ["compare now, instead of at the next interval", "sync"]);
}
