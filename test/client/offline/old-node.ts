import { batchMark } from "../../db/batch-marks.ts";
import type { Kit } from "./kit.ts";

// As much of the nodes of earlier releases as their libraries need to write a local store.

interface OldBatch {
  readonly mark?: { readonly device: string; readonly value: string };
  readonly items: readonly { readonly offline?: unknown }[];
}

export interface OldNode {
  /** False stands for a mark that has expired, or that an unreachable node has. */
  writesMarks: boolean;
  /** From now on, the node is of this release. */
  upgrade(): void;
}

/** Makes the kit's node act like one of this release below feature level 5: its streams have no names, and it accepts
 *  batches without names. */
export function actAsOldNode({ node }: Kit, release: string): OldNode {
  const { call } = node;
  const omitted = ["names", "incarnations", ...(release === "09f2954" ? ["revision", "by", "at", "shown"] : [])];
  const old = { writesMarks: true, upgrade: () => void Object.assign(node, { call }) };
  node.call = async (method, path, init) => {
    if (path.includes("device=")) return without(omitted, await call(method, path, init));
    const batch = path.startsWith("/v1/batch") ? (JSON.parse(String(init?.body)) as OldBatch) : undefined;
    if (!batch?.mark) return call(method, path, init);
    const { mark, ...rest } = batch;
    const body = JSON.stringify({ ...rest, items: rest.items.map(({ offline, ...item }) => item) });
    const response = await call(method, path, { ...init, body });
    if (response.ok && old.writesMarks)
      await node.replica.write(batchMark(node.around.config, "shop", mark.device, mark.value));
    return response;
  };
  return old;
}

function without(members: readonly string[], { body, status, headers: all }: Response): Response {
  const headers = [...all].filter(([name]) => !/^starling-(?:ids|rights)$/.test(name));
  const rewritten = (line: string): string =>
    line && JSON.stringify(JSON.parse(line), (name, value) => (members.includes(name) ? undefined : value));
  // The node sends whole lines.
  const lines = new TransformStream<Uint8Array, Uint8Array>({
    transform: (chunk, out) => out.enqueue(Buffer.from(`${Buffer.from(chunk)}`.split("\n").map(rewritten).join("\n"))),
  });
  return new Response(body?.pipeThrough(lines), { status, headers });
}
