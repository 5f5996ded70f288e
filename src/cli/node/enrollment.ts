import type { ResponseOf } from "../../api/http/response-types.ts";
import { DEFAULT_NAME, mustSuitFollower, type OwnCluster } from "../../runtime/config/config.ts";
import type { Values } from "../../runtime/config/settings.ts";
import { address as addressKind } from "../../runtime/config/value-parsers.ts";
import { hostsOf } from "../../security/pki/keychain.ts";
import { CliError, EXIT, isProblem } from "../framework/exit.ts";
import { NodeClient } from "../framework/http-client.ts";
import { learnAuthority } from "../framework/tls-trust.ts";
import { saveClientAuth } from "./client-auth-file.ts";
import { whyOff } from "./clock-check.ts";
import { makeOwnCluster, ownClusterOf, saveOwnCluster } from "./cluster-file.ts";
import { bootstrapSecurity, listenerOf, saveCredentials } from "./credential-files.ts";
import { readLastRun, saveLastRun } from "./last-run.ts";

// Bootstraps or joins a cluster. Both record in an empty data directory which cluster it belongs to.

/** @returns the cluster, and the path of its authority's certificate if it is secure */
export async function bootstrapCluster(
  values: Values,
  isSecure: boolean,
  label = "",
): Promise<{ readonly own: OwnCluster; readonly authority: string | null }> {
  const dataDir = values["node.data_dir"];
  const clusterName = values["cluster.name"] ?? DEFAULT_NAME;
  const authority = isSecure ? await bootstrapSecurity(dataDir, values, clusterName) : null;
  if (isSecure) saveClientAuth(dataDir, values["security.clients"]);
  return { own: saveOwnCluster(dataDir, { ...makeOwnCluster(clusterName), label }), authority };
}

type Welcome = ResponseOf<"POST /cluster/join">;

export interface Entry {
  /** The client address of a member: host:port, or a URL. */
  readonly address: string;
  readonly token: string;
  /** The dead member that the node replaces. */
  readonly replace?: string | undefined;
  /** Called if that member has the last copy of a shard. It resolves to accept the loss. Absent: the join is refused. */
  readonly confirmLoss?: (loss: string) => Promise<void>;
  readonly follower?: boolean | undefined;
  readonly headers?: Readonly<Record<string, string>>;
}

export interface Entered {
  readonly own: OwnCluster;
  readonly node: string;
  readonly version: number;
  /** The shards whose only replica was on the replaced member. */
  readonly lostShards: readonly string[];
  /** Why this node's clock, or the member's, seems to be wrong; else null. */
  readonly off: string | null;
}

/** Lets the node with this data directory join a cluster. Rejects with a CliError if the cluster refuses it. */
export async function enterCluster(values: Values, entry: Entry): Promise<Entered> {
  const { address, token, replace, confirmLoss, follower, headers } = entry;
  if (follower) mustSuitFollower(values);
  const dataDir = values["node.data_dir"];
  const [, , fingerprint] = token.split(".");
  const client = await memberAt(address, fingerprint);
  const keys = fingerprint === undefined ? null : await newKeys();
  const request = {
    token,
    node: nodeOf(values),
    ...(values["cluster.name"] !== null && { cluster: values["cluster.name"] }),
    ...(replace !== undefined && { replace }),
    ...(follower && { follower }),
    ...(keys && { certificate: { publicKey: keys.publicKey, hosts: hostsOf(listenerOf(values)) } }),
  };
  // Record the attempt first: if the join is refused, the node must not bootstrap a cluster of its own instead.
  if (readLastRun(dataDir)?.cluster == null) recordJoinAttempt(dataDir, values["node.id"], client.url);
  const send = (body: object): Promise<Response> =>
    client.request("POST", "/cluster/join", {
      body: JSON.stringify(body),
      headers: { ...headers, "content-type": "application/json" },
    });
  const response = await send(request).catch(async (error: unknown) => {
    if (!confirmLoss || !isProblem(error, "too-few-copies")) throw error;
    await confirmLoss(error.message);
    return send({ ...request, acceptLoss: true });
  });
  const off = whyOff(response.headers.get("date"), client.url, Date.now());
  const welcome = (await response.json()) as Welcome;
  const own = memberOf(welcome, client.url);
  if (keys) {
    const { authority: authorities, ...rest } = securityOf(welcome, client.url);
    saveCredentials(dataDir, { ...rest, authorities, authorityKeys: "", key: keys.privateKey, takesPlain: false });
    saveClientAuth(dataDir, values["security.clients"]);
  } else if (welcome.clients === "tokens" && !welcome.auto) saveClientAuth(dataDir, welcome.clients);
  const { version, lostShards = [] } = welcome;
  return { own: saveOwnCluster(dataDir, own), node: request.node.id, version, lostShards, off };
}

/** @param fingerprint the fingerprint of the authority that the cluster must have */
async function memberAt(address: string, fingerprint: string | undefined): Promise<NodeClient> {
  if (fingerprint === undefined) return new NodeClient(address.includes("://") ? address : `http://${address}`);
  const { url } = new NodeClient(address.includes("://") ? address : `https://${address}`);
  if (!url.startsWith("https:"))
    throw new CliError(
      EXIT.usage,
      `the token is from a cluster that uses HTTPS: use the address ${url.replace("http:", "https:")}`,
    );
  return new NodeClient(url, null, await learnAuthority(url, fingerprint));
}

async function newKeys(): Promise<{ readonly privateKey: string; readonly publicKey: string }> {
  return (await import("../../security/pki/authority.ts")).makeKeyPair();
}

function securityOf({ security }: Welcome, url: string): NonNullable<Welcome["security"]> {
  if (security) return security;
  throw new CliError(EXIT.failed, `${url} accepted the node, but sent no certificate: nothing was written here`);
}

function recordJoinAttempt(dataDir: string, node: string, url: string): void {
  try {
    saveLastRun(dataDir, { node, cluster: null, others: [url] });
  } catch (error) {
    if (!(error instanceof CliError)) throw error; // the file is only a safeguard
  }
}

/** Describes this node for the join request. An address whose port is chosen at startup is null; the node reports it once it runs. */
function nodeOf(values: Values) {
  const at = (listener: "client" | "gossip" | "peer"): string | null => {
    const address = values[`${listener}.advertise`] ?? values[`${listener}.bind`];
    return address.port === 0 ? null : addressKind.show(address);
  };
  return {
    id: values["node.id"],
    region: values["node.region"],
    zone: values["node.zone"],
    addresses: { client: at("client"), gossip: at("gossip"), peer: at("peer") },
  };
}

function memberOf({ cluster, seeds, version, upstreams }: Welcome, url: string): OwnCluster {
  try {
    return ownClusterOf(
      new Map(Object.entries({ ...cluster, role: upstreams ? "follower" : "member", seeds, version, upstreams })),
    );
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error);
    throw new CliError(
      EXIT.failed,
      `${url} did not respond like a node that accepts a new member (${why}): is this the address of a node?`,
    );
  }
}
