import { isSlug, StarlingError } from "../errors.ts";
import { type Claims, claimsOf, haveSameRights } from "../token.ts";
import type { NamedBucket } from "../types.ts";
import type { Device } from "./device.ts";
import type { OfflineOptions } from "./types.ts";

type Source = ReturnType<NamedBucket<unknown>["source"]>;

/** Sends one request to a node. Rejects with a StarlingError if the node refuses. */
export type Requester = (
  path: string,
  init?: { readonly method?: string; readonly body?: string | ArrayBuffer; readonly headers?: object },
) => Promise<Response>;

// An application may have to ask its issuer for a token.
const TOKEN_MS = 60_000;

/** The reason for closing a connection that must be reopened at once, as when a new token has other rights than its stream. */
export const RECONNECT: symbol = Symbol();

/** The requests of one local store. A request is sent only if its token belongs to the local store's user. */
export class Link {
  declare readonly nodes: readonly string[];
  declare readonly bucket: string;
  readonly #device: Device;
  readonly #options: Source["options"];
  readonly #owner: OfflineOptions;
  /** The newest connection, and the token of its stream. */
  #stream?: readonly [end: AbortController, token: string | undefined];
  #wasRenewed = false;

  constructor(device: Device, { bucket, options }: Source, owner: OfflineOptions) {
    this.nodes = options.nodes;
    this.bucket = bucket;
    this.#device = device;
    this.#options = options;
    this.#owner = owner;
  }

  /** Closes the connection, and rejects, if the promise takes too long. */
  within<T>(end: AbortController, promise: Promise<T>, ms = this.#options.timeoutMs ?? 5_000): Promise<T> {
    return new Promise((resolve, reject) => {
      void promise.then(resolve, reject).finally(this.#device.after(ms, () => reject(end.abort())));
    });
  }

  /** Asks the application for a token, and checks its owner. Throws RECONNECT if the connection's stream has other rights,
   *  because that stream might send the mark of a batch without its records. */
  async to(node: string, end: AbortController, wasRefused = false): Promise<Requester> {
    const token = await this.#token(node, end, wasRefused);
    const request = this.#requester(node, end, token);
    const [open, ofStream] = this.#stream ?? [];
    if (open === end) {
      const isSame = haveSameRights(token, ofStream);
      // Never reconnect twice in a row. Otherwise a function whose tokens all differ would block the queue forever.
      this.#wasRenewed = !isSame && !this.#wasRenewed;
      if (this.#wasRenewed) throw RECONNECT;
      return isSame ? request : this.#requester(node, end, ofStream);
    }
    if (this.#options.token) {
      const { person, issuer } = this.#owner;
      // Only a node knows the owner of an API token.
      const labelOf = async (): Promise<Claims> => ({
        sub: ((await (await request("/v1/login")).json()) as { name: string }).name,
      });
      const { sub, iss } = token ? (claimsOf(token) ?? (await this.within(end, labelOf()))) : ({} as Claims);
      if (sub !== person || (issuer && iss !== issuer))
        throw new StarlingError("other-person", `no token of ${person}${issuer ? ` with the iss ${issuer}` : ""}`, 401);
    }
    this.#stream = [end, token];
    return request;
  }

  async #token(node: string, end: AbortController, wasRefused: boolean): Promise<string | undefined> {
    const { token } = this.#options;
    try {
      return typeof token === "function" ? await this.within(end, Promise.resolve(token(wasRefused)), TOKEN_MS) : token;
    } catch (cause) {
      // The token function also throws when there is no network. The user needs to sign in only if a node responds.
      await this.within(end, this.#requester(node, end)("/v1/login")).catch((error: unknown) => {
        if (!(error as StarlingError | undefined)?.status) throw error;
      });
      throw new StarlingError("no-token", `the token function failed: ${cause}`, 401);
    }
  }

  #requester(node: string, end: AbortController, token?: string): Requester {
    const { fetch: send = fetch, headers: more } = this.#options;
    return async (path, own = { headers: { accept: "application/x-ndjson" } }) => {
      const headers = { ...more, ...(token && { authorization: `Bearer ${token}` }), ...own.headers };
      const init = { ...own, headers, signal: end.signal };
      const response = await send(node.replace(/\/$/, "") + path, init);
      const { ok, status } = response;
      if (ok && response.headers.has("starling-node")) return response;
      const problem = (await response.json().catch(() => ({}))) as Record<string, unknown>;
      // Users read this reason, and know nothing of batches.
      const reason = (problem.itemDetail ?? problem.detail) as string;
      if (isSlug(problem.type)) throw new StarlingError(problem.type, reason, status, problem);
      const detail = `a proxy at ${node} answered ${status}`;
      // Any other error from a proxy, or the page of a captive portal, says nothing about an edit.
      throw new StarlingError("proxy", detail, status === 413 ? status : 0);
    };
  }
}
