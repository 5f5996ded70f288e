import { Command } from "commander";
import { contextOf, withExamples } from "./context.ts";

interface Grant {
  readonly verb: string;
  readonly bucketPrefix: string;
  readonly keyPattern?: string;
}

/** `starling role`: manages the roles, which say what clients may do. */
export function roleCommand(): Command {
  return new Command("role")
    .description("roles: what clients with a token may do")
    .addCommand(listCommand())
    .addCommand(setCommand())
    .addCommand(removeCommand());
}

function listCommand(): Command {
  const command = new Command("ls")
    .description("list the roles and their rights")
    .action(async (_options, self: Command) => {
      const { out, client } = contextOf(self);
      interface Role {
        readonly role: string;
        readonly builtIn: boolean;
        readonly grants: readonly Grant[];
      }
      const answer = await client.get<{ roles: readonly Role[] }>("/v1/roles");
      out.result(answer, () =>
        out.table(
          ["role", "built in", "rights"],
          answer.roles.map(({ role, builtIn, grants }) => [
            role,
            builtIn ? "yes" : "",
            grants.map(grantText).join(" "),
          ]),
        ),
      );
    });
  return withExamples(command, ["all of them", "role ls"]);
}

function grantOf(right: string): Grant {
  const [, verb = "", bucketPrefix = "", keyPattern] = /^([^:]*)(?::([^/]*)(?:\/(.*))?)?$/s.exec(right) ?? [];
  return { verb, bucketPrefix, ...(keyPattern !== undefined && { keyPattern }) };
}

function grantText({ verb, bucketPrefix, keyPattern }: Grant): string {
  if (keyPattern !== undefined) return `${verb}:${bucketPrefix}/${keyPattern}`;
  return bucketPrefix === "" ? verb : `${verb}:${bucketPrefix}`;
}

function setCommand(): Command {
  const command = new Command("set")
    .description("create or change a role; this also changes the rights of the tokens that have it")
    .argument("<role>", "its name")
    .argument(
      "<rights...>",
      "read, write, resolve, policy, operate or admin; `write:shop` applies only to buckets whose names begin with shop, `write:shop/cart/{sub}/` to the caller's own keys in bucket shop",
    )
    .action(async (role: string, rights: readonly string[], _options, self: Command) => {
      const { out, client } = contextOf(self);
      const grants = rights.map(grantOf);
      const answer = await client.json<object>("PUT", `/v1/roles/${encodeURIComponent(role)}`, { grants });
      out.result(answer, () => out.line(`${role} may ${grants.map(grantText).join(", ")}`));
    });
  return withExamples(command, ["reads all, writes to shop and shop-eu", "role set till read write:shop"]);
}

function removeCommand(): Command {
  const command = new Command("rm")
    .description("remove a role that no token has")
    .argument("<role>", "its name")
    .action(async (role: string, _options, self: Command) => {
      const { out, client } = contextOf(self);
      await client.send("DELETE", `/v1/roles/${encodeURIComponent(role)}`);
      out.result({ role, removed: true }, () => out.line(`there is no role ${role} any more`));
    });
  return withExamples(command, ["by its name", "role rm till"]);
}
