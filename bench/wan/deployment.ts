import type { Member } from "../member.ts";
import type { Client } from "../system.ts";
import { nearestFirst, type Region } from "./geography.ts";
import type { DelayingProxy } from "./proxy.ts";

// What the benchmark needs to know of a database that has one server in each region.

/** A `get` of a missing key resolves, with a response that lacks the value. */
export type KeyClient = Pick<Client, "put" | "get" | "close">;

/** One way to use a database. It is a row of the results. */
export interface Mode {
  readonly name: string;
  /** Whether a write waits until two of the three regions have it. */
  readonly isMajority: boolean;
  connect(url: string): Promise<KeyClient>;
}

export interface Deployment {
  /** Each is named after its region. */
  readonly servers: readonly Member[];
  /** The regions whose servers accept writes. */
  readonly writable: readonly Region[];
  readonly modes: readonly Mode[];
  /** The client's reads show what this server has, and ask no other server. */
  observe(url: string): Promise<KeyClient>;
  /** Resolves when the servers have their roles, after the start or after a fault. */
  settle(): Promise<void>;
}

/** Runs the database behind the proxy for the duration of `use`. */
export type Deploy = <T>(proxy: DelayingProxy, use: (deployment: Deployment) => Promise<T>) => Promise<T>;

export function serverIn({ servers }: Pick<Deployment, "servers">, region: Region): Member {
  return servers.find(({ name }) => name === region) as Member;
}

export const portOf = ({ url }: Member): number => Number(new URL(url).port);

/** The servers' URLs for a client in this region, the nearest first. It reaches other regions through the proxy. */
export async function urlsFrom(
  from: Region,
  proxy: DelayingProxy,
  deployment: Deployment,
): Promise<Map<Region, string>> {
  const urlOf = async (to: Region): Promise<[Region, string]> => {
    const server = serverIn(deployment, to);
    const url = new URL(server.url);
    if (from !== to) url.port = String(await proxy.route(from, to, portOf(server)));
    return [to, url.href];
  };
  return new Map(await Promise.all(nearestFirst(from).map(urlOf)));
}
