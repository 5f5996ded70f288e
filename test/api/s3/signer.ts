import { createHash, createHmac } from "node:crypto";
import { present } from "../../../src/kernel/assert.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { sendJson } from "../../sim/homes.ts";
import type { Reply, Sent } from "../gateway/ports.ts";
import { Client } from "./client.ts";

export interface Keys {
  readonly token: string;
  readonly s3Secret: string;
}

export async function keysOf(c: SimCluster, role: string): Promise<Keys> {
  const answer = await sendJson(c, "eu", "POST", "/v1/tokens", { roles: [role], label: role });
  const keys = (await answer.json()) as Keys;
  await c.kernel.sleep(1_000);
  return keys;
}

/** Signs with version 4 by the simulated clock. Paths and parameters must need no escapes. */
export class Signer extends Client {
  readonly #keys: Keys;
  readonly #nowMs: () => number;

  constructor(cluster: SimCluster, node: string, keys: Keys) {
    super(cluster, node);
    this.#keys = keys;
    this.#nowMs = () => present(cluster.member(node).node, "the node runs").clock.wallMs();
  }

  override ask(request: string, body?: Sent["body"], more: Sent["headers"] = {}): Promise<Reply> {
    const [method, path, search] = request.split(/[ ?]/);
    const date = new Date(this.#nowMs()).toISOString().replace(/[-:]|\.\d+/g, "");
    const headers: Record<string, string> = {
      host: "s3.test",
      ...more,
      "x-amz-date": date,
      "x-amz-content-sha256": "UNSIGNED-PAYLOAD",
    };
    const names = Object.keys(headers).sort();
    const query = (search?.split("&") ?? []).map((pair) => (pair.includes("=") ? pair : `${pair}=`)).sort();
    const lines = [
      method,
      path,
      query.join("&"),
      ...names.map((name) => `${name}:${headers[name]}`),
      "",
      names.join(";"),
      "UNSIGNED-PAYLOAD",
    ];
    const scope = `${date.slice(0, 8)}/eu/s3/aws4_request`;
    const text = ["AWS4-HMAC-SHA256", date, scope, createHash("sha256").update(lines.join("\n")).digest("hex")].join(
      "\n",
    );
    const signature = [...scope.split("/"), text].reduce<Buffer>(
      (key, part) => createHmac("sha256", key).update(part).digest(),
      Buffer.from(`AWS4${this.#keys.s3Secret}`),
    );
    const authorization = `AWS4-HMAC-SHA256 Credential=${this.#keys.token}/${scope},SignedHeaders=${names.join(";")},Signature=${signature.toString("hex")}`;
    return super.ask(request, body, { ...headers, authorization });
  }
}
