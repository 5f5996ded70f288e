import { checkKey, type LocalShard } from "../../../db/api.ts";
import type { Principal } from "../../../security/auth/principal.ts";
import { fail, nameOf } from "../arguments.ts";
import type { Words } from "../command-reader.ts";

// A channel has the name rules and the rights of a key, in a bucket that stores nothing.

export const MESSAGE_BYTES_MAX: number = 2 ** 20;

type Node = Pick<LocalShard, "config" | "plane">;

export function channelBucketOf({ config }: Pick<Node, "config">): string {
  return `${config.settings["redis.bucket"]}-channels`;
}

/** Without channels, the caller needs the right on any channel. A rule that allows only some writes of a key doesn't allow
 *  publishing, because a message has no record to check it against. */
export function checkChannels(channels: Words, verb: "read" | "write", caller: Principal, node: Node): void {
  const bucket = channelBucketOf(node);
  if (channels.length === 0) caller.mustAnyRecord(verb, bucket);
  for (const channel of channels) {
    const key = checkKey(nameOf(channel, "a channel"), node.config.limits.keyBytes);
    if (!caller.mayRecord(verb, bucket, key)) throw caller.lacksRecord(verb, bucket);
  }
}

export function checkPublish([channel = "", message = ""]: Words, caller: Principal, node: Node): void {
  checkChannels([channel], "write", caller, node);
  if (message.length > MESSAGE_BYTES_MAX) fail(`a message has at most ${MESSAGE_BYTES_MAX} bytes`);
}
