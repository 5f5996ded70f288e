import { type Command, Option } from "commander";
import { toBinaryString } from "../../kernel/binary-string.ts";
import { utf8 } from "../../kernel/bytes.ts";
import type { Context } from "../framework/context.ts";

// The options that all writing commands share, and their form in a request.

/** The options that any write can have besides its value. */
export interface WriteOptions {
  readonly context?: string;
  readonly reason?: string;
  readonly session?: string;
  readonly w?: string;
}

export function withWriteOptions(command: Command): Command {
  return command
    .addOption(
      new Option(
        "--context <token>",
        "context from an earlier read: replace only the values that this read saw; others are kept as siblings",
      ),
    )
    .addOption(new Option("--reason <text>", "the reason for the write, which is stored with it"))
    .addOption(
      new Option("--session <token>", "session token from an earlier response; the new response's token includes it"),
    )
    .addOption(
      new Option(
        "--w <level>",
        "which nodes must have the write on disk before it is confirmed: node, 2, quorum, all, region:2, each-region",
      ),
    );
}

/** Returns the options that are sent as query parameters. */
export function writeQuery({ w, ttl }: ValueOptions): Record<string, string> {
  return { ...(w !== undefined && { w }), ...(ttl !== undefined && { ttl }) };
}

export function writeHeaders({ context, reason, session }: WriteOptions): Record<string, string> {
  return {
    ...(context === undefined ? {} : { "starling-context": context }),
    // Headers carry bytes: UTF-8, as the API reads it.
    ...(reason === undefined ? {} : { "starling-reason": toBinaryString(utf8(reason)) }),
    ...(session === undefined ? {} : { "starling-session": session }),
  };
}

/** The options of writes that leave a record. Deletes don't have them. */
export interface ValueOptions extends WriteOptions {
  readonly ttl?: string;
}

export function withValueOptions(command: Command): Command {
  const ttl = "the record expires after this time: 90s, 12h, 30d; none: it never expires";
  return withWriteOptions(command).addOption(new Option("--ttl <time>", ttl));
}

/** Prints the result of a write from the headers of its response. */
export function printWriteResult({ out }: Context, response: Response): void {
  const header = (name: string): string | undefined => response.headers.get(name) ?? undefined;
  const result = {
    node: header("starling-node"),
    durable: header("starling-durable"),
    etag: header("etag"),
    context: header("starling-context"),
    session: header("starling-session"),
    conflict: header("starling-conflict"),
    expires: header("starling-expires"),
  };
  out.result(result, () => {
    out.note(`written at ${result.node}; durable: ${result.durable}`);
    if (result.expires !== undefined) out.note(`the record expires at ${result.expires}`);
    if (result.conflict !== undefined)
      out.note(out.color.yellow(`there are concurrent values, too: starling conflicts show ${result.conflict}`));
  });
}
