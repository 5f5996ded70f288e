import { lookup } from "node:dns/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { type JoinOffer, OFFER_PATH, type OfferTerms, termsSchema } from "../../cluster/bootstrap/messages.ts";
import { isLoopbackHost } from "../../kernel/host-port.ts";
import { type Address, formatAddress } from "../../runtime/env/env.ts";
import type { Context } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { NodeClient } from "../framework/http-client.ts";
import { type NodeView, nodeViews } from "../framework/node-discovery.ts";
import { formatSpan } from "../output/format.ts";
import { orPartial } from "../output/unfinished.ts";

// `starling cluster join ID ADDRESS`, run against a member: it sends a join offer to a waiting node (src/cli/node/offers.ts).

export interface Newcomer {
  /** Undefined accepts whichever node is waiting at the address. */
  readonly id: string | undefined;
  /** The new node's client address. */
  readonly address: Address;
  readonly headers: Readonly<Record<string, string>>;
  readonly timeoutMs: number;
}

const POLL_MS = 250;
/** The join token is short-lived, because the node joins immediately or not at all. */
const TOKEN_MS = 60_000;

/** Resolves when the node is an active member. It is safe to repeat. */
export async function addNode(context: Context, newcomer: Newcomer): Promise<void> {
  const { client, out } = context;
  const nodes = await nodeViews(client);
  const at = formatAddress(newcomer.address);
  const requirements = await fetchOfferTerms(at);
  const node = requirements?.node ?? (await memberAt(nodes, newcomer.address));
  if (node !== (newcomer.id ?? node))
    throw new CliError(
      EXIT.refused,
      `the node at ${at} is ${node}, not ${newcomer.id}: check the address, or its node.id`,
    );
  if (requirements) await offer(client, newcomer, requirements, sponsorOf(nodes));
  const result = { node, address: at, joined: requirements !== null };
  await orPartial(out, result, untilActive(context, node, newcomer.timeoutMs));
  out.result(result, () => out.line(`${node} is a member ${requirements ? "now" : "already"}`));
}

/** Null if the server at the address is not a waiting node. The operator's token is never sent there. */
async function fetchOfferTerms(address: string): Promise<OfferTerms | null> {
  try {
    const response = await new NodeClient(address).request("GET", OFFER_PATH);
    return termsSchema.safeParse(await response.json().catch(() => null)).data ?? null;
  } catch (error) {
    if (!(error instanceof CliError)) throw error;
    if (error.exitCode !== EXIT.unreachable) return null;
    throw new CliError(
      EXIT.unreachable,
      `no node responds at ${address}: start it, and name the address of its HTTP API (client.bind)`,
    );
  }
}

async function memberAt(nodes: readonly NodeView[], { host, port }: Address): Promise<string> {
  const resolved = await lookup(host, { all: true }).catch(() => []);
  const candidates = [host, ...resolved.map(({ address }) => address)].map((address) =>
    formatAddress({ host: address, port }),
  );
  const member = nodes.find(({ memberState, addresses }) => memberState && candidates.includes(addresses.client ?? ""));
  if (member) return member.id;
  throw new CliError(
    EXIT.refused,
    `the server at ${candidates[0]} is neither a member nor a node that waits for an offer. A node with a cluster of its own keeps it: ` +
      `to add it, start it with an empty data directory and --cluster.seeds ${sponsorOf(nodes).addresses.gossip}`,
  );
}

/** The member through which the node joins. The node that the CLI talks to may be a follower, or be behind a load balancer. */
function sponsorOf(nodes: readonly NodeView[]): NodeView {
  const alive = nodes.filter(
    ({ memberState, state, addresses }) => memberState && state === "alive" && addresses.client,
  );
  const member = alive.find(({ self }) => self) ?? alive[0];
  if (!member) throw new CliError(EXIT.unavailable, "this node knows no live member: choose another node with --node");
  return member;
}

async function offer(
  client: NodeClient,
  newcomer: Newcomer,
  { node, takes, waitsFor }: OfferTerms,
  sponsor: NodeView,
): Promise<void> {
  if (takes === null)
    throw new CliError(
      EXIT.refused,
      `${node} accepts no offer, because it has cluster.expect, a former cluster, or tokens without a secret. It reports: ${waitsFor}`,
    );
  const member = sponsor.addresses.client ?? "";
  const send = (body: JoinOffer): Promise<unknown> =>
    new NodeClient(formatAddress(newcomer.address)).json("POST", OFFER_PATH, body, { stallTimeoutMs: TOKEN_MS });
  if (takes === "secret") return void (await send({ member }));
  const isGuarded = await guardsAdmission(client);
  const { headers } = newcomer;
  const { token, secret } = await client.json("POST", "/cluster/tokens", { uses: 1, ttlMs: TOKEN_MS }, { headers });
  try {
    // The offer is sent in plain text. Also, the new node requires tokens from its clients only if its join token names an authority.
    const hasAuthority = secret.split(".").length > 2;
    if (hasAuthority ? !isLoopbackHost(newcomer.address.host) : isGuarded)
      throw new CliError(
        EXIT.refused,
        `this cluster is secured, and ${node} can't prove who it is. Give it and the members the same cluster.secret_file, or run ` +
          `\`starling join ${member} --token-file FILE\` on its machine`,
      );
    await send({ member, token: secret });
  } catch (error) {
    // If revoking the token fails too, the token expires on its own.
    await client.send("DELETE", `/cluster/tokens/${token}`).catch(() => {});
    throw error;
  }
}

async function guardsAdmission({ url }: NodeClient): Promise<boolean> {
  if (url.startsWith("https:")) return true;
  const response = await new NodeClient(url).request("GET", "/cluster/tokens", { allow: [401, 403] });
  await response.arrayBuffer();
  return !response.ok;
}

async function untilActive({ client, out }: Context, node: string, timeoutMs: number): Promise<void> {
  const endMs = performance.now() + timeoutMs;
  for (let lastPrinted = ""; ; await sleep(POLL_MS)) {
    const view = (await nodeViews(client)).find(({ id }) => id === node);
    if (view?.memberState === "draining")
      throw new CliError(EXIT.refused, `${node} is leaving: \`starling drain ${node} --cancel\` lets it stay`);
    if (view?.state === "alive" && (view.memberState === "active" || view.memberState === "maintenance")) return;
    const missing = view?.state === "alive" ? "it is copying the data" : "gossip has not seen it yet";
    if (missing !== lastPrinted) out.note(`${node} is admitted; ${missing}`);
    lastPrinted = missing;
    if (performance.now() > endMs)
      throw new CliError(
        EXIT.failed,
        `${node} is not active after ${formatSpan(timeoutMs)}: ${missing}. See its log. It continues to join, unless you run \`starling cluster leave ${node}\``,
      );
  }
}
