import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { CliError, EXIT } from "../../src/cli/framework/exit.ts";
import { NodeClient } from "../../src/cli/framework/http-client.ts";
import { Output } from "../../src/cli/output/output.ts";
import { runProgram } from "../../src/cli/run.ts";

const EVIL = "a\nFORGED\t\r\u001b]0;title\u0007\u001b[8m\u007f\u009b31m\u202e\u2066\u2028é";
const SHOWN = "a\\x0aFORGED\\x09\\x0d\\x1b]0;title\\x07\\x1b[8m\\x7f\\x9b31m\\u202e\\u2066\\u2028é";

/** What an output prints, as text. */
function printed(isTTY: boolean, print: (out: Output) => void, json = false): string {
  const parts: Buffer[] = [];
  const stream = { isTTY, write: (part: string | Uint8Array) => parts.push(Buffer.from(part)) };
  print(new Output({ json, out: stream, err: stream, color: isTTY }));
  return Buffer.concat(parts).toString();
}

describe.each([true, false])("users' text is escaped (terminal: %s)", (isTTY) => {
  test("in lines, notes and rows", () => {
    const text = printed(isTTY, (out) => {
      out.line(EVIL);
      out.note(EVIL);
      out.lines([EVIL, ""]);
      out.row([EVIL, 1]);
    });
    expect(text).toBe(`${SHOWN}\n${SHOWN}\n${SHOWN}\n\n${SHOWN}\t1\n`);
  });

  test("in the head and the cells of a table, and inside the program's colours", () => {
    const text = printed(isTTY, (out) => out.table([EVIL], [[EVIL], [out.color.red(EVIL)]]));
    const [head, red] = isTTY ? [`\u001b[1m${SHOWN}\u001b[22m`, `\u001b[31m${SHOWN}\u001b[39m`] : [SHOWN, SHOWN];
    expect(text).toBe(`${head}\n${SHOWN}\n${red}\n`);
  });
});

describe("output for programs", () => {
  test("goes into a pipe byte for byte", () => {
    expect(printed(false, (out) => out.data(Buffer.from(EVIL)))).toBe(EVIL);
    expect(printed(false, (out) => out.result(EVIL, () => {}), true)).toBe(`${JSON.stringify(EVIL)}\n`);
  });

  test("is JSON of the same meaning on a terminal", () => {
    const text = printed(true, (out) => out.result({ [EVIL]: EVIL }, () => {}), true);
    expect([JSON.parse(text), text]).toEqual([{ [EVIL]: EVIL }, expect.stringMatching(/^[ -~é\n]+$/)]);
  });

  test("keeps tabs and line ends on a terminal, and a control that comes in two parts is escaped", () => {
    const text = printed(true, (out) => {
      for (const byte of Buffer.from("é\u009b\u202e")) out.data(Uint8Array.of(byte));
      out.data("\ta\rb\r\n");
    });
    expect(text).toBe("é\\u009b\\u202e\ta\\u000db\r\n");
  });
});

describe("a table on a terminal", () => {
  test("aligns wide characters and coloured cells", () => {
    const text = printed(true, (out) =>
      out.table(
        ["k", "n"],
        [
          ["東京", 1],
          [out.color.red("a"), null],
        ],
      ),
    );
    expect(text.split("\n").slice(1)).toEqual(["東京  1", "\u001b[31ma\u001b[39m     –", ""]);
  });

  test("takes 200,000 rows, and pads none of them to one huge cell", () => {
    const rows = [["x".repeat(100_000), 0], ...Array.from({ length: 200_000 }, () => ["key", 1])];
    const lines = printed(true, (out) => out.table(["k", "n"], rows)).split("\n");
    expect([lines.length, lines.at(-2)]).toEqual([200_003, "key  1"]);
  });
});

describe("commands", () => {
  const notHere = (): never => {
    throw new Error("this needs a process of its own");
  };
  const parts = { version: "", main: "", runNode: notHere, waitFor: notHere, recover: notHere, openRestoring: notHere };

  /** All that a command prints if a node answers so. */
  async function run(line: string, answer: string | Error): Promise<string> {
    let text = "";
    vi.spyOn(NodeClient.prototype, "request").mockImplementation(async () => {
      if (answer instanceof Error) throw answer;
      return new Response(answer);
    });
    for (const stream of [process.stdout, process.stderr])
      vi.spyOn(stream, "write").mockImplementation((part) => {
        text += Buffer.from(part).toString();
        return true;
      });
    onTestFinished(() => void vi.restoreAllMocks());
    await runProgram([process.execPath, "starling", ...line.split(" ")], parts);
    return text;
  }

  test("conflicts show escapes the key", async () => {
    const conflict = { id: "c1", bucket: "b", key: EVIL, policy: { name: "lww" }, places: [] };
    expect(await run("conflicts show c1", JSON.stringify(conflict))).toContain(`b/${SHOWN}  conflict c1`);
  });

  test("a live query escapes changed rows", async () => {
    const changes = [{ change: "added", id: "1", at: 0, values: [EVIL, null] }];
    const events = `event: change\ndata: ${JSON.stringify({ changes })}\n\n`;
    expect(await run("query sql --live", events)).toContain(`added\t${SHOWN}\t\n`);
  });

  test("an error that quotes a key is one line, and the program's own lines stay lines", async () => {
    const text = await run("kv buckets", new CliError(EXIT.refused, [`no key ${EVIL}`, "try again"]));
    expect(text).toBe(`starling: no key ${SHOWN}\nstarling: try again\n`);
  });

  test("an unexpected error is escaped, too, and ends the process", async () => {
    const exit = vi.spyOn(process, "exit").mockReturnValue(undefined as never);
    expect(await run("kv buckets", new SyntaxError("\u001b[8m"))).toContain("starling: SyntaxError: \\x1b[8m\n");
    expect(exit).toHaveBeenCalledWith(EXIT.failed);
  });

  test("a wrong option is quoted without its controls", async () => {
    expect(await run("kv buckets --\u001b[8m", "")).toContain("unknown option '--\\x1b[8m'");
  });

  test.each(["kv get b k", "export"])("%s writes the node's bytes into a pipe", async (line) => {
    expect(await run(line, `${EVIL}\n`)).toContain(`${EVIL}\n`);
  });
});

test("no code of the CLI prints past Output", () => {
  const folder = join(import.meta.dirname, "../../src/cli");
  const printing =
    /\bstd(?:out|err)\b(?!\.isTTY)|\bconsole\.\w+\(|\bstandardOutput\b|\bemitWarning\b|\bwrite\w*\(\s*[12]\s*,|\/dev\/(?:tty|fd)|node:(?:tty|readline|console)/;
  const files = readdirSync(folder, { recursive: true, encoding: "utf8" }).filter((file) => file.endsWith(".ts"));
  expect(files.filter((file) => printing.test(readFileSync(join(folder, file), "utf8"))).sort()).toEqual([
    // It gives the stream to an Output.
    "apply/apply-to-dev.ts",
    // It captures what a configuration file prints, and passes that to `printNotes`.
    "apply/read-file.ts",
    // It only asks whether the terminal is still there.
    "node/hang-ups.ts",
    "output/output.ts",
    // Its bars show only numbers.
    "output/progress.ts",
    // Readline must print the question itself, which is escaped in the same way.
    "output/prompt.ts",
  ]);
});
