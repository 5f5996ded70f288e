import { connect, type Options, type Starling } from "../../src/client/index.ts";
import { type RealNode, realNode } from "../api/http/real-node.ts";

// The client before a node's API, in one process.

export interface Served {
  readonly node: RealNode;
  readonly starling: Starling;
  /** What was asked, as `POST /v1/batch`. */
  readonly asked: string[];
}

/** @param lose whether this answer gets lost, though the node wrote what was asked */
export async function served(
  options: Partial<Options> = {},
  lose: (n: number) => boolean = () => false,
  limits: Parameters<typeof realNode>[0] = {},
) {
  const node = await realNode(limits);
  const asked: string[] = [];
  const send: NonNullable<Options["fetch"]> = async (url, init) => {
    const path = String(url).replace(/^http:\/\/\w+/, "");
    asked.push(`${init?.method} ${path}`);
    const { length } = asked;
    const answer = await node.call(init?.method ?? "GET", path, init);
    if (lose(length)) throw new TypeError("fetch failed", { cause: { code: "ECONNRESET" } });
    return answer;
  };
  const starling = connect({ nodes: ["http://eu", "http://us"], fetch: send, ...options });
  return { node, starling, asked } satisfies Served;
}

/** Removes the node's other owner, which is nowhere. New stock can't be sold until a majority has it. */
export function asOnlyOwner({ replica: { owners } }: RealNode): void {
  owners.set(owners.all.filter(({ id }) => id === owners.self));
}
