import { Argument, Command } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { showDefaultKey } from "../buckets/default-key.ts";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { writeHeaders } from "../records/write-options.ts";

type SecurityAnswer = ResponseOf<"GET /cluster/security">;

const PATH = "/cluster/security";

/** `starling security`: manages the certificates and keys of a cluster that has its own authority. */
export function securityCommand(): Command {
  return new Command("security")
    .description("certificates and keys of a cluster that has its own authority")
    .addCommand(statusCommand())
    .addCommand(enableCommand())
    .addCommand(rotateCommand())
    .addCommand(finalizeCommand());
}

function statusCommand(): Command {
  const command = new Command("status")
    .description(
      "show the certificates of all members: fingerprints, when they expire, and which members still have old ones; and whether new buckets are encrypted",
    )
    .action(async (_options, self: Command) => {
      const context = contextOf(self);
      const { client, out } = context;
      // The configuration needs the right to read, and the certificates don't.
      const agreed = await client.get("/v1/config").catch(asRefusal);
      const defaultKey = agreed instanceof CliError ? undefined : agreed.config.defaultKey;
      // A cluster may encrypt its buckets, and have no authority.
      const answer = await (defaultKey ? client.get(PATH).catch(asRefusal) : client.get(PATH));
      if (answer instanceof CliError) out.note(answer.message);
      const certificates = answer instanceof CliError ? null : answer;
      out.result({ ...certificates, ...(defaultKey && { defaultKey }) }, () => {
        if (certificates) showCertificates(context, certificates);
        if (!(agreed instanceof CliError)) showDefaultKey(context, defaultKey);
      });
    });
  return withExamples(command, ["when certificates end", "security status"]);
}

/** For `catch`: returns what a node has refused, and throws any other error again. */
function asRefusal(error: unknown): CliError {
  if (error instanceof CliError && error.exitCode === EXIT.refused) return error;
  throw error;
}

function enableCommand(): Command {
  const command = new Command("enable")
    .description(
      "make an authority for a cluster that runs without encryption; each node gets a certificate, which it uses from its next start",
    )
    .option("--cluster <name>", "the cluster's name, to make sure that you change the right cluster")
    .option("--reason <text>", "the reason for the change, which is stored with it")
    .action((options: ClusterOptions, self: Command) => postFor("", options, self));
  return withExamples(command, ["then restart the nodes one by one, and `security finalize`", "security enable"]);
}

function rotateCommand(): Command {
  const command = new Command("rotate")
    .description("replace keys on all members while they run; members that are off get the new keys when they are back")
    .addArgument(new Argument("<what>", "what to replace").choices(["authority", "certificates", "gossip-key"]))
    .option("--reason <text>", "the reason for the change, which is stored with it")
    .action(async (what: string, options: { reason?: string }, self: Command) => {
      const context = contextOf(self);
      const headers = writeHeaders(options);
      show(context, await context.client.json("POST", `${PATH}/rotate`, { what }, { headers }));
    });
  return withExamples(
    command,
    ["somebody who left knows the gossip key", "security rotate gossip-key"],
    ["a new authority; the old one is trusted until `security finalize`", "security rotate authority"],
  );
}

function finalizeCommand(): Command {
  const command = new Command("finalize")
    .description("from now on, refuse older authorities and plain text; not possible while a member still needs them")
    .option("--cluster <name>", "the cluster's name, to make sure that you change the right cluster")
    .option("--reason <text>", "the reason for the change, which is stored with it")
    .action((options: ClusterOptions, self: Command) => postFor("/finalize", options, self));
  return withExamples(command, ["after `security rotate authority`", "security finalize --cluster birds"]);
}

interface ClusterOptions {
  readonly cluster?: string;
  readonly reason?: string;
}

async function postFor(path: "" | "/finalize", { cluster, ...options }: ClusterOptions, self: Command): Promise<void> {
  const context = contextOf(self);
  const asked = { ...(cluster !== undefined && { cluster }) };
  const headers = writeHeaders(options);
  show(context, await context.client.json("POST", `${PATH}${path}`, asked, { headers }));
}

function show(context: Context, answer: SecurityAnswer): void {
  context.out.result(answer, () => showCertificates(context, answer));
}

function showCertificates({ out }: Context, answer: SecurityAnswer): void {
  const { authorities, gossipKeys, nodes, fingerprint, plain } = answer;
  out.table(
    ["node", "certificate ends", "authority", "state"],
    nodes.map(({ id, expiresAt, authority, current, alive }) => [
      id,
      expiresAt ?? "unknown",
      authority ?? "unknown",
      current
        ? "current"
        : plain
          ? "plain text until its restart"
          : alive
            ? "being renewed"
            : "off: renewed when it is back",
    ]),
  );
  out.line();
  const trusted = authorities.filter((one) => one.trusted).map(({ key }) => key);
  out.line(`trusted: ${trusted.join(" and ")} (join tokens name the newest ${fingerprint})`);
  const { now, next, last } = gossipKeys;
  const change = next !== null ? `; ${next} follows` : last !== null ? `; ${last} is being removed` : "";
  out.line(`gossip is encrypted with ${now}${change}`);
  if (plain) out.note("nodes accept plain text until you run `starling security finalize`");
  else if (trusted.length > 1)
    out.note("when all nodes are current, run `starling security finalize`: nodes then refuse the older authority");
}
