import { RaftHost, type RaftHostOptions } from "../../../src/cluster/raft-driver/host.ts";
import { RaftLinks } from "../../../src/cluster/raft-driver/links.ts";
import { RAFT_SETTINGS, type RaftSettings } from "../../../src/cluster/raft-driver/settings.ts";
import type { Applied, StateMachine } from "../../../src/cluster/raft-driver/state-machine.ts";
import type { Message } from "../../../src/core/raft/messages.ts";
import { InputError } from "../../../src/kernel/assert.ts";
import { fromUtf8, utf8 } from "../../../src/kernel/bytes.ts";
import type { Address, Env, Listener } from "../../../src/runtime/env/env.ts";
import { makeHello } from "../../../src/runtime/transport/handshake.ts";
import { PeerListener } from "../../../src/runtime/transport/listener.ts";

/** What a group agrees on in these tests: a list of words. Its answer to a word is its place. */
export class Ledger implements StateMachine<number> {
  words: string[] = [];
  /** Of the last entry that it has. */
  index = 0;
  changes = 0;
  /** Called in the middle of `apply`. */
  onApply: (word: string) => void = () => {};

  apply({ index, data, change }: Applied): number {
    this.index = index;
    if (change) this.changes += 1;
    if (data.length === 0) return this.words.length;
    const word = fromUtf8(data);
    this.onApply(word);
    this.words.push(word);
    return this.words.length;
  }

  snapshot(): Uint8Array {
    return utf8(this.words.join("\n"));
  }

  check(): void {}

  restore(data: Uint8Array, index: number): void {
    this.words = data.length === 0 ? [] : fromUtf8(data).split("\n");
    this.index = index;
  }
}

/** Of a log that is made in a test. */
export const INSTANCE = "0123456789abcdef".repeat(2);

export interface MemberOptions {
  readonly node: string;
  readonly env: Env;
  readonly bind: Address;
  readonly dataDir: string;
  readonly settings?: Partial<RaftSettings>;
  readonly salt?: string;
  readonly addressOf: (node: string) => Address | null;
  readonly allow?: (node: string) => boolean;
  readonly mayTakePart?: RaftHostOptions<number>["mayTakePart"];
  /** Sees each message before it goes. */
  readonly onSend?: (message: Message) => void;
}

/** A member as node.ts will have it: door, links, host and a state machine. */
export interface Member {
  readonly host: RaftHost<number>;
  readonly links: RaftLinks;
  readonly peerListener: PeerListener;
  readonly ledger: Ledger;
  readonly listener: Listener;
  readonly failures: string[];
  stop(): Promise<void>;
}

export async function startMember(options: MemberOptions): Promise<Member> {
  const { node, env, bind, dataDir, addressOf, allow = () => true } = options;
  const layout = { partitionBits: 6, leafBits: 10 };
  const cluster = { id: "c-1", salt: utf8(options.salt ?? "a salt of sixteen bytes or more") };
  const hello = makeHello({ cluster, node: { id: node, region: "eu" }, layout }, env.sha256);
  const peerListener = new PeerListener({ env, mine: hello, heartbeatMs: 1_000, attribute: () => {} });
  const ledger = new Ledger();
  const failures: string[] = [];
  const links: RaftLinks = new RaftLinks({
    env,
    hello,
    heartbeatMs: 1_000,
    peerListener,
    addressOf,
    receive: (from, message) => {
      if (!member) throw new InputError("starting", "this node is starting");
      member.host.receive(from, message);
    },
    snapshotEnded: (to, arrived) => member?.host.snapshotEnded(to, arrived),
    broke: (peer) => member?.host.linkBroke(peer),
    epoch: () => 1,
    answer: (op) => Promise.reject(new InputError("unknown-op", `unknown request: ${op}`)),
  });
  let member: Member | undefined;
  const host = await RaftHost.open({
    env,
    identity: { cluster: cluster.id, node },
    store: await env.disk.openRaftStore(dataDir),
    machine: ledger,
    settings: { ...RAFT_SETTINGS, ...options.settings },
    send: (message) => {
      options.onSend?.(message);
      links.send(message);
    },
    allow,
    mayTakePart: options.mayTakePart ?? (() => true),
    onFailure: (reason) => failures.push(reason),
  });
  const listener = await env.network.listen(bind, (stream) => peerListener.accept(stream));
  const stop = async (): Promise<void> => {
    links.stop();
    peerListener.stop();
    await listener.close();
    await host.stop();
  };
  member = { host, links, peerListener, ledger, listener, failures, stop };
  return member;
}
