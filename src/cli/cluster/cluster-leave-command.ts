import { Command } from "commander";
import { REPLICAS_USUAL } from "../../core/metadata/removal-checks.ts";
import { NAME } from "../../kernel/ids.ts";
import { parseDurationMs } from "../../runtime/config/units.ts";
import { type Context, contextOf, DEFAULT_NODE, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";
import type { NodeView } from "../framework/node-discovery.ts";
import { orPartial } from "../output/unfinished.ts";
import { writeHeaders } from "../records/write-options.ts";
import { beginToLeave, waitUntilGone } from "./decommission-commands.ts";

interface Options {
  readonly cluster?: string;
  readonly timeout: string;
  readonly reason?: string;
}

const WITNESSES_MAX = 3;
const WITNESS_TIMEOUT_MS = 3_000;

/** `starling cluster leave`: drains a member and waits until it has left, as users expect from other systems. */
export function clusterLeaveCommand(): Command {
  const command = new Command("leave")
    .description("let a member hand over its data, also in a cluster of two or three, and wait until it has left")
    .argument("[node]", "a member's id; the same as --node ID")
    .option(
      "--cluster <name>",
      "do what `starling leave` does: check the cluster's name, keep three copies, and don't wait",
    )
    .option("--timeout <duration>", "how long to wait", "10m")
    .option("--reason <text>", "the reason for the change, which is stored with it")
    .action(async (argument: string | undefined, options: Options, self: Command) => {
      const { nodeArguments = [] } = self.optsWithGlobals<{ nodeArguments?: string[] }>();
      // An address has a colon, and an id has none.
      const url = nodeArguments.findLast((value) => !NAME.test(value)) ?? process.env.STARLING_NODE ?? DEFAULT_NODE;
      const [node, another] = new Set([argument ?? [], nodeArguments.filter((value) => NAME.test(value))].flat());
      if (node === undefined || another !== undefined)
        throw new CliError(
          EXIT.usage,
          "name one node that leaves: `starling cluster leave ID`, or --node ID. --node URL is the node to connect to",
        );
      const [context, { cluster }] = [contextOf(self, url), options];
      await (cluster === undefined
        ? leave(context, node, options)
        : beginToLeave(context, node, { ...options, cluster }));
    });
  return withExamples(
    command,
    ["the node node-2", "cluster leave node-2"],
    ["the same, through another node", "cluster leave --node node-2 --node http://10.0.0.1:7001"],
  );
}

async function leave({ client, out }: Context, node: string, options: Options): Promise<void> {
  const timeoutMs = parseDurationMs(options.timeout);
  const {
    cluster: { name: cluster },
    nodes,
  } = await client.get("/cluster/status");
  const view = nodes.find(({ id }) => id === node);
  if (view?.owner && view.state !== "alive")
    throw new CliError(
      EXIT.refused,
      `${node} is unreachable, so it can't hand over its data. Start it, or give up the data that only it has: \`starling cluster remove ${node} --cluster ${cluster}\``,
    );
  const staying = nodes.filter(
    ({ id, memberState }) => id !== node && (memberState === "active" || memberState === "maintenance"),
  );
  const fewerCopies = view?.owner === true && staying.length < REPLICAS_USUAL;
  // The leaving node can't report that it has left, so watch it from another node.
  const witness = view?.self ? await findWitness(client, staying) : client;
  const request = { node, cluster, ...(fewerCopies && { fewerCopies }) };
  const operation = await witness.json("POST", "/cluster/leave", request, { headers: writeHeaders(options) });
  if ("id" in operation) {
    out.note(`${node} hands over its data; \`starling drain ${node} --cancel\` lets it stay`);
    await orPartial(out, { node, cluster }, waitUntilGone({ client: witness, out }, node, operation, timeoutMs));
  }
  if (fewerCopies) out.note(`the data is now only on ${staying.map(({ id }) => id).join(" and ")}`);
  out.result({ node, cluster, state: "left" }, () => out.line(`${node} has left ${cluster}`));
}

/** A client for the first of these nodes that responds; `client` if none does, for example behind a load balancer. */
async function findWitness(client: NodeClient, nodes: readonly NodeView[]): Promise<NodeClient> {
  const { protocol } = new URL(client.url);
  for (const { id, actor, addresses } of nodes.filter(({ state }) => state === "alive").slice(0, WITNESSES_MAX)) {
    try {
      const other = client.at(`${protocol}//${addresses.client}`);
      const view = await other.json("GET", `/cluster/nodes/${id}`, undefined, { stallTimeoutMs: WITNESS_TIMEOUT_MS });
      // Through a tunnel, this address may be that of another cluster's node.
      if (view.actor === actor) return other;
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
    }
  }
  return client;
}
