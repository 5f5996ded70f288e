import { makeProgram } from "../../../src/cli/program.ts";

export type Command = ReturnType<typeof makeProgram>;

const never = (): never => {
  throw new Error("no command is run here");
};

function runnable(command: Command, path: string): [string, Command][] {
  const below = command.commands.flatMap((sub) => runnable(sub, `${path} ${sub.name()}`.trim()));
  // A group with options of its own, such as `dev`, is a command too.
  const runs = path !== "" && (below.length === 0 || command.options.length > 0);
  return runs ? [[path, command], ...below] : below;
}

const parts = { version: "0", main: "", runNode: never, waitFor: never, recover: never, openRestoring: never };

/** All commands of the program, by how they are typed. */
export const COMMANDS: ReadonlyMap<string, Command> = new Map(runnable(makeProgram(parts), ""));
