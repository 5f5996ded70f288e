import { Command } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { parseDurationMs } from "../../runtime/config/units.ts";
import { positive } from "../framework/arguments.ts";
import { contextOf, withExamples } from "../framework/context.ts";
import { refuseTogether } from "../framework/exclusive-options.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { unreachedNodes } from "../framework/node-discovery.ts";
import type { Output } from "../output/output.ts";

const USES_MAX = 1_000;

/** `starling token`: manages the tokens of clients, and of nodes that join. */
export function tokenCommand(): Command {
  return new Command("token")
    .description("tokens for clients, and for nodes that join")
    .addCommand(createCommand())
    .addCommand(renewCommand())
    .addCommand(listCommand())
    .addCommand(revokeCommand());
}

const S3_HELP = "print the token as the two keys that S3 clients need";

interface CreateOptions {
  readonly s3?: boolean;
  readonly role?: string;
  readonly label?: string;
  readonly certificate?: string;
  readonly join?: boolean;
  readonly region?: string;
  readonly uses: string;
  readonly ttl?: string;
}

function createCommand(): Command {
  const command = new Command("create")
    .description("create a token and print its secret, which can't be shown again")
    .option("--role <roles>", "for a client: reader, writer, operator, admin, or your own role (see `starling role`)")
    .option("--label <text>", "with --role: the name that appears as the author of the client's writes")
    .option(
      "--certificate <name>",
      "with --role: give the role to the client certificate with this common name, instead of making a token",
    )
    .option("--s3", `with --role: ${S3_HELP}`)
    .option("--join", "make a token with which new nodes can join")
    .option("--region <region>", "with --join: only nodes of this region")
    .option("--uses <count>", "with --join: how many nodes may join with it", "1")
    .option(
      "--ttl <duration>",
      "how long it is valid, such as 30m or 7d (default: 30d, with --certificate 365d, with --join 1h)",
    )
    .action(async (options: CreateOptions, self: Command) => {
      const { out, client } = contextOf(self);
      if ((options.join === true) === (options.role !== undefined))
        throw new CliError(EXIT.usage, "say who the token is for: --role for a client, --join for a node");
      if (options.role !== undefined) {
        const { role, label, certificate } = options;
        const request = { roles: role.split(","), label, certificate, ...ttlOf(options) };
        return printCreated(out, await client.json("POST", "/v1/tokens", request), options);
      }
      const response = await client.json("POST", "/cluster/tokens", {
        uses: positive(options.uses, "--uses", USES_MAX),
        ttlMs: parseDurationMs(options.ttl ?? "1h"),
        ...(options.region !== undefined && { region: options.region }),
      });
      out.result(response, () => {
        out.line(response.secret);
        const where = response.region === null ? "any region" : `region ${response.region}`;
        const times = response.uses === 1 ? "one node" : `${response.uses} nodes`;
        out.note(
          `for ${times} of ${where}, until ${response.expiresAt}; revoke it with: starling token revoke ${response.token}`,
        );
      });
    });
  refuseTogether(command, ["region", "uses"], ["role"]);
  refuseTogether(command, ["label", "certificate", "s3"], ["join"]);
  refuseTogether(command, ["s3"], ["certificate"]);
  return withExamples(
    command,
    ["for a program that writes", "token create --role writer --label ci --ttl 90d"],
    ["for an S3 client", "token create --role writer --label restic --s3"],
    ["for a client with a certificate", "token create --role writer --certificate till"],
    ["for one node, within the hour", "token create --join"],
    ["for a pool in one region", "token create --join --region eu --uses 5 --ttl 7d"],
  );
}

type CreatedToken = ResponseOf<"POST /v1/tokens">;

function ttlOf({ ttl }: { readonly ttl?: string }): { readonly ttlMs?: number } {
  return ttl === undefined ? {} : { ttlMs: parseDurationMs(ttl) };
}

function printCreated(out: Output, created: CreatedToken, { s3 }: { readonly s3?: boolean }): void {
  const { token, secret, label, roles, expiresAt } = created;
  out.result(created, () => {
    if (s3 && created.s3Secret)
      for (const line of [`AWS_ACCESS_KEY_ID=${token}`, `AWS_SECRET_ACCESS_KEY=${created.s3Secret}`]) out.line(line);
    else out.line(secret ?? `certificate ${label}`);
    out.note(`${roles.join(", ")} until ${expiresAt}; revoke it with: starling token revoke ${token}`);
  });
}

function renewCommand(): Command {
  const command = new Command("renew")
    .description(
      "create a client token like this one, and print its secret; the old token stays valid until it expires",
    )
    .argument("<token>", "the token's id: the part before the dot")
    .option("--ttl <duration>", "how long the new one is valid (default: as long as the old one)")
    .option("--s3", S3_HELP)
    .action(async (token: string, options: Pick<CreateOptions, "ttl" | "s3">, self: Command) => {
      const { out, client } = contextOf(self);
      const path = `/v1/tokens/${encodeURIComponent(token)}/renew` as const;
      printCreated(out, await client.json("POST", path, ttlOf(options)), options);
    });
  return withExamples(command, ["with the same lifetime", "token renew 1f0c6a5be2d94b07"]);
}

function listCommand(): Command {
  const command = new Command("ls")
    .description("list client tokens and join tokens, without their secrets")
    .action(async (_options, self: Command) => {
      const { out, client } = contextOf(self);
      const response = await client.get("/cluster/tokens");
      const { tokens: clients } = await client.get("/v1/tokens");
      out.result({ ...response, clients }, () => {
        out.table(
          ["token", "state", "left", "region", "expires", "by"],
          response.tokens.map(({ token, state, uses, usesLeft, region, expiresAt, by }) => [
            token,
            state,
            `${usesLeft} of ${uses}`,
            region ?? "any",
            expiresAt,
            by,
          ]),
        );
        if (clients.length === 0) return;
        out.table(
          ["client's token", "state", "label", "roles", "expires", "by"],
          clients.map(({ token, state, label, roles, expiresAt, by }) => [
            token,
            state,
            label,
            roles.join(" "),
            expiresAt,
            by,
          ]),
        );
      });
    });
  return withExamples(command, ["which tokens are still valid", "token ls"]);
}

function revokeCommand(): Command {
  const command = new Command("revoke")
    .description("make a token invalid; nodes that joined with it stay members")
    .argument("<token>", "the token's id: the part before the dot")
    .action(async (token: string, _options, self: Command) => {
      const { out, client } = contextOf(self);
      const id = encodeURIComponent(token);
      const response = await client.request("DELETE", `/cluster/tokens/${id}`, { allow: [404] });
      await response.arrayBuffer();
      // Look up the unreachable nodes before the revocation, because the token may be the caller's own.
      const unreached = response.status === 404 ? await unreachedNodes({ out, client }) : [];
      if (response.status === 404) await client.send("DELETE", `/v1/tokens/${id}`);
      // Each join goes through Raft, but a node checks client tokens against its local copy of the state, which may lag.
      const text =
        response.status === 404
          ? `${token} is revoked. Each node refuses it once the change arrives there. That can take a few seconds`
          : `${token} lets nobody in any more`;
      const missing = unreached.map((node) => `${node} is unreachable, and may accept the token until it is back`);
      if (missing.length > 0) out.partial({ token, revoked: true, unreached }, missing, () => out.line(text));
      out.result({ token, revoked: true }, () => out.line(text));
    });
  return withExamples(command, ["by its id", "token revoke 1f0c6a5be2d94b07"]);
}
