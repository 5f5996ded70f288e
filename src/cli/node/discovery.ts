import { request as askPlain, type IncomingMessage } from "node:http";
import { request as askSecurely } from "node:https";
import {
  type BootstrapActions,
  ClusterDiscovery,
  type ClusterDiscoveryOptions,
} from "../../cluster/bootstrap/discovery.ts";
import { Invitations } from "../../cluster/bootstrap/invitations.ts";
import { RESPONSE_BYTES_MAX } from "../../cluster/bootstrap/shared-secret.ts";
import type { Wait } from "../../cluster/bootstrap/wait.ts";
import { isOpenToAll, type OwnCluster } from "../../runtime/config/config.ts";
import type { Effective } from "../../runtime/config/resolve.ts";
import type { Values } from "../../runtime/config/settings.ts";
import { address as addressKind } from "../../runtime/config/value-parsers.ts";
import type { Address } from "../../runtime/env/env.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { readIfThere, readOwnCluster } from "./cluster-file.ts";
import { signOfEarlierCluster } from "./earlier-cluster.ts";
import { bootstrapCluster, enterCluster } from "./enrollment.ts";
import { lastRunOfEmptyDir } from "./last-run.ts";

/** Lets a node with an empty data directory look for its cluster among the nodes that it expects.
 *  @param startsNewCluster the operator wants a new cluster, even if there was an earlier one */
export function searchFor(
  effective: Effective,
  startsNewCluster: boolean,
  env: ClusterDiscoveryOptions["env"],
): Wait<OwnCluster> {
  const { values } = effective;
  const { "node.id": self, "node.data_dir": dataDir, "cluster.expect": expected } = values;
  const secret = secretOf(values);
  const before = lastRunOfEmptyDir(dataDir)?.cluster ?? null;
  const cluster = values["cluster.name"];
  const actions = { ...bootstrapActions(values, env), lookBack: () => signOfEarlierCluster(effective) };
  const search = new ClusterDiscovery({
    self,
    cluster,
    before,
    startsNewCluster,
    expected,
    secret,
    ways: actions,
    env,
  });
  return {
    why: () => search.why,
    async poll() {
      // Somebody may have run `starling init` or `join` meanwhile.
      const own = readOwnCluster(dataDir);
      return own ?? ((await search.runRound()) ? readOwnCluster(dataDir) : null);
    },
    open: {
      invitations: new Invitations(env, secret),
      respond: (request) => search.respond(request),
    },
  };
}

/** Joins the cluster of one member, which must prove that it has this node's secret. Rejects with a CliError. */
export async function joinBySecret(
  values: Values,
  address: Address,
  env: ClusterDiscoveryOptions["env"],
): Promise<void> {
  const actions = bootstrapActions(values, env);
  const search = new ClusterDiscovery({
    self: values["node.id"],
    cluster: values["cluster.name"],
    before: null,
    startsNewCluster: false,
    expected: [{ name: null, address }],
    whySilent:
      "it has a cluster.secret_file, and the member has not proved that secret. The cluster has no secret or another one, " +
      "only one of the two uses TLS, or the node can't reach the member. Start the node with the members' settings for the secret and for TLS",
    secret: secretOf(values),
    ways: {
      ...actions,
      // Anybody can make an offer, so an offer never replaces another node, and never bootstraps a cluster.
      join: (member, token) => actions.join(member, token, null),
      found: () => Promise.reject(new Error("no member answers there")),
      lookBack: () => Promise.resolve(null),
    },
    env,
  });
  if (!(await search.runRound())) throw new CliError(EXIT.refused, search.why);
}

/** Nodes that are open to all use the same protocol, with a publicly known secret. */
const PUBLIC_SECRET = "starling: a cluster that is open to all";

/** Returns a function that rereads the secret on each call, so that a changed file applies at once. It returns null if there is no file. */
export function secretOf(values: Values): () => string | null {
  if (isOpenToAll(values)) return () => PUBLIC_SECRET;
  return () => readIfThere(values["cluster.secret_file"])?.trim() || null;
}

function bootstrapActions(values: Values, { log }: ClusterDiscoveryOptions["env"]): Omit<BootstrapActions, "lookBack"> {
  return {
    ask,
    async join(member, token, replace) {
      const isSecure = token.split(".").length > 2;
      if (!isSecure && !values["security.insecure"] && !isOpenToAll(values))
        throw new CliError(
          EXIT.refused,
          "the cluster has no certificates: run `starling security enable` there, or set security.insecure on the node that joins",
        );
      const entered = await enterCluster(values, {
        address: addressKind.show(member),
        token,
        ...(replace !== null && { replace }),
      });
      if (entered.off !== null) log.warn("node.warning", { detail: entered.off });
    },
    async found() {
      // Joining nodes store the label, so the first node must store it, too, in case its settings later no longer imply it.
      if (isOpenToAll(values)) await bootstrapCluster(values, false, values["gossip.label"]);
      else await bootstrapCluster(values, true);
    },
  };
}

/** Members speak HTTPS, and nodes without a cluster HTTP. No certificate is trusted here: the secret authenticates the response. */
const ask: BootstrapActions["ask"] = async (to, request, timeoutMs) => {
  const secure = await send(true, to, request, timeoutMs);
  return secure === "plain" ? ((await send(false, to, request, timeoutMs)) as Uint8Array | null) : secure;
};

/** Resolves to the response; null if there is none; "plain" if the other side doesn't speak TLS. */
function send(
  isSecure: boolean,
  { host, port }: { readonly host: string; readonly port: number },
  request: Uint8Array,
  timeoutMs: number,
): Promise<Uint8Array | "plain" | null> {
  return new Promise((resolve) => {
    const options = {
      host,
      port,
      method: "POST",
      path: "/cluster/invite",
      agent: false,
      signal: AbortSignal.timeout(timeoutMs),
      headers: { "content-type": "application/json", "content-length": request.length },
    };
    const onResponse = (response: IncomingMessage): void => {
      const chunks: Buffer[] = [];
      let bytes = 0;
      response.on("data", (chunk: Buffer) => {
        bytes += chunk.length;
        if (bytes > RESPONSE_BYTES_MAX) response.destroy();
        else chunks.push(chunk);
      });
      response.on("close", () =>
        resolve(response.complete && response.statusCode === 200 ? Buffer.concat(chunks) : null),
      );
    };
    const outgoing = isSecure
      ? askSecurely({ ...options, rejectUnauthorized: false }, onResponse)
      : askPlain(options, onResponse);
    outgoing.on("error", ({ code = "" }: NodeJS.ErrnoException) =>
      resolve(isSecure && (code === "EPROTO" || code.startsWith("ERR_SSL")) ? "plain" : null),
    );
    outgoing.end(request);
  });
}
