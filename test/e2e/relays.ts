import { randomUUID } from "node:crypto";
import { expect } from "vitest";
import { ANSWER_MS, json, type RealNode, until } from "./cluster.ts";

// What an operator and a client can see of relays and watermarks on real nodes.

type Asked = Pick<RealNode, "name" | "url">;

/** A node's region is what stands before the digits of its name. */
export function regionOf(name: string): string {
  return name.replace(/\d+$/, "");
}

/** By writer: the node from which the asked node takes that writer's entries. */
export async function sourcesAt({ url }: Asked): Promise<Map<string, string>> {
  const response = await fetch(`${url}/cluster/sync/status`);
  const { peers } = (await response.json()) as { peers: readonly { node: string; lag: { via?: string } }[] };
  return new Map(peers.map(({ node, lag }) => [node, lag.via ?? node]));
}

/** Waits until each region takes each writer of the other regions through exactly one of its nodes. */
export async function untilRelayed(nodes: readonly Asked[]): Promise<void> {
  for (const region of new Set(nodes.map(({ name }) => regionOf(name)))) {
    const near = nodes.filter(({ name }) => regionOf(name) === region);
    const far = nodes.filter((node) => !near.includes(node));
    const isRelayed = async (): Promise<boolean> => {
      const sources = await Promise.all(near.map(sourcesAt));
      return far.every(({ name: writer }) =>
        near.some((relay) =>
          near.every((node, i) => sources[i]?.get(writer) === (node === relay ? writer : relay.name)),
        ),
      );
    };
    await until(`${region} has one relay for each writer`, isRelayed, ANSWER_MS);
  }
}

/** Each region reads with a bound of 0 s what another region has just confirmed. The first answer that meets the bound must have it. */
export async function expectBoundedReads(nodes: readonly Asked[]): Promise<void> {
  const readers = new Map(nodes.map((node) => [regionOf(node.name), node]));
  // One after the other, because each such read asks all owners.
  for (const [i, reader] of [...readers.values()].entries()) {
    const far = nodes.filter(({ name }) => regionOf(name) !== regionOf(reader.name));
    const writer = far[i % far.length] as Asked;
    const path = `/v1/kv/bounded/${randomUUID()}`;
    const written = await fetch(`${writer.url}${path}`, json("PUT", writer.name));
    expect(written.ok, await written.text()).toBe(true);
    const isProven = async (): Promise<boolean> => {
      const response = await fetch(`${reader.url}${path}?maxStaleness=0s&timeoutMs=5000`);
      const text = await response.text();
      if (text.includes("staleness-not-met")) return false;
      expect(text, `at ${reader.name}`).toBe(JSON.stringify(writer.name));
      return true;
    };
    await until(`${reader.name} proves a bound`, isProven, ANSWER_MS);
  }
}

/** Waits until the node refuses a bounded read for the sake of exactly these members. */
export async function untilLate({ name, url }: Asked, members: readonly Asked[]): Promise<void> {
  const areNamed = async (): Promise<boolean> => {
    const response = await fetch(`${url}/v1/kv/bounded/any?maxStaleness=2s`);
    const { late = [] } = (await response.json()) as { late?: readonly { node: string }[] };
    return late.length === members.length && members.every((member) => late.some(({ node }) => node === member.name));
  };
  await until(`${name} names the late members`, areNamed, ANSWER_MS);
}
