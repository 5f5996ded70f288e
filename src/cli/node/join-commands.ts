import { Command, Option } from "commander";
import type { Values } from "../../runtime/config/settings.ts";
import { effectiveSettings, lineOf, withSettings } from "../config/config-sources.ts";
import { outputOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { textIfThere } from "../framework/text-file.ts";
import { type Consent, requireConsent, YES } from "../output/consent.ts";
import { writeHeaders } from "../records/write-options.ts";
import { whyBehind } from "./clock-check.ts";
import { mustBeFresh } from "./cluster-file.ts";
import { bootstrapCluster, enterCluster } from "./enrollment.ts";
import { lastRunOfEmptyDir } from "./last-run.ts";

// `starling init` and `starling join`: record in a data directory which cluster it belongs to, before its node first starts.

/** @param version the version of this program */
export function initCommand(version: string): Command {
  const command = withSettings(new Command("init"))
    .description("bootstrap a cluster; the node with this data directory becomes its first member")
    .option("--secure", "create a certificate authority, so that all traffic of nodes and clients is encrypted")
    .action(async ({ secure = false }: { secure?: boolean }, self: Command) => {
      const out = outputOf(self);
      const effective = effectiveSettings(self, secure);
      const { values } = effective;
      const dataDir = values["node.data_dir"];
      mustNameNoCluster(values, "`starling init` makes a new cluster");
      mustBeFresh(dataDir, "to bootstrap a cluster, use an empty data directory");
      const lastRun = lastRunOfEmptyDir(dataDir);
      const { own, authority } = await bootstrapCluster(values, secure);
      const { id, name } = own;
      const behind = whyBehind(version, Date.now());
      if (behind !== null) out.note(behind);
      out.result({ cluster: { id, name }, dataDir, ...(authority !== null && { authority }) }, () => {
        out.line(`${dataDir} now belongs to the new cluster ${name} (${id})`);
        if (lastRun?.cluster != null)
          out.note(`before, it belonged to ${lastRun.node} in another cluster, ${lastRun.cluster}`);
        if (authority !== null) out.note(`clients use HTTPS, and need the authority ${authority} (--ca, STARLING_CA)`);
        if (secure && values["security.clients"] === "tokens")
          out.note(
            `clients must show a token: once the node runs, ${dataDir}/admin-token contains the first one (--token-file)`,
          );
        out.note(`start its first node with: ${lineOf("node", effective, self)}`);
      });
    });
  return withExamples(
    command,
    ["with its data in ./data", "init --node.data_dir data --cluster.name birds"],
    ["for regions that talk over the internet", "init --secure --node.id eu-1 --client.bind 192.0.2.10:7001"],
  );
}

export interface JoinOptions extends Consent {
  readonly token?: string;
  readonly tokenFile?: string;
  readonly replace?: string;
  readonly follower?: boolean;
  readonly reason?: string;
}

export function joinCommand(): Command {
  const command = withJoinOptions(new Command("join"))
    .description("let the node with this data directory join a cluster. Accepts the same settings as `starling node`")
    .argument("<address>", "the client address of any member: host:port, or a URL")
    .action(joinHere);
  return withExamples(
    command,
    ["the token from a file", "join 10.0.0.1:7001 --token-file token --node.id us-1 --node.region us"],
    ["an edge node behind NAT", "join 10.0.0.1:7001 --token-file token --node.id shop-7 --node.region af --follower"],
    ["to replace a lost node", "join 10.0.0.1:7001 --token-file token --node.id us-2 --replace us-1"],
  );
}

export function withJoinOptions(command: Command): Command {
  return withSettings(command)
    .addOption(
      new Option("--token <token>", "the join token that `starling token create --join` printed").env(
        "STARLING_JOIN_TOKEN",
      ),
    )
    .option(
      "--token-file <file>",
      "file with the join token; other users of the machine can't see it in the list of processes",
    )
    .option("--replace <node>", "the dead member that the new node replaces")
    .option(...YES)
    .option(
      "--follower",
      "join as an edge node that only dials out: it reads locally, forwards writes, and nobody waits for it",
    )
    .option("--reason <text>", "the reason for the change, which is stored with it");
}

/** Lets the node of this machine join through the member at `address`. */
export async function joinHere(address: string, options: JoinOptions, self: Command): Promise<void> {
  const out = outputOf(self);
  // Other commands use `--token-file` for the access token, so it is a global option.
  const token = tokenOf(self.optsWithGlobals<JoinOptions>(), self);
  const [, , fingerprint] = token.split(".");
  const effective = effectiveSettings(self, fingerprint !== undefined);
  const { values } = effective;
  const dataDir = values["node.data_dir"];
  mustNameNoCluster(values, "the member that accepts the node sends this setting");
  mustBeFresh(dataDir, "to join, use an empty data directory");
  const { replace, follower } = options;
  const confirmLoss = (loss: string): Promise<void> => requireConsent(options, loss);
  const entry = { address, token, replace, confirmLoss, follower, headers: writeHeaders(options) };
  const { own, node, version, lostShards, off } = await enterCluster(values, entry);
  if (off !== null) out.note(off);
  if (lostShards.length > 0)
    out.note(
      `${options.replace} had the only copy of ${lostShards.join(", ")}: these shards begin empty, and \`starling restore --bucket\` brings their records back`,
    );
  const { id, name, seeds } = own;
  out.result({ cluster: { id, name }, seeds, dataDir, node, version }, () => {
    out.line(`${node} may ${follower ? "follow" : "join"} ${name} (version ${version}): this is stored in ${dataDir}`);
    if (seeds.length === 0 && !follower) out.note("the member sent no gossip addresses: set cluster.seeds");
    out.note(`start it with: ${lineOf("node", effective, self)}`);
  });
}

/** Refuses settings that name a cluster, because they could contradict the file that names it. */
export function mustNameNoCluster(values: Values, why: string): void {
  const named = (["cluster.id", "cluster.owners", "cluster.bootstrap_expect"] as const).find(
    (name) => values[name] !== null && !(name === "cluster.bootstrap_expect" && values[name] === 1),
  );
  if (named !== undefined)
    throw new CliError(EXIT.usage, `${named} is set, which already names the cluster: ${why}; leave ${named} out`);
}

const TOKEN = /^[A-Za-z0-9_-]{4,32}\.[A-Za-z0-9_-]{1,128}(?:\.[A-Za-z0-9_-]{43})?$/;

function tokenOf({ token, tokenFile }: JoinOptions, self: Command): string {
  if (tokenFile !== undefined && self.getOptionValueSource("token") === "cli")
    throw new CliError(EXIT.usage, "--token and --token-file can't be used together: leave one of them out");
  const text = tokenFile === undefined ? token : textIfThere(tokenFile);
  if (text === null) throw new CliError(EXIT.usage, `there is no file ${tokenFile}`);
  if (text === undefined)
    throw new CliError(
      EXIT.usage,
      "a join token is needed: --token, --token-file or STARLING_JOIN_TOKEN. `starling token create --join` on a member makes one",
    );
  // The error doesn't quote the text, because it may be a secret of another kind.
  if (!TOKEN.test(text.trim()))
    throw new CliError(EXIT.usage, "that is not a join token: a join token looks like <id>.<secret>");
  return text.trim();
}
