import { type Command, Option } from "commander";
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
        "context from an earlier read: replace only the values that this read saw; others stay beside the new one",
      ),
    )
    .addOption(new Option("--reason <text>", "the reason for the write, which is stored with it"))
    .addOption(
      new Option("--session <token>", "session token from an earlier answer; the token in the new answer includes it"),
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
    ...(reason === undefined ? {} : { "starling-reason": Buffer.from(reason).toString("latin1") }),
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

/** Prints what the answer to a write says about it. */
export function tellWritten({ out }: Context, response: Response): void {
  const header = (name: string): string | undefined => response.headers.get(name) ?? undefined;
  const facts = {
    node: header("starling-node"),
    durable: header("starling-durable"),
    etag: header("etag"),
    context: header("starling-context"),
    session: header("starling-session"),
    conflict: header("starling-conflict"),
    expires: header("starling-expires"),
  };
  out.result(facts, () => {
    out.note(`written at ${facts.node}; durable: ${facts.durable}`);
    if (facts.expires !== undefined) out.note(`the record expires at ${facts.expires}`);
    if (facts.conflict !== undefined)
      out.note(out.color.yellow(`there are concurrent values, too: starling conflicts show ${facts.conflict}`));
  });
}
