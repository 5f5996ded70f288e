import { readFileSync } from "node:fs";
import { fromBase64 } from "../../../src/kernel/bytes.ts";

/** The lines of a recording in this folder. README.md describes the recordings. */
export function recorded(file: string): { readonly name: string; readonly bytes: Uint8Array }[] {
  const lines = readFileSync(`test/sim/old-formats/${file}`, "utf8").trim().split("\n");
  return lines.map((line) => {
    const [name = "", base64 = ""] = line.split(" ");
    return { name, bytes: fromBase64(base64) };
  });
}

/** The log entries of a recording, as `Replica.receive` takes them. */
export function recordedEntries(file: string): Uint8Array[] {
  return recorded(file).map(({ bytes }) => bytes);
}
