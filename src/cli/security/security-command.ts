import { Argument, Command } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { showDefaultKey } from "../buckets/default-key.ts";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { writeHeaders } from "../records/write-options.ts";

type SecurityResponse = ResponseOf<"GET /cluster/security">;

const PATH = "/cluster/security";

/** `starling security`: manages the certificates and keys of a cluster that has its own certificate authority. */
export function securityCommand(): Command {
  return new Command("security")
    .description("certificates and keys of a cluster that has its own certificate authority")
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
      // Reading the configuration requires the `read` right, but reading the certificates doesn't.
      const configuration = await client.get("/v1/config").catch(asRefusal);
      const defaultKey = configuration instanceof CliError ? undefined : configuration.config.defaultKey;
      // A cluster may encrypt its buckets without having a certificate authority.
      const response = await (defaultKey ? client.get(PATH).catch(asRefusal) : client.get(PATH));
      if (response instanceof CliError) out.note(response.message);
      const certificates = response instanceof CliError ? null : response;
      const result = { ...certificates, ...(defaultKey && { defaultKey }) };
      const print = (): void => {
        if (certificates) showCertificates(context, certificates);
        if (!(configuration instanceof CliError)) showDefaultKey(context, defaultKey);
      };
      if (configuration instanceof CliError) {
        const missing = `can't tell whether new buckets are encrypted: ${configuration.message}`;
        out.partial(result, [missing], print, EXIT.refused);
      }
      out.result(result, print);
    });
  return withExamples(command, ["when certificates expire", "security status"]);
}

/** For `catch`: returns the error if a node refused the request, and rethrows any other error. */
function asRefusal(error: unknown): CliError {
  if (error instanceof CliError && error.exitCode === EXIT.refused) return error;
  throw error;
}

function enableCommand(): Command {
  const command = new Command("enable")
    .description(
      "create a certificate authority for a cluster that runs without encryption; each node gets a certificate, and uses it from its next start",
    )
    .option("--cluster <name>", "the cluster's name, to make sure that you change the right cluster")
    .option("--reason <text>", "the reason for the change, which is stored with it")
    .action((options: ClusterOptions, self: Command) => postFor("", options, self));
  return withExamples(command, ["then restart the nodes one by one, and `security finalize`", "security enable"]);
}

function rotateCommand(): Command {
  const command = new Command("rotate")
    .description("replace keys on all members while they run; members that are down get the new keys when they return")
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
  const request = { ...(cluster !== undefined && { cluster }) };
  const headers = writeHeaders(options);
  show(context, await context.client.json("POST", `${PATH}${path}`, request, { headers }));
}

function show(context: Context, response: SecurityResponse): void {
  context.out.result(response, () => showCertificates(context, response));
}

function showCertificates({ out }: Context, response: SecurityResponse): void {
  const { authorities, gossipKeys, nodes, fingerprint, plain } = response;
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
  const trusted = authorities.filter((authority) => authority.trusted).map(({ key }) => key);
  out.line(`trusted: ${trusted.join(" and ")} (join tokens name the newest ${fingerprint})`);
  const { now, next, last } = gossipKeys;
  const change = next !== null ? `; ${next} follows` : last !== null ? `; ${last} is being removed` : "";
  out.line(`gossip is encrypted with ${now}${change}`);
  if (plain) out.note("nodes accept plain text until you run `starling security finalize`");
  else if (trusted.length > 1)
    out.note("when all nodes are current, run `starling security finalize`: nodes then refuse the older authority");
}
