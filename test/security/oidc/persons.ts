import { TRIAL_AUDIENCE, TrialIssuer } from "../../../src/cli/demo/trial-issuer.ts";
import type { CommandRequest } from "../../../src/cluster/control-plane/api.ts";
import type { Grant } from "../../../src/security/auth/principal.ts";
import type { Node } from "../../api/http/harness.ts";
import type { SimKernel } from "../../sim/env.ts";

/** The rules of a shop's customers. */
export const CUSTOMER: Grant[] = [
  { verb: "read", bucketPrefix: "shop", keyPattern: "product/" },
  { verb: "write", bucketPrefix: "shop", keyPattern: "cart/{sub}/" },
];

const HOST = "login.test";

export function bearer(token: string): { readonly authorization: string } {
  return { authorization: `Bearer ${token}` };
}

/** The body of `PUT /v1/issuers/{id}`. */
export function trustIn({ url }: Pick<TrialIssuer, "url">, ...roles: string[]) {
  return { url, audiences: [TRIAL_AUDIENCE], roles };
}

/** Gives a node of the harness the role `customer` and the issuer `shop`, whose persons have that role. */
export async function withPersons(node: Node, grants: readonly Grant[] = CUSTOMER): Promise<TrialIssuer> {
  const issuer = new TrialIssuer(`https://${HOST}`, "tests", () => node.nowMs);
  node.web.set(HOST, (path) => issuer.answer("GET", path));
  const said = { by: "test", reason: null, ifVersion: null };
  const trust = { ...trustIn(issuer, "customer"), skewMs: 60_000 };
  const wishes: CommandRequest[] = [
    { kind: "set-role", role: "customer", grants: [...grants], ...said },
    { kind: "set-issuer", issuer: "shop", trust, ...said },
  ];
  for (const wish of wishes) {
    const result = await node.plane.propose(wish);
    if (!result.ok) throw new Error(result.message);
  }
  return issuer;
}

/** An issuer in a simulation. The cluster still has to name it.
 *  @param reaches whether a node gets an answer now */
export function simulatedIssuer(
  kernel: SimKernel,
  wallMs: () => number,
  reaches: (node: { readonly name: string; readonly region: string }) => boolean = () => true,
): TrialIssuer {
  const issuer = new TrialIssuer(`https://${HOST}`, `seed ${kernel.seed}`, wallMs);
  kernel.web.set(HOST, (path, node) => (reaches(node) ? issuer.answer("GET", path) : null));
  return issuer;
}
