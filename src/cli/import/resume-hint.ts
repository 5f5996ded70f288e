import { formatCount } from "../output/format.ts";
import type { ImportStopped } from "./stream.ts";

const OWN_OPTIONS = /^--(?:skip|name)(=|$)/;

/** Says why an import has stopped, how far it has come, and which command goes on from there.
 *  @param args the command line after `starling`
 *  @param unit what the numbers of lines count in this file */
export function stopMessage(stop: ImportStopped, args: readonly string[], isPiped: boolean, unit: string): string[] {
  const { records, nextLine, name } = stop.reached;
  if (stop.isFileBroken && records === 0) return [stop.message];
  const place = stop.isFileBroken || nextLine === null ? "" : `, and the next one is in ${unit} ${nextLine}`;
  const done = `The first ${formatCount(records)} records are done${place}`;
  const kept = args.filter((arg, i) => !OWN_OPTIONS.test(arg) && OWN_OPTIONS.exec(args[i - 1] ?? "")?.[1] !== "");
  const added = ["--skip", String(records), ...(name === null ? [] : ["--name", name])];
  const how = stop.isFileBroken ? "Correct the file from there on, and go on with" : "Go on, at any node, with";
  return [
    stop.reason,
    `${done}. ${how} this command${isPiped ? " and the whole input" : ""}:`,
    `  ${["starling", ...kept, ...added].map(quoted).join(" ")}`,
  ];
}

function quoted(word: string): string {
  return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}
