import { z } from "zod";
import type { Issuer } from "../../core/metadata/issuers.ts";
import { InputError } from "../../kernel/assert.ts";
import { fromBase64Url, fromUtf8 } from "../../kernel/bytes.ts";
import { JWS_ALGORITHMS } from "../../runtime/env/cryptography.ts";

// Parses JWTs and validates their issuer, audience and lifetime; issuers.ts verifies the signatures.

/** Larger tokens don't fit into the headers that most proxies pass on. */
export const JWT_CHARS_MAX = 16_384;

/** Why a JWT is refused, as metrics count it. */
export const FAULTS = ["malformed", "algorithm", "issuer", "audience", "expired", "early", "key", "signature"] as const;
export type Fault = (typeof FAULTS)[number];

/** A JWT that gives no access. Its holder needs another one. */
export class JwtRefused extends InputError {
  readonly fault: Fault;
  constructor(fault: Fault, message: string) {
    super("unauthorized", message);
    this.fault = fault;
  }
}

const headerSchema = z.object({ alg: z.string(), kid: z.string().optional() });
/** Seconds since 1970, within the range of Date. */
const seconds = z.number().min(0).max(8e12);
const claimsSchema = z.looseObject({
  iss: z.string(),
  sub: z.string().min(1),
  aud: z.union([z.string(), z.array(z.string())]).optional(),
  exp: seconds,
  nbf: seconds.optional(),
});

export type JwtClaims = Readonly<z.infer<typeof claimsSchema>>;

export interface Jwt {
  readonly header: z.infer<typeof headerSchema>;
  readonly claims: JwtClaims;
}

/** The cluster's own tokens have one dot, a JWT has two. */
export function isJwt(token: string): boolean {
  return token.includes(".", token.indexOf(".") + 1);
}

/** Parses a token. Nothing in it can be trusted until its signature is verified. Throws JwtRefused. */
export function readJwt(token: string): Jwt {
  if (token.length > JWT_CHARS_MAX) throw new JwtRefused("malformed", `a JWT has at most ${JWT_CHARS_MAX} characters`);
  const parts = token.split(".");
  if (parts.length !== 3) throw new JwtRefused("malformed", "a signed JWT has three parts; an encrypted one won't do");
  const header = partOf(headerSchema, parts[0], "header");
  if (!JWS_ALGORITHMS.includes(header.alg))
    throw new JwtRefused("algorithm", `a JWT must be signed with one of ${JWS_ALGORITHMS.join(", ")}`);
  return { header, claims: partOf(claimsSchema, parts[1], "claims") };
}

function partOf<T>(schema: z.ZodType<T>, text = "", what: string): T {
  const { data, error } = schema.safeParse(jsonIn(text));
  if (data !== undefined) return data;
  const [name] = error?.issues[0]?.path ?? [];
  const why = name === undefined ? "not a JSON object" : `"${String(name)}" is missing or malformed`;
  throw new JwtRefused("malformed", `the ${what} of this JWT can't be used: ${why}`);
}

function jsonIn(text: string): unknown {
  try {
    return JSON.parse(fromUtf8(fromBase64Url(text)));
  } catch {
    return null; // every schema rejects null
  }
}

/** The configured issuer that matches the `iss` and audience of these claims. Doesn't verify the signature. Throws JwtRefused. */
export function issuerOf(claims: JwtClaims, issuers: ReadonlyMap<string, Issuer>): Issuer {
  const { iss } = claims;
  const issuer = [...issuers.values()].find(({ url }) => url === iss);
  if (!issuer)
    throw new JwtRefused(
      "issuer",
      `no issuer has the URL ${JSON.stringify(iss.slice(0, 256))}: an administrator adds it with \`starling issuer set\``,
    );
  if (!issuer.audiences.some((audience) => isFor(claims, audience))) throw wrongAudience(claims, issuer);
  return issuer;
}

/** The claims that name the application for which a token was made: by RFC 9068, and by OpenID Connect. */
const CLIENT_CLAIMS = ["client_id", "azp"] as const;

/** An audience such as `azp=shop` names the claim that must have its value. Any other audience must be in `aud`. Only a token without
 *  `aud` is matched by `client_id` or `azp`. */
function isFor(claims: JwtClaims, audience: string): boolean {
  const named = CLIENT_CLAIMS.find((name) => audience.startsWith(`${name}=`));
  if (named) return claims[named] === audience.slice(named.length + 1);
  if (claims.aud !== undefined) return [claims.aud].flat().includes(audience);
  return (claims.client_id ?? claims.azp) === audience;
}

function wrongAudience(claims: JwtClaims, { issuer }: Issuer): JwtRefused {
  const claimTexts = ["aud", ...CLIENT_CLAIMS]
    .filter((name) => claims[name] !== undefined)
    .map((name) => `${name} ${JSON.stringify(claims[name]).slice(0, 256)}`);
  return new JwtRefused(
    "audience",
    claimTexts.length === 0
      ? 'this JWT doesn\'t say for whom it was made: "aud" is missing, and so are "client_id" and "azp"'
      : `this JWT was made for another audience than those of issuer ${issuer}: it has ${claimTexts.join(", ")}`,
  );
}

/** The time from which a node refuses the token. */
export function endOf({ exp }: JwtClaims, { skewMs }: Issuer): number {
  return exp * 1_000 + skewMs;
}

/** Throws JwtRefused if the token isn't valid now. The message shows the node's clock, because that may be what is wrong. */
export function mustBeCurrent(claims: JwtClaims, issuer: Issuer, nowMs: number): void {
  const { exp, nbf = 0 } = claims;
  const clock = (): string => `and this node's clock says ${timeText(nowMs)}`;
  if (nowMs >= endOf(claims, issuer))
    throw new JwtRefused("expired", `this JWT expired at ${timeText(exp * 1_000)}, ${clock()}: get another`);
  if (nowMs < nbf * 1_000 - issuer.skewMs)
    throw new JwtRefused("early", `this JWT is valid from ${timeText(nbf * 1_000)} on, ${clock()}`);
}

function timeText(ms: number): string {
  return new Date(ms).toISOString();
}
