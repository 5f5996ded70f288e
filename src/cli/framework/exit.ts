// Exit codes, and the error that carries one.

/** The exit codes. Scripts rely on them, so they never change (`starling --help` lists them). */
export const EXIT = {
  ok: 0,
  /** The command failed, or a check did not pass. */
  failed: 1,
  /** Wrong arguments or configuration. */
  usage: 2,
  /** There is no such key, conflict, node … (404). */
  notFound: 3,
  /** The node refused the request (other 4xx). */
  refused: 4,
  /** Nothing responds at the node's address. */
  unreachable: 5,
  /** The node is temporarily unable to serve the request (5xx). */
  unavailable: 6,
  /** The reader of the output has closed the pipe. Shells show the same code for a program that SIGPIPE has killed. */
  unread: 141,
} as const;

export type ExitCode = (typeof EXIT)[keyof typeof EXIT];

/** An error that ends the command with this exit code, and prints its message to standard error. */
export class CliError extends Error {
  override name = "CliError";
  readonly exitCode: ExitCode;
  /** A newline inside a line is printed escaped, because it may come from a key that a node quotes. */
  readonly lines: readonly string[];
  constructor(exitCode: ExitCode, message: string | readonly string[]) {
    const lines = [message].flat();
    super(lines.join("\n"));
    this.lines = lines;
    this.exitCode = exitCode;
  }
}

/** An error response of a node. */
export class ResponseError extends CliError {
  readonly status: number;
  /** The problem's `type`; undefined if the response has no problem, such as that of a proxy. */
  readonly type: string | undefined;
  constructor(exitCode: ExitCode, message: string, status: number, type: string | undefined) {
    super(exitCode, linesOfProblem(type, message));
    this.status = status;
    this.type = type;
  }
}

export function isProblem(error: unknown, type: string): error is ResponseError {
  return error instanceof ResponseError && error.type === type;
}

/** Splits a problem's text into lines. Only `bad-config` has several: one for each wrong setting. */
export function linesOfProblem(slug: string | undefined, text: string): string[] {
  return slug === "bad-config" ? text.split("\n") : [text];
}
