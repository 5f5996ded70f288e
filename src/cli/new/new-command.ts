import { resolve } from "node:path";
import { Command } from "commander";
import { outputOf, withExamples } from "../framework/context.ts";
import { writeProject } from "./project.ts";

// `starling new`: the start of an application.

export function newCommand(): Command {
  const command = new Command("new")
    .description("write a small Vite and React project: a declaration, sign-in, an offline list and a test")
    .argument("<folder>", "where to write the project; no file in it is overwritten")
    .action(async (folder: string, _options, self: Command) => {
      const out = outputOf(self);
      const files = await writeProject(folder, (line) => out.note(line));
      out.result({ folder, files }, () =>
        out.lines([
          `wrote ${files.length} files to ${resolve(folder)}`,
          "In that folder, run:",
          "  npm install",
          "  npm run dev   # three regions, and the page at http://localhost:5173",
          "  npm test      # types, and a test with a network partition",
        ]),
      );
    });
  return withExamples(command, ["in a new folder", "new tasks"], ["in the current folder", "new ."]);
}
