import { randomUUID } from "node:crypto";
import { Command } from "commander";
import { formatDuration, parseDurationMs } from "../../runtime/config/units.ts";
import { serveTrialIssuer, TRIAL_AUDIENCE, TRIAL_WARNING } from "../demo/trial-issuer.ts";
import { contextOf, outputOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";

interface SetOptions {
  readonly url: string;
  readonly audience: readonly string[];
  readonly role: readonly string[];
  readonly rolesClaim?: string;
  readonly keysUrl?: string;
  readonly skew?: string;
}

/** `starling issuer`: the services whose JWTs sign persons in. */
export function issuerCommand(): Command {
  return new Command("issuer")
    .description("the services of OpenID Connect whose JWTs sign persons in")
    .addCommand(listCommand())
    .addCommand(setCommand())
    .addCommand(removeCommand())
    .addCommand(trialCommand());
}

const pathOf = (name: string): `/v1/issuers/${string}` => `/v1/issuers/${encodeURIComponent(name)}`;

function listCommand(): Command {
  const command = new Command("ls")
    .description("list the issuers, and the keys that the asked node has of each")
    .action(async (_options, self: Command) => {
      const { out, client } = contextOf(self);
      const answer = await client.get("/v1/issuers");
      out.result(answer, () =>
        out.table(
          ["issuer", "url", "audiences", "roles", "skew", "keys"],
          answer.issuers.map(({ issuer, url, audiences, roles, rolesClaim, skewMs, keys }) => [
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

const more = (value: string, before: readonly string[] = []): string[] => [...before, value];

function setCommand(): Command {
  const command = new Command("set")
    .description("accept the JWTs of an issuer; this replaces all that was set under this name")
    .argument("<name>", "a short name: its persons are the authors NAME:sub")
    .requiredOption("--url <url>", "exactly what its tokens have as iss")
    .requiredOption(
      "--audience <aud>",
      "what its tokens for this cluster have as aud, or azp=VALUE, or client_id=VALUE; can be repeated",
      more,
    )
    .requiredOption("--role <role>", "a role of its persons; can be repeated", more)
    .option(
      "--roles-claim <claim>",
      "a person has only those of the roles that this claim names; slug(CLAIM) takes ROLE_USER for role-user",
    )
    .option("--keys-url <url>", "where its keys are, if it has no discovery document")
    .option("--skew <duration>", "by how much its clock and a node's may differ (default: 60s)")
    .action(async (name: string, { url, audience, role, rolesClaim, keysUrl, skew }: SetOptions, self: Command) => {
      const { out, client } = contextOf(self);
      const skewMs = skew === undefined ? undefined : parseDurationMs(skew);
      const asked = { url, audiences: audience, roles: role, rolesClaim, keysUrl, skewMs };
      const before = (await client.get("/v1/issuers")).issuers.find(({ issuer }) => issuer === name);
      const answer = await client.json("PUT", pathOf(name), asked);
      const { ids, problem } = answer.keys;
      out.result(answer, () => out.line(`persons of ${url} are now ${name}:<sub>; keys known: ${ids.length}`));
      if (before?.rolesClaim !== undefined && rolesClaim === undefined)
        out.note(
          `warning: each person now has all of the roles ${role.join(", ")}. The claim ${before.rolesClaim} chose among them, but this command replaces all settings: to keep the claim, repeat it with --roles-claim ${before.rolesClaim}`,
        );
      if (problem !== null) out.note(`the node can't fetch the issuer's keys, and goes on trying: ${problem}`);
    });
  return withExamples(command, [
    "everybody who signs in is a customer",
    "issuer set shop --url https://login.example.com/ --audience shop --role customer",
  ]);
}

function removeCommand(): Command {
  const command = new Command("rm")
    .description("no longer accept the JWTs of an issuer; its persons' records stay")
    .argument("<name>")
    .action(async (name: string, _options, self: Command) => {
      const { out, client } = contextOf(self);
      await client.send("DELETE", pathOf(name));
      out.result({ issuer: name, removed: true }, () => out.line(`the persons of ${name} are signed out`));
    });
  return withExamples(command, ["by its name", "issuer rm shop"]);
}

function trialCommand(): Command {
  const command = new Command("trial")
    .description("run an issuer for trials on loopback, which signs in anybody; `starling dev` runs one by itself")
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
