// node oauth2-proxy.mjs PORT: oauth2-proxy keeps a session at the port, and refreshes it at a mock OpenID provider.
// Prints the version and the results as JSON.
import { execFileSync, spawn } from "node:child_process";
import { generateKeyPairSync, sign } from "node:crypto";
import { once } from "node:events";
import { readdirSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

const REFRESH_S = 2;
const { publicKey, privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
const originOf = (server) => `http://127.0.0.1:${server.address().port}`;
let refreshes = 0;

function idToken() {
  const exp = Math.floor(Date.now() / 1_000) + 900;
  const claims = { iss: originOf(provider), aud: "app", sub: "Zoë", email: "zoe@example.com", exp };
  const signed = [{ alg: "ES256" }, claims]
    .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
    .join(".");
  const signature = sign("sha256", Buffer.from(signed), { key: privateKey, dsaEncoding: "ieee-p1363" });
  return `${signed}.${signature.toString("base64url")}`;
}

const provider = createServer(async (request, response) => {
  const issuer = originOf(provider);
  if ((await text(request)).includes("grant_type=refresh_token")) refreshes++;
  const pages = {
    "/.well-known/openid-configuration": {
      issuer,
      authorization_endpoint: `${issuer}/login`,
      token_endpoint: `${issuer}/token`,
      jwks_uri: `${issuer}/keys`,
      id_token_signing_alg_values_supported: ["ES256"],
    },
    "/keys": { keys: [publicKey.export({ format: "jwk" })] },
    "/token": { id_token: idToken(), access_token: "a", refresh_token: "r", token_type: "Bearer", expires_in: 900 },
  };
  response.setHeader("content-type", "application/json").end(JSON.stringify(pages[request.url]));
}).listen(0, "127.0.0.1");
const placeholder = createServer().listen(0, "127.0.0.1");
await Promise.all([once(provider, "listening"), once(placeholder, "listening")]);
const origin = originOf(placeholder);
await once(placeholder.close(), "close");

const flags = {
  provider: "oidc",
  "oidc-issuer-url": originOf(provider),
  "client-id": "app",
  "client-secret": "trial",
  "email-domain": "*",
  "cookie-secret": "0".repeat(32),
  "cookie-secure": false,
  "cookie-refresh": `${REFRESH_S}s`,
  "http-address": new URL(origin).host,
  upstream: "static://200",
  "session-store-type": "redis",
  "redis-connection-url": `redis://127.0.0.1:${process.argv[2]}`,
};
const args = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
const proxy = spawn("oauth2-proxy", args, { stdio: ["ignore", "ignore", "inherit"] });
process.on("exit", () => proxy.kill()).on("SIGTERM", () => process.exit(1));
proxy.on("exit", () => process.exit(1));

const visit = (path, cookie = "") => fetch(origin + path, { redirect: "manual", headers: { cookie } });
const cookiesOf = (response) =>
  response.headers
    .getSetCookie()
    .map((line) => line.split(";")[0])
    .join("; ");
while (!(await visit("/ping").catch(() => null))) await sleep(50);

const start = await visit("/oauth2/start");
const state = new URL(start.headers.get("location")).searchParams.get("state");
const cookie = cookiesOf(await visit(`/oauth2/callback?code=c&state=${encodeURIComponent(state)}`, cookiesOf(start)));
async function user() {
  const response = await visit("/oauth2/userinfo", cookie);
  return response.ok ? (await response.json()).user : null;
}

const got = { signIn: await user() };
// The proxy rounds a session's age down to whole seconds. It takes a lock for the refresh, and releases it by a script.
await sleep(1_000 * (REFRESH_S + 1));
refreshes = 0;
const responses = await Promise.all(Array.from({ length: 4 }, () => visit("/oauth2/auth", cookie)));
got.refresh = [responses.map(({ status }) => status), refreshes];
await visit("/oauth2/sign_out", cookie);
got.signOut = await user();

// The build of conda-forge doesn't know its own version.
const program = execFileSync("sh", ["-c", "command -v oauth2-proxy"], { encoding: "utf8" }).trim();
const VERSION = /oauth2-proxy[ -]v?(\d+\.\d+)/;
const [, version] =
  VERSION.exec(execFileSync(program, ["--version"], { encoding: "utf8" })) ??
  VERSION.exec(readdirSync(join(program, "../../conda-meta")).join());
console.log(JSON.stringify({ version, got }));
process.exit(0);
