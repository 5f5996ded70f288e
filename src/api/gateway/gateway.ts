import { type Database, type DatabaseDeps, isTransient } from "../../db/api.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { ChannelLinks } from "../../runtime/transport/rpc.ts";
import type { Access } from "../../security/auth/access.ts";
import type { Closer } from "../../storage/close-all.ts";
import type { Credentials } from "../listener/credentials.ts";
import type { PortParts } from "../listener/gateway-port.ts";
import type { Peers, RpcHandler } from "./rpc.ts";

// What a gateway, a protocol with its own port such as S3 or Consul, gets from its node and must implement.

/** A member as gossip reports it. This is unconfirmed information (I11). */
export interface Member {
  readonly id: string;
  readonly region: string;
  readonly state: "alive" | "suspect" | "dead" | "left";
  /** `host:port`. */
  readonly gossipAddress: string;
  readonly meta: ReadonlyMap<string, string>;
}

/** What a gateway gets from its node. All records come through `db`. */
export interface GatewayParts extends PortParts {
  readonly db: Database;
  readonly access: Access;
  readonly credentials: Credentials;
  /** Who this node is, and what it knows of the other owners. */
  readonly replica: Pick<DatabaseDeps["replica"], "node" | "region" | "owners" | "heard" | "readiness">;
  readonly others: Peers;
  /** Channels to other members: directly, or through a third member. A follower has none. */
  readonly placement?: {
    readonly links: ChannelLinks;
    readonly detours: Pick<ChannelLinks, "open">;
    peers(): readonly { readonly node: string; readonly isUp: boolean; readonly isAlive: boolean }[];
  };
  readonly version: string;
  members(): readonly Member[];
  /** The round trip between two members, estimated from their network coordinates. */
  estimateRttMs(from: string, to: string): number | null;
}

export interface Gateway {
  /** Opens the ports that the settings name, and adds what closes them. Returns what other members should know, for gossip. */
  open(closers: Closer[]): Promise<Readonly<Record<string, string>>>;
  readonly answerOthers?: RpcHandler;
}

/** Returns an error handler for work that is retried later. It logs a transient error, and rethrows any other. */
export function logTransient({ log }: Pick<Env, "log">, event: string): (error: unknown) => void {
  return (error) => {
    if (!isTransient(error)) throw error;
    log.warn(event, { reason: error.message });
  };
}

/** Runs work that no client waits for, and that is done again later if it fails now. */
export function inBackground(env: Pick<Env, "log">, event: string, work: Promise<unknown>): void {
  void work.catch(logTransient(env, event));
}
