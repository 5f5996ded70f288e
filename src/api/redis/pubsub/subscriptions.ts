import { callerFrom } from "../../../security/auth/principal.ts";
import { type Glob, globOf } from "../glob.ts";
import { textOf } from "../replies.ts";
import type { Counts, Kind, Publication, Survey } from "./calls.ts";
import { Message, type Push } from "./message.ts";

// Which connections of this node have subscribed to which channels and patterns.

/** The most bytes of names in the reply of PUBSUB CHANNELS, or behind that of NUMPAT. */
export const LISTED_BYTES_MAX: number = 2 ** 20;

export function listedBytesOf(name: string): number {
  return name.length + 16;
}

/** Matching a pattern takes at most this many steps for each byte of a channel's name. */
export function costOf(pattern: string): number {
  return 1 + globOf(pattern).wildBytes;
}

export interface Listener {
  /** Returns false, and sends nothing, if the listener may not read this key.
   *  @param publisher the number of the publisher's connection; null if that is at another node */
  hear(key: string, push: Push, publisher: number | null): boolean;
}

interface Topic {
  readonly listeners: Set<Listener>;
  readonly glob: Glob | null;
}

export class Subscriptions {
  /** The cost of all different patterns, each of which is tried for each message. */
  patternCost = 0;
  readonly #bucket: string;
  readonly #countMessages: (bytes: number) => void;
  readonly #topics: Record<Kind, Map<string, Topic>> = { channel: new Map(), shard: new Map(), pattern: new Map() };

  /** @param countMessages is called when the memory of unread messages has changed by this much */
  constructor(bucket: string, countMessages: (bytes: number) => void) {
    this.#countMessages = countMessages;
    this.#bucket = bucket;
  }

  has(kind: Kind, name: string): boolean {
    return this.#topics[kind].has(name);
  }

  add(kind: Kind, name: string, listener: Listener): void {
    const known = this.#topics[kind].get(name);
    const topic = known ?? { listeners: new Set(), glob: kind === "pattern" ? globOf(name) : null };
    if (!known && topic.glob) this.patternCost += costOf(name);
    this.#topics[kind].set(name, topic);
    topic.listeners.add(listener);
  }

  remove(kind: Kind, name: string, listener: Listener): void {
    const topic = this.#topics[kind].get(name);
    if (!topic?.listeners.delete(listener) || topic.listeners.size > 0) return;
    this.#topics[kind].delete(name);
    if (topic.glob) this.patternCost -= costOf(name);
  }

  /** Returns the number of receivers. */
  deliver(publication: Publication, publisher: number | null): number {
    const [kind, channel] = publication;
    const message = new Message(publication, this.#countMessages);
    const key = textOf(channel) ?? "";
    let receivers = 0;
    const send = (topic: Topic | undefined, ...head: string[]): void => {
      const push = message.pushOf(head);
      for (const listener of topic?.listeners ?? []) if (listener.hear(key, push, publisher)) receivers++;
    };
    send(this.#topics[kind].get(channel), kind === "shard" ? "smessage" : "message");
    if (kind === "channel")
      for (const [pattern, topic] of this.#topics.pattern)
        if (topic.glob?.matches(channel)) send(topic, "pmessage", pattern);
    return receivers;
  }

  /** A list has only names that the caller may read, and ends with the name that exceeds LISTED_BYTES_MAX. */
  count({ kind, names, grants }: Survey): Counts {
    const [topics, bucket] = [this.#topics[kind], this.#bucket];
    if (Array.isArray(names)) return names.map((name) => [name, topics.get(name)?.listeners.size ?? 0]);
    const [caller, filter] = [callerFrom("", grants), names === null ? null : globOf(names)];
    const counts: Counts = [];
    let bytes = 0;
    for (const [name, { listeners, glob }] of topics) {
      const key = textOf(glob?.prefix ?? name) ?? "";
      const mayRead = glob ? caller.mayPrefix("read", { bucket, prefix: key }) : caller.mayRecord("read", bucket, key);
      if (!mayRead || filter?.matches(name) === false) continue;
      counts.push([name, listeners.size]);
      bytes += listedBytesOf(name);
      if (bytes > LISTED_BYTES_MAX) break;
    }
    return counts;
  }
}
