import { z } from "zod";
import { InputError } from "../../kernel/assert.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import { callRpc, defineRpc, type Outgoing, type Rpc } from "../../runtime/transport/rpc.ts";
import type { Replica } from "../replica.ts";
import { bucketKeyBody, KEY_STATE, type KeyResponse } from "../sync/messages.ts";
import { type AgreedKey, type KeyWrapping, subjectOf, type Wrapped } from "./key-wrapping.ts";

// RPC between nodes about bucket keys, so that one node can tell how far all of them have encrypted a bucket.

/** How far a node has encrypted a bucket. */
export interface KeyState {
  /** `encrypting`: the bucket's older data is being encrypted. */
  readonly state: "plain" | "encrypting" | "encrypted" | "destroyed";
  /** Set if the node forgot the key, but the wrapping key still exists and can unwrap older copies of the wrapped key.
   *  Says what the operator must do. */
  readonly keyIsLeft: string | null;
  /** True if the node's log or journal had values from before the bucket was encrypted. */
  readonly plainIsLeft: boolean;
  /** Only for the default key: the wrapped form with which all replicas of the node would start. Absent while they
   *  differ. */
  readonly saved?: string;
}

export interface KeyStateOf extends Omit<KeyState, "state"> {
  readonly node: string;
  /** `unknown`: the node can't be reached. */
  readonly state: KeyState["state"] | "unknown";
}

/** The nodes that a request is about. Null means all nodes. */
export type Among = readonly string[] | null;

const RPC_TIMEOUT_MS = 5_000;

const agreedKey = bucketKeyBody.extend({ fingerprint: z.string().max(64), wrapped: z.string().max(256).nullable() });
const wrapBody = bucketKeyBody.extend({ agreed: agreedKey.nullable() });
/** Null if the node has no wrapping key for the bucket. */
const wrapReply = z.object({ key: agreedKey, wrapping: z.string().max(64) }).nullable();
const WRAP = defineRpc("wrap-key", wrapBody, wrapReply);
const OPEN = defineRpc("open-key", agreedKey, z.boolean());

type Host = Pick<Replica, "peerListener" | "owners" | "readiness" | "followerRpc">;

/** Sends and handles requests about a bucket's key. Only wrapped keys and fingerprints are sent. */
export class KeyRpc {
  readonly #host: Host;
  readonly #wrapping: KeyWrapping;
  readonly #unlistedKey: (bucket: string) => AgreedKey | undefined;
  readonly #stateOf: (bucket: string) => Promise<KeyState>;

  constructor(
    host: Host,
    wrapping: KeyWrapping,
    stateOf: (bucket: string) => Promise<KeyState>,
    unlistedKey: (bucket: string) => AgreedKey | undefined,
  ) {
    this.#unlistedKey = unlistedKey;
    this.#host = host;
    this.#wrapping = wrapping;
    this.#stateOf = stateOf;
    const { rpc, reverseRpc } = host.peerListener;
    rpc.handle(WRAP, ({ bucket, agreed }) => wrapping.wrap(bucket, agreed ?? undefined).catch(asNull));
    for (const handlers of [rpc, reverseRpc]) {
      handlers.handle(KEY_STATE, ({ bucket }) => this.#report(bucket));
      handlers.handle(OPEN, (key) => this.#canUnwrap(key));
    }
  }

  get #self(): string {
    return this.#host.peerListener.ownHello.node;
  }

  /** Wraps the bucket's key, or a new one, at one of these nodes. Rejects with InputError `no-bucket-key` unless each
   *  of them has that wrapping key. */
  async wrap(bucket: string, agreed: AgreedKey | undefined, among: Among): Promise<AgreedKey> {
    const [first = this.#self] = among === null || among.includes(this.#self) ? [] : among;
    const made: Wrapped | null =
      first === this.#self
        ? await this.#wrapping.wrap(bucket, agreed)
        : await this.#call(first, WRAP, { bucket, agreed: agreed ?? null });
    if (made === null) throw missingKeyError([first], bucket, among);
    const responses = await this.#callOthers(bucket, among);
    // A new key would make the values unreadable that a replica has encrypted with a key which the state has lost.
    const unlisted = this.#unlistedKey(bucket) ?? [...responses.values()].find((one) => one?.unlisted)?.unlisted;
    if (!agreed && unlisted) return this.wrap(bucket, { ...unlisted, bucket }, among);
    const without = [...responses]
      .filter(([node, response]) => (response ? !response.wrapping.includes(made.wrapping) : this.#isWaitedFor(node)))
      .map(([node]) => node);
    if (without.length > 0) throw missingKeyError(without, bucket, among);
    return made.key;
  }

  /** Rejects with InputError `no-bucket-key` unless each of these nodes can unwrap the key. */
  async mustOpen(key: AgreedKey, nodes: readonly string[]): Promise<void> {
    const { bucket, fingerprint, wrapped } = key;
    const call = (node: string): Promise<boolean | null> =>
      node === this.#self ? this.#canUnwrap(key) : this.#call(node, OPEN, { bucket, fingerprint, wrapped });
    const responses = await Promise.all(nodes.map(call));
    const without = nodes.filter(
      (node, i) => responses[i] === false || (responses[i] === null && this.#isWaitedFor(node)),
    );
    if (without.length > 0) throw missingKeyError(without, bucket, nodes);
  }

  /** The bucket's encryption state at each of these nodes, this node first. */
  async states(bucket: string, among: Among): Promise<KeyStateOf[]> {
    const own = among?.includes(this.#self) === false ? [] : [{ node: this.#self, ...(await this.#stateOf(bucket)) }];
    const others = [...(await this.#callOthers(bucket, among))].map(([node, response]): KeyStateOf => {
      if (!response) return { node, state: "unknown", keyIsLeft: null, plainIsLeft: false };
      const { wrapping: _, unlisted: __, ...state } = response;
      return { node, ...state };
    });
    return [...own, ...others];
  }

  /** An unreachable follower blocks nothing. */
  #isWaitedFor(node: string): boolean {
    return !this.#host.owners.followers.has(node);
  }

  async #canUnwrap(key: AgreedKey): Promise<boolean> {
    return (await this.#wrapping.unwrap(key).catch(asNull)) !== null;
  }

  async #report(bucket: string): Promise<KeyResponse> {
    const wrapping = await this.#wrapping.fingerprints(bucket);
    const unlisted = this.#unlistedKey(bucket);
    return { ...(await this.#stateOf(bucket)), wrapping, ...(unlisted && { unlisted }) };
  }

  async #callOthers(bucket: string, among: Among): Promise<Map<string, KeyResponse | null>> {
    const { others, followers } = this.#host.owners;
    const nodes = (among ?? [...others.map(({ id }) => id), ...followers.keys()]).filter((node) => node !== this.#self);
    const call = async (node: string) => [node, await this.#call(node, KEY_STATE, { bucket })] as const;
    return new Map(await Promise.all(nodes.map(call)));
  }

  /** Null if the node doesn't respond. */
  async #call<Request, Response>(
    node: string,
    rpc: Rpc<Request, Response>,
    request: Outgoing<Request>,
  ): Promise<Response | null> {
    const peer = this.#host.readiness.peers().find((candidate) => candidate.node === node);
    try {
      if (this.#isWaitedFor(node)) return peer ? await callRpc(peer, rpc, request, RPC_TIMEOUT_MS) : null;
      return await this.#host.followerRpc.call(node, rpc, request);
    } catch (error) {
      return asNull(error);
    }
  }
}

function asNull(error: unknown): null {
  if (!(error instanceof LinkError || error instanceof InputError)) throw error;
  return null;
}

function missingKeyError(nodes: readonly string[], bucket: string, among: Among): InputError {
  const all = among === null ? "all nodes" : "all nodes that may hold the bucket";
  return new InputError(
    "no-bucket-key",
    `${nodes.join(", ")} can't be reached, or doesn't have the same key for ${subjectOf(bucket)}: ${all} need it first`,
  );
}
