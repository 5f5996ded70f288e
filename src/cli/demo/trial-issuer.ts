import { createHash, createPrivateKey, createPublicKey, type KeyObject, sign } from "node:crypto";
import { createServer, type IncomingMessage } from "node:http";
import { isLoopbackHost } from "../../kernel/host-port.ts";

/** The audience of the tokens. */
export const TRIAL_AUDIENCE = "starling";
export const TRIAL_WARNING = "This issuer is for trials: it signs in anybody, under any name, without a password.";
const TOKEN_LIFETIME_S = 3_600;
const HOST = "127.0.0.1";
/** What PKCS #8 puts before the 32 bytes of a private key of Ed25519. */
const ED25519_HEAD = Buffer.from("302e020100300506032b657004220420", "hex");

interface TrialKey {
  readonly secret: KeyObject;
  readonly published: { readonly kid: string };
}

export interface TrialResponse {
  readonly status: number;
  readonly body: string;
}

/** An OpenID Connect issuer for trials and tests. The same seed gives the same keys, and the same claims give the same token. */
export class TrialIssuer {
  readonly url: string;
  readonly #seed: string;
  readonly #nowMs: () => number;
  /** The key that signs. */
  #newest: TrialKey;
  #earlier: TrialKey[] = [];
  #keyCount = 0;

  constructor(url: string, seed: string, nowMs: () => number) {
    this.url = url;
    this.#seed = seed;
    this.#nowMs = nowMs;
    this.#newest = this.#makeKey();
  }

  /** A JWT for this user, valid for an hour. `claims` and `header` add members or replace them; `undefined` removes one. */
  token(sub: string, claims: object = {}, header: object = {}): string {
    const iat = Math.floor(this.#nowMs() / 1_000);
    const { secret, published } = this.#newest;
    const signed = [
      { alg: "EdDSA", typ: "JWT", kid: published.kid, ...header },
      { iss: this.url, sub, aud: TRIAL_AUDIENCE, iat, exp: iat + TOKEN_LIFETIME_S, ...claims },
    ]
      .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
      .join(".");
    return `${signed}.${sign(null, Buffer.from(signed), secret).toString("base64url")}`;
  }

  /** Signs with a new key from now on. Earlier keys stay published. */
  rotate(): void {
    this.#earlier.unshift(this.#newest);
    this.#newest = this.#makeKey();
  }

  /** Publishes only the newest key from now on. */
  withdraw(): void {
    this.#earlier = [];
  }

  /** @param target the path and query of a request */
  answer(method: string, target: string): TrialResponse {
    const [path, query] = target.split("?");
    const call = `${method} ${path}`;
    if (call === "GET /.well-known/openid-configuration")
      return json(200, {
        issuer: this.url,
        jwks_uri: `${this.url}/keys`,
        token_endpoint: `${this.url}/token`,
        id_token_signing_alg_values_supported: ["EdDSA"],
        warning: TRIAL_WARNING,
      });
    if (call === "GET /token" || call === "POST /token") return this.#signIn(new URLSearchParams(query));
    if (call === "POST /rotate") this.rotate();
    else if (call === "POST /withdraw") this.withdraw();
    else if (call !== "GET /keys")
      return json(404, { error: "not_found", warning: TRIAL_WARNING, signIn: `${this.url}/token?name=ada` });
    return json(200, { keys: [this.#newest, ...this.#earlier].map(({ published }) => published) });
  }

  /** Parameters other than `name` and `seconds` become claims; one that is repeated becomes a list. */
  #signIn(query: URLSearchParams): TrialResponse {
    const name = query.get("name");
    const seconds = Number(query.get("seconds") ?? TOKEN_LIFETIME_S);
    if (!name || !Number.isInteger(seconds))
      return json(400, { error: "invalid_request", error_description: "ask for /token?name=ada&seconds=3600" });
    const claims = [...query.keys()]
      .filter((claim) => claim !== "name" && claim !== "seconds")
      .map((claim) => [claim, query.getAll(claim).length > 1 ? query.getAll(claim) : query.get(claim)]);
    const exp = Math.floor(this.#nowMs() / 1_000) + seconds;
    const token = this.token(name, { ...Object.fromEntries(claims), exp });
    return json(200, { access_token: token, token_type: "Bearer", expires_in: seconds, warning: TRIAL_WARNING });
  }

  #makeKey(): TrialKey {
    this.#keyCount += 1;
    const bytes = createHash("sha256").update(`trial issuer ${this.#keyCount} ${this.#seed}`).digest();
    const secret = createPrivateKey({ key: Buffer.concat([ED25519_HEAD, bytes]), format: "der", type: "pkcs8" });
    const jwk = createPublicKey(secret).export({ format: "jwk" });
    return { secret, published: { ...jwk, kid: `${this.#keyCount}-${jwk.x?.slice(0, 8)}` } };
  }
}

function json(status: number, value: object): TrialResponse {
  return { status, body: JSON.stringify(value) };
}

export interface ServedIssuer {
  readonly issuer: TrialIssuer;
  close(): Promise<void>;
}

/** Serves a trial issuer on loopback, to programs and pages of this machine only. Rejects if the port is taken.
 *  @param port 0 picks any free port
 *  @param registered sign-ins wait for this, because an open node that knows no issuer gives a user all rights */
export async function serveTrialIssuer(port: number, seed: string, registered?: Promise<void>): Promise<ServedIssuer> {
  const server = createServer();
  await new Promise<void>((resolve, reject) => server.once("error", reject).listen(port, HOST, resolve));
  const issuer = new TrialIssuer(`http://${HOST}:${(server.address() as { port: number }).port}`, seed, Date.now);
  server.on("request", async (request, response) => {
    const { method = "GET", url = "/", headers } = request;
    if (url.startsWith("/token")) await registered;
    const isLocal = isOfThisMachine(request);
    const { status, body } = isLocal ? issuer.answer(method, url) : json(403, { error: "access_denied" });
    response.writeHead(status, {
      "content-type": "application/json",
      "cache-control": "no-store",
      ...(isLocal && headers.origin !== undefined && { "access-control-allow-origin": headers.origin }),
    });
    response.end(body);
  });
  const close = (): Promise<void> =>
    new Promise((resolve) => {
      server.close(() => resolve());
      server.closeAllConnections();
    });
  return { issuer, close };
}

/** Checks `Host` as well as `Origin`, because a foreign page may have pointed its own name to 127.0.0.1 (DNS rebinding). */
function isOfThisMachine({ headers: { host, origin } }: IncomingMessage): boolean {
  const urls = [`http://${host}`, ...(origin === undefined ? [] : [origin])];
  return urls.every((url) => URL.canParse(url) && isLoopbackHost(new URL(url).hostname.replace(/^\[|\]$/g, "")));
}
