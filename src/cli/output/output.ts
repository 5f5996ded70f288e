import { randomUUID } from "node:crypto";
import pc from "picocolors";
import stringWidth from "string-width";
import { exactText } from "../framework/exact-json.ts";
import { CliError, EXIT, type ExitCode } from "../framework/exit.ts";
import { end } from "../framework/signals.ts";
import { escapedData, escapedLine } from "./escaping.ts";

// The output of all commands. It is escaped in one place, so that no user's text can control a terminal.

/** A stream for the text of a command, such as `process.stdout`. */
export interface TextStream {
  /** Returns false if the stream is full until its event `drain`. */
  write(text: string | Uint8Array): unknown;
  once?(event: "drain", listener: () => void): unknown;
  readonly isTTY?: boolean;
}

export interface OutputOptions {
  readonly json: boolean;
  readonly out?: TextStream;
  readonly err?: TextStream;
  readonly color?: boolean;
  readonly indent?: string;
}

type Cell = string | number | boolean | null | undefined;

const COLORS = ["bold", "dim", "red", "green", "yellow", "cyan", "magenta"] as const;
type Colors = Readonly<Record<(typeof COLORS)[number], (text: string) => string>>;

const ESC = "\u001b";
/** Stands for ESC in the program's own colour codes until the text around them is escaped. No user can guess it. */
const OWN_ESC = randomUUID();
/** A wider cell doesn't widen its column, because every other row would be padded to it. */
const COLUMN_WIDTH_MAX = 500;

/** Prints the output of a command: tables and colours on a terminal, tab-separated lines elsewhere, JSON on request.
 *  All text is escaped here, line ends and tabs included, so commands pass users' text as it is. */
export class Output {
  readonly json: boolean;
  /** True if standard output is a terminal. */
  readonly terminal: boolean;
  /** Marks text, which gets its colour when this class prints it. */
  readonly color: Colors;
  readonly #options: OutputOptions;
  readonly #out: TextStream;
  readonly #err: TextStream;
  /** A character may be split between two parts of a stream. */
  readonly #decoder = new TextDecoder();

  constructor(options: OutputOptions) {
    this.#options = options;
    this.json = options.json;
    this.#out = options.out ?? standardOutput();
    this.#err = options.err ?? process.stderr;
    this.terminal = this.#out.isTTY === true;
    this.color = colorsOf(options.color ?? (this.terminal && pc.isColorSupported));
  }

  /** Returns an output that puts `indent` before every line. */
  indented(indent: string): Output {
    return new Output({ ...this.#options, indent });
  }

  line(text = ""): void {
    this.#print(printable(text));
  }

  lines(texts: readonly string[]): void {
    for (const text of texts) this.line(text);
  }

  /** Prints one line of tab-separated cells. */
  row(cells: readonly Cell[]): void {
    this.#print(cells.map((cell) => printable(String(cell ?? ""))).join("\t"));
  }

  #print(escaped: string): void {
    this.#out.write(`${this.#options.indent ?? ""}${escaped}\n`);
  }

  /** Prints what programs read: byte for byte into a pipe or a file, and escaped on a terminal. */
  data(data: string | Uint8Array): void {
    this.#write(data);
  }

  /** Like `data`, for a part of a long stream. Resolves when the stream can accept the next part. */
  async stream(part: Uint8Array): Promise<void> {
    if (this.#write(part) === false) await new Promise<void>((resolve) => this.#out.once?.("drain", resolve));
  }

  #write(data: string | Uint8Array): unknown {
    if (!this.terminal) return this.#out.write(data);
    return this.#out.write(escapedData(typeof data === "string" ? data : this.#decoder.decode(data, { stream: true })));
  }

  /** Prints JSON text and a newline, as `data` does. */
  jsonLine(json: string): void {
    this.data(`${json}\n`);
  }

  /** Moves to the top of an empty screen. Does nothing without a terminal. */
  clearScreen(): void {
    if (this.terminal) this.#out.write(`${ESC}[H${ESC}[2J`);
  }

  /** Prints a note for the user to standard error, separate from the result. */
  note(text: string): void {
    this.#err.write(`${printable(text)}\n`);
  }

  /** Prints `data` as JSON if `--json` is set. Otherwise calls `human`, which prints a human-readable form. */
  result(data: unknown, human: () => void): void {
    if (this.json) this.jsonLine(exactText(data, this.terminal ? 2 : 0));
    else human();
  }

  /** Prints the result of a command that did only a part of its job, and ends the command with an error.
   *  @param missing a sentence for each part that is missing. The JSON has them as its member `incomplete`. */
  partial(data: object, missing: readonly string[], human: () => void, exitCode: ExitCode = EXIT.failed): never {
    this.result({ ...data, incomplete: missing }, human);
    throw new CliError(exitCode, missing);
  }

  /** Like `result` if nothing is missing, and otherwise like `partial`. */
  outcome(data: object, missing: readonly string[], human: () => void, exitCode: ExitCode = EXIT.failed): void {
    if (missing.length > 0) this.partial(data, missing, human, exitCode);
    this.result(data, human);
  }

  table(head: readonly string[], rows: readonly (readonly Cell[])[]): void {
    const texts = rows.map((row) => row.map((cell) => String(cell ?? "–")));
    if (!this.terminal) for (const row of [head, ...texts]) this.row(row);
    else for (const line of aligned([head.map(this.color.bold), ...texts])) this.#print(line);
  }
}

/** Prints notes without opening standard output, to which a node writes its log. */
export function printNotes(lines: readonly string[]): void {
  const out = new Output({ json: false, out: process.stderr });
  for (const line of lines) out.note(line);
}

function colorsOf(isOn: boolean): Colors {
  const paints = pc.createColors(isOn);
  const entries = COLORS.map((name) => {
    const [open, close] = paints[name]("|").replaceAll(ESC, OWN_ESC).split("|");
    return [name, (text: string) => `${open}${text}${close}`];
  });
  return Object.fromEntries(entries) as Colors;
}

function printable(text: string): string {
  return escapedLine(text).replaceAll(OWN_ESC, ESC);
}

function* aligned(rows: readonly (readonly string[])[]): Generator<string> {
  const columnWidths: number[] = [];
  const measured = rows.map((row) =>
    row.map((cell, column) => {
      const text = printable(cell);
      const width = /^[ -~]*$/.test(text) ? text.length : stringWidth(text);
      if (width <= COLUMN_WIDTH_MAX) columnWidths[column] = Math.max(columnWidths[column] ?? 0, width);
      return { text, width };
    }),
  );
  for (const row of measured)
    yield row
      .map(({ text, width }, column) => text + " ".repeat(Math.max(0, (columnWidths[column] ?? 0) - width)))
      .join("  ")
      .trimEnd();
}

/** Returns a text as one line of at most `width` characters, in which escapes count as they are shown. */
export function preview(text: string, width = 60): string {
  const line = escapedLine(text);
  return line.length > width ? `${line.slice(0, width - 1)}…` : line;
}

/** Colours the name of a state green, red or yellow, by its meaning. */
export function stateText(out: Output, state: string): string {
  if (["alive", "healthy", "up", "reachable"].includes(state)) return out.color.green(state);
  if (["dead", "unavailable", "refused", "unreachable"].includes(state)) return out.color.red(state);
  return out.color.yellow(state);
}

let isWatched = false;

/** Returns the stream for everything except a node's log. Call this only when needed: a node writes its log to the same file descriptor,
 *  and this stream would make it non-blocking. */
function standardOutput(): NodeJS.WriteStream {
  if (!isWatched) {
    process.stdout.on("error", onError);
    // With `2>&1 | head` there is nowhere to report the error. Cleanup still runs.
    process.stderr.on("error", () => end(EXIT.unread));
  }
  isWatched = true;
  return process.stdout;
}

/** Ends the program when its reader, such as `head`, has closed the pipe. SIGPIPE does this for other tools, but Node.js ignores it. */
function onError(error: NodeJS.ErrnoException): void {
  if (error.code !== "EPIPE") process.stderr.write(`starling: cannot write to standard output: ${error.message}\n`);
  end(error.code === "EPIPE" ? EXIT.unread : EXIT.failed);
}
