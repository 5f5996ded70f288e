import * as Automerge from "@automerge/automerge";
import { expect } from "vitest";
import { grantOf } from "../../../src/client/app/grants.ts";
import { utf8 } from "../../../src/kernel/bytes.ts";
import type { Grant } from "../../../src/security/auth/key-rules.ts";
import { exchange, type Json, makeNode, type Node } from "../../api/http/harness.ts";
import { makeTestEnv } from "../../api/http/test-env.ts";
import { bearer, withPersons } from "../../security/oidc/persons.ts";

// A shop whose node asks for tokens, with a second node that writes concurrently.

export const DISK = "disk.0123456789abcdef0123456789abcdef";
const { sha256 } = makeTestEnv().env;

export function grantsOf(rights: string): Grant[] {
  return rights.split(/ (?![^{]*\})/).map((right) => grantOf(right) as Grant);
}

export interface Ask {
  readonly method: string;
  readonly path: string;
  /** A text is sent as it is, anything else as JSON. */
  readonly body?: unknown;
  readonly headers?: Readonly<Record<string, string>>;
}

export class Shop {
  readonly node: Node;
  readonly other: Node;

  /** @param shards with more than 0, the buckets live in a home and the node holds none of them */
  constructor(shards: number) {
    const deps = { diskTokenHash: () => sha256(utf8(DISK)) };
    this.node = makeNode(0, { shards, config: { clients: "tokens" }, deps });
    this.other = makeNode(1, { shards });
  }

  ask(token: string, { method, path, body, headers }: Ask): Promise<Response> {
    const isBytes = typeof body === "string" || body instanceof Uint8Array;
    const sent = body === undefined ? {} : { body: isBytes ? Buffer.from(body) : JSON.stringify(body) };
    const type = body === undefined ? {} : { "content-type": "application/json" };
    return this.node.call(method, path, { ...sent, headers: { ...type, ...headers, ...bearer(token) } });
  }

  /** The answer's JSON, after checking that the call succeeded. */
  async json(token: string, method: string, path: string, body?: unknown, headers = {}): Promise<Json> {
    const response = await this.ask(token, { method, path, body, headers });
    const text = await response.text();
    expect(response.ok, text).toBe(true);
    return text === "" ? null : JSON.parse(text);
  }

  admin(method: string, path: string, body?: unknown, headers = {}): Promise<Json> {
    return this.json(DISK, method, path, body, headers);
  }

  setRole(role: string, rights: string): Promise<Json> {
    return this.admin("PUT", `/v1/roles/${role}`, { grants: grantsOf(rights) });
  }

  /** A token whose label is ada. */
  async token(role: string, rights: string): Promise<string> {
    await this.setRole(role, rights);
    return (await this.admin("POST", "/v1/tokens", { roles: [role], label: "ada" })).secret;
  }

  /** The JWT of ada, who has the role customer. */
  async person(rights: string, claims: Json = {}): Promise<string> {
    return (await withPersons(this.node, grantsOf(rights))).token("ada", claims);
  }

  /** Writes two concurrent values, and returns the id of their conflict. */
  async clash(record: string, value = "v"): Promise<string> {
    await this.admin("PUT", `/v1/kv/${record}`, JSON.stringify(`${value} in eu`));
    const headers = { "content-type": "application/json" };
    await this.other.call("PUT", `/v1/kv/${record}`, { headers, body: JSON.stringify(`${value} in us`) });
    exchange(this.node, this.other);
    return (await this.admin("GET", `/v1/explain/${record}`)).conflict;
  }

  /** Gives somebody a record of each kind. Each shows `secret-` and the owner's name. */
  async fill(who: string): Promise<Ids> {
    const [cart, secret] = [`shop/cart/${who}`, `secret-${who}`];
    for (const record of [`${cart}/value`, `shop/profile/${who}`])
      await this.admin("PUT", `/v1/kv/${record}`, { secret });
    await this.admin("PUT", `/v1/kv/${cart}/wrong`, { secret });
    await this.admin("PUT", `/v1/schemas/shop?prefix=cart/${who}/wrong`, { type: "number" });
    await this.admin("POST", `/v1/ops/${cart}/seats`, { ops: [{ op: "bound", value: 100, min: 0 }] });
    await this.admin("PUT", `/v1/documents/${cart}/note`, secret, { "content-type": "text/plain" });
    const drawing = Automerge.save(
      Automerge.change(Automerge.init<Json>("aa"), { time: 0 }, (doc) => Object.assign(doc, { secret })),
    );
    const type = { "content-type": "application/vnd.automerge" };
    await this.admin("POST", `/v1/documents/shop/automerge%2F${who}`, drawing, type);
    const [open, settled] = [await this.clash(`${cart}/clash`, secret), await this.clash(`${cart}/past`, secret)];
    await this.admin("POST", `/v1/conflicts/${settled}/resolve`, { take: "shown" });
    const deletion = (await this.admin("DELETE", `/v1/kv/shop?prefix=cart/${who}/${secret}`)).id;
    return { open, settled, deletion };
  }
}

export interface Ids {
  readonly open: string;
  readonly settled: string;
  readonly deletion: string;
}

/** Reads a stream until its text matches. The stream stays open. */
export async function readUntil(
  reader: ReadableStreamDefaultReader<Uint8Array> | undefined,
  end: RegExp,
): Promise<string> {
  let text = "";
  while (reader && !end.test(text)) {
    const { done, value } = await reader.read();
    if (done) break;
    text += Buffer.from(value).toString();
  }
  return text;
}
