import { randomUUID } from "node:crypto";
import { Command } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { formatDuration, parseDurationMs } from "../../runtime/config/units.ts";
import { serveTrialIssuer, TRIAL_AUDIENCE, TRIAL_WARNING } from "../demo/trial-issuer.ts";
import { contextOf, outputOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { collect, ifMatch, merged, NONE, retryOnMismatch } from "../framework/stored-options.ts";

type Issuer = ResponseOf<"GET /v1/issuers/{id}">;

interface SetOptions {
  readonly url?: string;
  readonly audience?: readonly string[];
  readonly role?: readonly string[];
  readonly rolesClaim?: string;
  readonly keysUrl?: string;
  readonly skew?: string;
}

/** `starling issuer`: manages the OpenID Connect providers whose JWTs authenticate users. */
export function issuerCommand(): Command {
  return new Command("issuer")
    .description("the OpenID Connect providers whose JWTs authenticate users")
    .addCommand(listCommand())
    .addCommand(setCommand())
    .addCommand(removeCommand())
    .addCommand(trialCommand());
}

const pathOf = (name: string): `/v1/issuers/${string}` => `/v1/issuers/${encodeURIComponent(name)}`;

function listCommand(): Command {
  const command = new Command("ls")
    .description("list the issuers, and how many of their keys the node has")
    .action(async (_options, self: Command) => {
      const { out, client } = contextOf(self);
      const response = await client.get("/v1/issuers");
      out.result(response, () =>
        out.table(
          ["issuer", "url", "audiences", "roles", "skew", "keys"],
          response.issuers.map(({ issuer, url, audiences, roles, rolesClaim, skewMs, keys }) => [
            issuer,
            url,
            audiences.join(" "),
            roles.join(" ") + (rolesClaim === undefined ? "" : ` (by claim ${rolesClaim})`),
            formatDuration(skewMs),
            keys.ids.length + (keys.problem === null ? "" : ` (${keys.problem})`),
          ]),
        ),
      );
    });
  return withExamples(command, ["all of them", "issuer ls"]);
}

function setCommand(): Command {
  const command = new Command("set")
    .description("accept the JWTs of an issuer; omitted options keep their values, and none removes one")
    .argument("<name>", "a short name; its users appear as the authors NAME:sub")
    .option("--url <url>", "the exact value of the iss claim in its tokens; required for a new issuer")
    .option(
      "--audience <aud>",
      "the aud claim in its tokens for this cluster, or azp=VALUE, or client_id=VALUE; required for a new issuer. Repeat it to list all audiences",
      collect,
    )
    .option("--role <role>", "a role for its users; required for a new issuer. Repeat it to list all roles", collect)
    .option(
      "--roles-claim <claim>",
      "give each user only the roles that this claim names; slug(CLAIM) maps ROLE_USER to role-user",
    )
    .option("--keys-url <url>", "the URL of its keys, if it has no discovery document")
    .option("--skew <duration>", "how far its clock may differ from a node's clock (default: 60s)")
    .action(async (name: string, options: SetOptions, self: Command) => {
      const { out, client } = contextOf(self);
      const response = await retryOnMismatch(async () => {
        const stored = (await client.get("/v1/issuers")).issuers.find(({ issuer }) => issuer === name);
        const headers = ifMatch(stored?.version ?? 0);
        return client.json("PUT", pathOf(name), requestOf(name, options, stored), { headers });
      });
      const { ids, problem } = response.keys;
      out.result(response, () => out.line(`users of ${response.url} are now ${name}:<sub>; keys known: ${ids.length}`));
      if (problem !== null) out.note(`the node can't fetch the issuer's keys, and keeps retrying: ${problem}`);
    });
  return withExamples(
    command,
    [
      "everybody who signs in is a customer",
      "issuer set shop --url https://login.example.com/ --audience shop --role customer",
    ],
    ["a second audience; all else stays", "issuer set shop --audience shop --audience mobile"],
  );
}

function requestOf(name: string, options: SetOptions, stored: Issuer | undefined): object {
  const { url = stored?.url, audience: audiences = stored?.audiences, role: roles = stored?.roles } = options;
  if (url === undefined || !audiences || !roles)
    throw new CliError(EXIT.usage, `there is no issuer ${name} yet: a new issuer needs --url, --audience and --role`);
  if (url === NONE || options.audience?.includes(NONE))
    throw new CliError(
      EXIT.usage,
      `an issuer needs a URL and an audience: to remove it, run \`starling issuer rm ${name}\``,
    );
  // The old provider's keys could sign tokens in the name of the new one.
  if (stored?.keysUrl !== undefined && url !== stored.url && options.keysUrl === undefined)
    throw new CliError(
      EXIT.usage,
      `the keys of ${name} come from ${stored.keysUrl}, which may not fit the new URL: add --keys-url URL, or --keys-url none`,
    );
  return {
    url,
    audiences,
    roles,
    rolesClaim: merged(options.rolesClaim, stored?.rolesClaim, String),
    keysUrl: merged(options.keysUrl, stored?.keysUrl, String),
    skewMs: merged(options.skew, stored?.skewMs, parseDurationMs),
  };
}

function removeCommand(): Command {
  const command = new Command("rm")
    .description("stop accepting the JWTs of an issuer; its users' records are kept")
    .argument("<name>")
    .action(async (name: string, _options, self: Command) => {
      const { out, client } = contextOf(self);
      await client.send("DELETE", pathOf(name));
      out.result({ issuer: name, removed: true }, () => out.line(`the users of ${name} are signed out`));
    });
  return withExamples(command, ["by its name", "issuer rm shop"]);
}

function trialCommand(): Command {
  const command = new Command("trial")
    .description("run a test issuer on loopback that signs in anybody; `starling dev` runs its own")
    .option("--port <port>", "its port", "7010")
    .action(async ({ port }: { port: string }, self: Command) => {
      const out = outputOf(self);
      const { issuer } = await serveTrialIssuer(Number(port), randomUUID()).catch((error: Error) => {
        throw new CliError(EXIT.failed, `can't listen on port ${port}: ${error.message}`);
      });
      const { url } = issuer;
      out.result({ url, audience: TRIAL_AUDIENCE }, () =>
        out.lines([
          `${TRIAL_WARNING} Ctrl-C stops it.`,
          `  starling issuer set trial --url ${url} --audience ${TRIAL_AUDIENCE} --role reader`,
          `  curl '${url}/token?name=ada'`,
        ]),
      );
      await new Promise(() => {}); // until a signal ends the process
    });
  return withExamples(command, ["beside a node on this machine", "issuer trial --port 7010"]);
}
