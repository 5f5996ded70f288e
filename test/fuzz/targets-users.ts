import { TRIAL_AUDIENCE, TrialIssuer } from "../../src/cli/demo/trial-issuer.ts";
import { utf8 } from "../../src/kernel/bytes.ts";
import { sha256 } from "../../src/runtime/env/real/env.ts";
import { issuerOf, mustBeCurrent, readJwt } from "../../src/security/oidc/jwt.ts";
import { nameOf, rolesOf } from "../../src/security/oidc/person.ts";
import { claim, type Target, unlessRefused } from "./target.ts";
import { mutated, toJsonText, treeOf } from "./tree.ts";

const NOW_MS = 1_700_000_000_000;
const trial = new TrialIssuer("https://login.test", "fuzz", () => NOW_MS);
const trust = { url: trial.url, audiences: [TRIAL_AUDIENCE], roles: ["staff"], rolesClaim: "realm.roles", skewMs: 0 };
const ISSUERS = new Map([["shop", { ...trust, issuer: "shop", version: 1 }]]);
const TOKEN = trial.token("ada", { nbf: 1, realm: { roles: ["staff", "admin"] } });

/** What a JWT says is read before its signature is checked: anybody can send one. */
export const USER_TARGETS: readonly Target[] = [
  {
    name: "jwt",
    seeds: () => [utf8(TOKEN)],
    structured(rng) {
      const parts = TOKEN.split(".");
      const at = rng.below(2);
      const tree = treeOf(JSON.parse(Buffer.from(parts[at] ?? "", "base64url").toString()));
      return utf8(parts.with(at, Buffer.from(toJsonText(mutated(rng, [tree]))).toString("base64url")).join("."));
    },
    parse: (input) =>
      unlessRefused(() => {
        const { claims } = readJwt(Buffer.from(input).toString("latin1"));
        const issuer = issuerOf(claims, ISSUERS);
        mustBeCurrent(claims, issuer, NOW_MS);
        claim(/^shop[:#][ -~]{1,59}$/.test(nameOf(issuer, claims.sub, sha256)), "has a name that no author may have");
        claim(!rolesOf(issuer, claims).includes("admin"), "has a role that its issuer lacks");
        return claims;
      }) !== undefined,
  },
];
