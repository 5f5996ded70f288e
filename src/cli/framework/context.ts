import type { Command } from "commander";
import { Output } from "../output/output.ts";
import { CliError, EXIT } from "./exit.ts";
import { NodeClient } from "./http-client.ts";
import { textIfThere } from "./text-file.ts";

// What each command is given: a client for its node, and its output.

export const DEFAULT_NODE = "http://127.0.0.1:7001";

/** The output and the HTTP client of a command that talks to a node. */
export interface Context {
  readonly out: Output;
  readonly client: NodeClient;
}

/** Returns the context of a command. `--node` and `--json` can come before or after the command's name.
 *  @param url the node to call, for commands in which `--node` has another meaning */
export function contextOf(command: Command, url?: string): Context {
  const { node, tokenFile } = command.optsWithGlobals<{ node?: string; tokenFile?: string }>();
  return { out: outputOf(command), client: new NodeClient(url ?? node ?? DEFAULT_NODE, tokenOf(tokenFile)) };
}

/** Returns the access token; null if there is none. */
function tokenOf(file: string | undefined): string | null {
  const text = file === undefined ? process.env.STARLING_TOKEN : textIfThere(file);
  if (text === null) throw new CliError(EXIT.usage, `there is no file ${file}`);
  const token = text?.trim() || null;
  // The error doesn't quote the file, because it may contain a secret.
  if (token !== null && !/^[\w.-]+$/.test(token))
    throw new CliError(EXIT.usage, `${file ?? "STARLING_TOKEN"} contains no token: a token looks like <id>.<secret>`);
  return token;
}

export function outputOf(command: Command): Output {
  return new Output({ json: command.optsWithGlobals<{ json?: boolean }>().json === true });
}

/** Adds examples to the help of a command. Each example is `[what it does, the line after "starling "]`. */
export function withExamples(command: Command, ...examples: readonly (readonly [string, string])[]): Command {
  const lines = examples.map(([about, line]) => `  # ${about}\n  $ starling ${line}`);
  return command.addHelpText("after", `\nExamples:\n${lines.join("\n")}`);
}
