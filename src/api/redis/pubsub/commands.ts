import type { LocalShard } from "../../../db/api.ts";
import { grantsText } from "../../../security/auth/principal.ts";
import { fail, keywordOf, nameOf, wrongArity } from "../arguments.ts";
import type { Client } from "../client.ts";
import type { Words } from "../command-reader.ts";
import { globOf } from "../glob.ts";
import type { Reply } from "../replies.ts";
import type { Broker } from "./broker.ts";
import type { Kind, Survey } from "./calls.ts";
import { checkChannels } from "./channels.ts";
import type { Subscriber } from "./subscriber.ts";
import { LISTED_BYTES_MAX, listedBytesOf } from "./subscriptions.ts";

// The commands about subscriptions, for one connection. PUBLISH is in connection-commands.ts, because transactions and scripts
// can have it too.

/** The most names in a command. PUBSUB sends its names to all nodes. */
export const NAMES_MAX = { subscribe: 10_000, pubsub: 1_000 };

export const PUBSUB_COMMANDS: readonly string[] = [
  ...["", "p", "s"].flatMap((prefix) => [`${prefix}subscribe`, `${prefix}unsubscribe`]),
  "pubsub",
];

export class PubSubCommands {
  readonly #broker: Broker;
  readonly #node: LocalShard;
  readonly #client: Client;
  readonly #subscriber: Subscriber;

  constructor(broker: Broker, node: LocalShard, client: Client, subscriber: Subscriber) {
    this.#node = node;
    this.#broker = broker;
    this.#client = client;
    this.#subscriber = subscriber;
  }

  /** RESP 2 can't tell replies from messages, so a subscriber may send only a few commands. */
  get #isRestricted(): boolean {
    return this.#client.version === 2 && this.#subscriber.count > 0;
  }

  /** True if `run` is responsible for the command. */
  takes(name: string): boolean {
    return PUBSUB_COMMANDS.includes(name) || (this.#isRestricted && name !== "quit" && name !== "reset");
  }

  /** Resolves with undefined if the subscriber has sent the replies. */
  async run(name: string, words: Words, isInTransaction: boolean): Promise<Reply | undefined> {
    if (isInTransaction) fail(`${name.toUpperCase()} can't be in a transaction`);
    const args = words.slice(1);
    if (/^[ps]?(?:un)?subscribe$/.test(name)) return void this.#changeSubscriptions(name, words);
    if (!this.#isRestricted) return this.#inspect(words);
    if (name !== "ping")
      fail(
        `Can't execute '${name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context`,
      );
    this.#client.admit(words, null);
    return args.length > 1 ? wrongArity(name) : ["pong", args[0] ?? ""];
  }

  reset(): void {
    this.#subscriber.clear();
  }

  #changeSubscriptions(name: string, words: Words): void {
    const names = words.slice(1);
    const kind: Kind = name.startsWith("p") ? "pattern" : /^s(?:un)?sub/.test(name) ? "shard" : "channel";
    if (names.length > NAMES_MAX.subscribe) fail(`a command has at most ${NAMES_MAX.subscribe} channels or patterns`);
    if (name.endsWith("unsubscribe")) {
      // No rate limit refuses it, because the client would keep getting messages.
      if (this.#client.needsLogin) this.#client.admit(words, null);
      this.#subscriber.unsubscribe(kind, names);
      return;
    }
    if (names.length === 0) wrongArity(name);
    this.#admit(words, kind === "pattern" ? [] : names);
    this.#subscriber.subscribe(kind, names);
  }

  async #inspect(words: Words): Promise<Reply> {
    const [, first = wrongArity("pubsub"), ...args] = words;
    const subcommand = keywordOf(first);
    const kind = subcommand.startsWith("shard") ? "shard" : "channel";
    if (/^(?:shard)?numsub$/.test(subcommand)) {
      if (args.length > NAMES_MAX.pubsub) fail(`PUBSUB counts at most ${NAMES_MAX.pubsub} channels at once`);
      this.#admit(words, args);
      const counts = await this.#survey(kind, [...new Set(args)]);
      return args.flatMap((channel) => [channel, counts.get(channel) ?? 0]);
    }
    if (!/^(?:(?:shard)?channels|numpat)$/.test(subcommand))
      fail(
        `unknown subcommand '${subcommand}'. Starling supports PUBSUB CHANNELS, NUMSUB, NUMPAT, SHARDCHANNELS and SHARDNUMSUB`,
      );
    if (subcommand === "numpat" && args.length > 0) wrongArity("pubsub|numpat");
    if (args.length > 1) fail(`unknown subcommand or wrong number of arguments for '${first}'. Try PUBSUB HELP.`);
    this.#admit(words, []);
    const [pattern = null] = args;
    if (pattern !== null) globOf(pattern);
    if (subcommand === "numpat") return (await this.#survey("pattern", null)).size;
    return [...(await this.#survey(kind, pattern)).keys()];
  }

  /** Adds up the subscribers of each name at all reachable nodes. */
  async #survey(kind: Kind, names: Survey["names"]): Promise<Map<string, number>> {
    const grants = Array.isArray(names) ? null : grantsText(this.#client.caller);
    const sums = new Map<string, number>();
    let bytes = 0;
    await this.#broker.survey({ bucket: this.#broker.bucket, kind, names, grants }, (counts) => {
      for (const [name, count] of bytes > LISTED_BYTES_MAX ? [] : counts) {
        if (!sums.has(name) && !Array.isArray(names)) bytes += listedBytesOf(name);
        sums.set(name, (sums.get(name) ?? 0) + count);
      }
    });
    return bytes > LISTED_BYTES_MAX ? fail(`PUBSUB lists at most ${LISTED_BYTES_MAX} bytes of names`) : sums;
  }

  #admit(words: Words, channels: Words): void {
    this.#client.admit(words, { keys: channels.map((channel) => nameOf(channel, "a channel")), isWrite: false });
    checkChannels(channels, "read", this.#client.caller, this.#node);
  }
}
