import { randomBytes } from "node:crypto";
import { Command } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { type Context, contextOf, withExamples } from "../framework/context.ts";

type KeysResponse = ResponseOf<"GET /cluster/gossip/keys">;

const KEY_BYTES = 32;

/** `starling keys`: manages the keys that encrypt gossip, as `serf keys` does. */
export function keysCommand(): Command {
  const command = new Command("keys").description(
    "the keys that encrypt gossip: generate a key, list the keys, change them on all members",
  );
  command.addCommand(generateCommand());
  command.addCommand(listCommand());
  command.addCommand(changeCommand("install", "give a key to all members, so that they can decrypt with it"));
  command.addCommand(changeCommand("use", "make all members encrypt with an installed key"));
  command.addCommand(changeCommand("remove", "remove a key that is not in use from all members"));
  return command;
}

function generateCommand(): Command {
  const command = new Command("generate")
    .description("print a new key, without changing anything")
    .action((_options, self) => {
      const { out } = contextOf(self);
      const key = randomBytes(KEY_BYTES).toString("base64");
      out.result({ key }, () => out.line(key));
    });
  return withExamples(command, ["for the configuration of all nodes", "keys generate"]);
}

function listCommand(): Command {
  const command = new Command("list")
    .description("list the keys that members hold, by their fingerprints")
    .action(async (_options, self: Command) => {
      const context = contextOf(self);
      show(context, await context.client.get("/cluster/gossip/keys"));
    });
  return withExamples(command, ["which members still have the old key", "keys list"]);
}

function changeCommand(operation: "install" | "use" | "remove", description: string): Command {
  const command = new Command(operation)
    .description(description)
    .argument("<key>", "base64, as `starling keys generate` prints it")
    .action(async (key: string, _options, self: Command) => {
      const context = contextOf(self);
      show(context, await context.client.json("POST", "/cluster/gossip/keys", { operation, key }));
    });
  return withExamples(command, ["a rotation is install, use, remove", `keys ${operation} "$KEY"`]);
}

function show({ out }: Context, response: KeysResponse): void {
  const { complete, members, answered, silent, refused, keys, key } = response;
  const print = (): void => {
    if (keys.length > 0)
      out.table(
        ["key", "members", "encrypt with it"],
        keys.map((row) => [row.key, `${row.members} of ${members}`, row.using]),
      );
    else if (key !== undefined) out.line(`key ${key}: done by ${answered - refused.length} of ${members} members`);
  };
  if (!complete) {
    const what = key === undefined ? "listed their keys" : "made this change";
    const missing = [
      ...refused.map(({ node, reason }) => `${node} refused: ${reason}`),
      ...(silent.length > 0 ? [`no response in time from ${silent.join(", ")}`] : []),
      `not all members have ${what}: repeat the command when they are reachable. It is safe to repeat`,
    ];
    out.partial(response, missing, print);
  }
  out.result(response, print);
}
