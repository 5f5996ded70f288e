import type { Access, RecheckResult } from "../../../security/auth/access.ts";
import type { Principal } from "../../../security/auth/principal.ts";
import { fail } from "../arguments.ts";
import type { Client } from "../client.ts";
import { type Reply, textOf } from "../replies.ts";
import type { Broker } from "./broker.ts";
import type { Kind } from "./calls.ts";
import type { Push } from "./message.ts";
import { costOf, type Listener } from "./subscriptions.ts";

// The subscriptions of one connection, with their limits and their rights.

export const SUBSCRIPTIONS_MAX = 100_000;
/** The most cost (`costOf`) of the patterns of a connection, and of the different patterns of a node. */
export const PATTERN_COST_MAX = { connection: 4_096, node: 16_384 };
/** What a subscription takes in memory besides its name. */
const SUBSCRIPTION_BYTES = 320;
const PREFIXES: Readonly<Record<Kind, string>> = { channel: "", pattern: "p", shard: "s" };

export interface PushOutput {
  send(reply: Reply): void;
  /** Sends a message between two replies.
   *  @param isOwn true if the running command has published it. The message then follows that command's reply */
  push(message: Push, isOwn: boolean): void;
  /** Throws if the node has no room to keep this much more. */
  mustKeep(bytes: number): void;
  /** Closes the connection with this error. */
  refuse(error: unknown): void;
}

export class Subscriber implements Listener {
  /** The memory of the subscriptions. */
  bytes = 0;
  readonly #broker: Broker;
  readonly #access: Access;
  readonly #client: Client;
  readonly #output: PushOutput;
  readonly #names: Record<Kind, Set<string>> = { channel: new Set(), shard: new Set(), pattern: new Set() };
  #patternCost = 0;
  /** The rights against which all subscriptions were last checked. */
  #checked: Principal | null = null;
  #stopWatching: (() => void) | null = null;

  constructor(broker: Broker, access: Access, client: Client, output: PushOutput) {
    this.#broker = broker;
    this.#access = access;
    this.#client = client;
    this.#output = output;
  }

  get count(): number {
    return this.#names.channel.size + this.#names.pattern.size + this.#names.shard.size;
  }

  /** Subscribes to all names, or throws and changes nothing. The caller has checked the rights. */
  subscribe(kind: Kind, names: readonly string[]): void {
    const added = new Set(names.filter((name) => !this.#names[kind].has(name)));
    if (this.count + added.size > SUBSCRIPTIONS_MAX)
      fail(`a connection has at most ${SUBSCRIPTIONS_MAX} subscriptions`);
    if (kind === "pattern") this.#mustAfford(added);
    this.#output.mustKeep(added.values().reduce((sum, { length }) => sum + SUBSCRIPTION_BYTES + length, 0));
    this.#checked = this.count === 0 || this.#checked === this.#client.caller ? this.#client.caller : null;
    for (const name of names) {
      if (added.delete(name)) this.#change(kind, name, 1);
      this.#confirm("subscribe", kind, name);
    }
  }

  /** Without names, ends all subscriptions of this kind. */
  unsubscribe(kind: Kind, names: readonly string[]): void {
    const ended = names.length > 0 ? names : [...this.#names[kind]];
    if (ended.length === 0) this.#confirm("unsubscribe", kind, null);
    for (const name of ended) {
      if (this.#names[kind].has(name)) this.#change(kind, name, -1);
      this.#confirm("unsubscribe", kind, name);
    }
  }

  /** Ends all subscriptions without a reply. */
  clear(): void {
    for (const kind of ["channel", "shard", "pattern"] as const)
      for (const name of this.#names[kind]) this.#change(kind, name, -1);
  }

  hear(key: string, push: Push, publisher: number | null): boolean {
    if (!this.#reader()?.mayRecord("read", this.#broker.bucket, key)) return false;
    this.#output.push(push, publisher === this.#client.number);
    return true;
  }

  #mustAfford(patterns: Iterable<string>): void {
    const { subscriptions } = this.#broker;
    const total = { connection: this.#patternCost, node: subscriptions.patternCost };
    for (const pattern of patterns) {
      const cost = costOf(pattern);
      total.connection += cost;
      if (!subscriptions.has("pattern", pattern)) total.node += cost;
      for (const owner of ["connection", "node"] as const)
        if (total[owner] > PATTERN_COST_MAX[owner])
          fail(
            `the patterns of a ${owner} cost at most ${PATTERN_COST_MAX[owner]}: 1 for each, and 1 for each byte from its first wildcard on`,
          );
    }
  }

  #change(kind: Kind, name: string, sign: 1 | -1): void {
    this.#names[kind][sign > 0 ? "add" : "delete"](name);
    this.#broker.subscriptions[sign > 0 ? "add" : "remove"](kind, name, this);
    this.bytes += sign * (SUBSCRIPTION_BYTES + name.length);
    if (kind === "pattern") this.#patternCost += sign * costOf(name);
    if (this.count > 0) this.#stopWatching ??= this.#access.watch(this.#recheck, () => [this.#client.caller]);
    else {
      this.#stopWatching?.();
      this.#stopWatching = null;
    }
  }

  #confirm(verb: string, kind: Kind, name: string | null): void {
    const shards = this.#names.shard.size;
    this.#output.send({ push: [PREFIXES[kind] + verb, name, kind === "shard" ? shards : this.count - shards] });
  }

  readonly #recheck = (): RecheckResult => {
    const [before, reader] = [this.#checked, this.#reader()];
    return { compared: reader === before ? 0 : this.count, hasEnded: reader === null };
  };

  /** The current rights. Null after closing the connection, because they no longer allow one of its subscriptions. A client that
   *  just got no more messages would never notice. */
  #reader(): Principal | null {
    try {
      const [caller, { bucket }] = [this.#client.renew(), this.#broker];
      if (caller === this.#checked) return caller;
      if (this.#names.pattern.size > 0) caller.mustAnyRecord("read", bucket);
      for (const names of caller.may("read", bucket) ? [] : [this.#names.channel, this.#names.shard])
        for (const name of names) caller.mustRecord("read", bucket, textOf(name) ?? "");
      this.#checked = caller;
      return caller;
    } catch (error) {
      this.#output.refuse(error);
      return null;
    }
  }
}
