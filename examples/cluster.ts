// Gives the dev cluster the schemas and roles of an example, so that its page works without a command. This is possible only because a
// dev cluster asks for no token. For your own application, `starling dev` and `starling apply` do this.

import type { App } from "starlingdb/app";
import { grantOf } from "../src/client/app/grants.ts";

interface Issuer {
  readonly issuer: string;
  readonly url: string;
  readonly audiences: readonly string[];
  readonly roles: readonly string[];
}

export async function prepareCluster(app: Pick<App, "configuration">): Promise<void> {
  const { buckets = {}, roles = {} } = app.configuration();
  const { issuers } = (await (await fetch("/v1/issuers")).json()) as { issuers: readonly Issuer[] };
  const trial = issuers.find(({ issuer }) => issuer === "trial");
  const missing = Object.keys(roles).filter((role) => !trial?.roles.includes(role));
  if (!trial || missing.length === 0) return;
  for (const [bucket, { schemas = {} }] of Object.entries(buckets))
    for (const [prefix, schema] of Object.entries(schemas)) await put(`/v1/schemas/${bucket}?prefix=${prefix}`, schema);
  for (const [role, rights] of Object.entries(roles)) await put(`/v1/roles/${role}`, { grants: rights.map(grantOf) });
  await put("/v1/issuers/trial", { url: trial.url, audiences: trial.audiences, roles: [...trial.roles, ...missing] });
}

async function put(path: string, body: unknown): Promise<void> {
  const headers = { "content-type": "application/json" };
  const response = await fetch(path, { method: "PUT", headers, body: JSON.stringify(body) });
  if (!response.ok) throw new Error(((await response.json()) as { detail: string }).detail);
}
