import { randomBytes } from "node:crypto";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import https, { type RequestOptions } from "node:https";
import { join } from "node:path";
import { Agent, setGlobalDispatcher } from "undici";
import { issue, makeAuthority, makeKeyPair } from "../../src/security/pki/authority.ts";

/** Runs every cluster of the tests with TLS, gossip keys and tokens, as if its file had asked for it. */
export const ALL_SECURED = process.env.STARLING_SECURE === "1";
delete process.env.STARLING_SECURE; // nodes would take it for a setting

/** Whose a write is in tests that say nothing of that. */
export const ANYBODY = ALL_SECURED ? "disk" : "anonymous";

export interface Place {
  readonly name: string;
  readonly host: string;
  readonly url: string;
  readonly dataDir: string;
}

/** By the origin of their clients' port. */
const places = new Map<string, { readonly dataDir: string; readonly ca: string }>();

/** What a command line is told that asks a secured node; nothing for others. Each start of a node has its own token. */
export function credentialsFor(url = ""): Record<string, string> {
  const place = places.get(url);
  return place ? { STARLING_CA: place.ca, STARLING_TOKEN: tokenIn(place.dataDir) } : {};
}

function tokenIn(dataDir: string): string {
  return readFileSync(join(dataDir, "admin-token"), "utf8").trim();
}

/** What a browser is told that looks at this cluster: it shows a token that counts at all of its nodes. */
export async function browsing(
  url: string,
): Promise<{ ignoreHTTPSErrors: true; extraHTTPHeaders: { authorization: string } } | null> {
  if (!ALL_SECURED) return null;
  const headers = { "content-type": "application/json" };
  const body = JSON.stringify({ roles: ["admin"], label: ANYBODY });
  const { secret } = (await (await fetch(`${url}/v1/tokens`, { method: "POST", headers, body })).json()) as {
    secret: string;
  };
  return { ignoreHTTPSErrors: true, extraHTTPHeaders: { authorization: `Bearer ${secret}` } };
}

/** Has `fetch` and WebSockets trust the authority of a node, and show it the token on that one's disk.
 *  @param ca where the authority's certificate is */
export function introduce(url: string, place: { readonly dataDir: string; readonly ca: string }): void {
  places.set(url, place);
  const authorities = [...new Set([...places.values()].map(({ ca }) => ca))].filter((file) => existsSync(file));
  trust(authorities.map((file) => readFileSync(file, "utf8")));
}

/** Longer than health warns before the end. */
const LIFE_MS = 90 * 86_400_000;

/** Makes an authority for these nodes. @returns settings by a node's name, as its environment takes them */
export async function secure(dir: string, nodes: readonly Place[]): Promise<Map<string, Record<string, string>>> {
  const authority = await makeAuthority("e2e");
  const ca = join(dir, "authority.crt");
  writeFileSync(ca, authority.certificate);
  const gossipKey = randomBytes(32).toString("base64");
  const settings = new Map<string, Record<string, string>>();
  for (const { name, host, url, dataDir } of nodes) {
    const { privateKey, publicKey } = makeKeyPair();
    const [cert, key] = [join(dir, `${name}.crt`), join(dir, `${name}.key`)];
    writeFileSync(cert, await issue(authority, { node: name, publicKey, hosts: [host], lifeMs: LIFE_MS }));
    writeFileSync(key, privateKey);
    introduce(url, { dataDir, ca });
    settings.set(name, {
      STARLING_SECURITY_TLS_CERT: cert,
      STARLING_SECURITY_TLS_KEY: key,
      STARLING_SECURITY_TLS_CA: ca,
      STARLING_SECURITY_CLIENTS: "tokens",
      STARLING_GOSSIP_KEYS: gossipKey,
    });
  }
  return settings;
}

function trust(authorities: readonly string[]): void {
  const agent = new Agent({ connect: { ca: [...authorities] } });
  setGlobalDispatcher(
    agent.compose((dispatch) => (options, handler) => {
      const place = places.get(String(options.origin));
      const headers = options.headers as Record<string, string>; // as `fetch` hands them over
      if (!place || "authorization" in headers) return dispatch(options, handler);
      const authorization = `Bearer ${tokenIn(place.dataDir)}`;
      return dispatch({ ...options, headers: { ...headers, authorization } }, handler);
    }),
  );
}

/** Editors' libraries open their WebSockets by this, and take no options for it. */
const { request } = https;
https.request = ((options: RequestOptions, ...rest: []) => {
  const place = places.get(`https://${options.host}:${options.port}`);
  if (!place || options.ca) return request(options, ...rest);
  const authorization = `Bearer ${tokenIn(place.dataDir)}`;
  const known = { ...options, ca: readFileSync(place.ca), headers: { authorization, ...options.headers } };
  return request(known as RequestOptions, ...rest);
}) as typeof request;
