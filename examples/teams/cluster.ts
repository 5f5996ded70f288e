// What an administrator sets up once, with `starling role set` and `starling schema set`. A dev cluster asks for no token, so the page
// does it.

export const BUCKET = "teams";
const ROLE = "teammate";

const rule = (verb: string, keyPattern: string, author?: string): object => ({
  verb,
  bucketPrefix: BUCKET,
  keyPattern,
  ...(author && { fields: [{ field: "author", is: author }] }),
});

/** Each person may found one team, and says who is in it. All members change its sightings, and only the author deletes one. */
const GRANTS = [
  rule("write", "members/{sub}"),
  rule("read", "members/{sub in members/}"),
  rule("create", "sightings/{sub in members/}/", "{sub}"),
  rule("update", "sightings/{sub in members/}/", "unchanged"),
  rule("delete", "sightings/{sub in members/}/", "{sub}"),
];

const SIGHTING = {
  type: "object",
  required: ["author", "species"],
  additionalProperties: false,
  properties: {
    author: { type: "string" },
    species: { type: "string", maxLength: 40 },
    photo: {
      type: "object",
      required: ["$file"],
      properties: { $file: { type: "string" }, type: { enum: ["image/jpeg", "image/png", "image/webp"] } },
    },
  },
};

interface Issuer {
  readonly issuer: string;
  readonly url: string;
  readonly audiences: readonly string[];
  readonly roles: readonly string[];
}

export async function prepareCluster(): Promise<void> {
  const { issuers } = (await (await fetch("/v1/issuers")).json()) as { issuers: readonly Issuer[] };
  const [trial] = issuers;
  if (!trial || trial.roles.includes(ROLE)) return;
  await put(`/v1/schemas/${BUCKET}?prefix=sightings/`, SIGHTING);
  await put(`/v1/roles/${ROLE}`, { grants: GRANTS });
  const { issuer, url, audiences, roles } = trial;
  await put(`/v1/issuers/${issuer}`, { url, audiences, roles: [...roles, ROLE] });
}

async function put(path: string, body: object): Promise<void> {
  const headers = { "content-type": "application/json" };
  const response = await fetch(path, { method: "PUT", headers, body: JSON.stringify(body) });
  if (!response.ok) throw new Error(((await response.json()) as { detail: string }).detail);
}
