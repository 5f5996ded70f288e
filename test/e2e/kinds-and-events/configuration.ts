import { expect } from "vitest";
import { grantOf } from "../../../src/client/app/grants.ts";
import type { ControlState } from "../../../src/core/metadata/state.ts";
import { FIELDS } from "../../core/metadata/kinds-and-events/fields.ts";
import { EXPIRING, type Kind, PLAIN } from "./kind.ts";
import { ENCRYPTED_BUCKET, type Site } from "./site.ts";

// The rows of those fields of the agreed configuration that an operator sets and sees.

type Row = Pick<Kind, "plant" | "observe" | "planted" | "stage" | "isUnreleased">;

export const HOME = "eu";

/** An entry of `GET /v1/config`. */
const entry =
  (field: keyof ControlState, name: string): Row["observe"] =>
  async (site) =>
    (await site.json("GET /v1/config")).config[field]?.[name];

/** A bucket that was dropped gets its settings back in a later version. */
const withoutVersion =
  (observe: Row["observe"]): Row["observe"] =>
  async (site) => ({ ...((await observe(site)) as object), version: undefined });

async function each(site: Site, request: string, ...bodies: unknown[]): Promise<void> {
  for (const body of bodies) await site.must(request, body);
}

const role = (bucketPrefix: string): object => ({ grants: [{ verb: "read", bucketPrefix }] });

const ROWS: Partial<Record<keyof ControlState, Row>> = {
  buckets: {
    stage: "last",
    plant: (site) => site.must(`PUT /v1/buckets/${EXPIRING}`, { quota: "100MiB", history: "2d" }),
    observe: withoutVersion(entry("buckets", EXPIRING)),
    planted: { ttlMs: 3 * 3_600_000, quotaBytes: 100 * 2 ** 20, historyMs: 2 * 86_400_000 },
  },
  policies: {
    plant: (site) => each(site, `PUT /v1/policies/${PLAIN}`, { show: "fww" }, { show: "lww" }),
    observe: entry("policies", PLAIN),
    planted: { policy: { show: "lww" }, history: [{ policy: { show: "fww" } }] },
  },
  schemas: {
    isUnreleased: true,
    plant: (site) => each(site, `PUT /v1/schemas/${PLAIN}?prefix=checked/`, { type: "string" }, { type: "number" }),
    observe: async (site) => ({
      schema: (await site.json(`GET /v1/schemas/${PLAIN}?prefix=checked/`)).schema,
      history: (await site.json(`GET /v1/schemas/${PLAIN}/history?prefix=checked/`)).history,
    }),
    planted: { schema: { type: "number" }, history: [{ removed: false }, { removed: false }] },
  },
  tables: {
    plant: (site) =>
      site.must("PUT /v1/tables/maps", {
        bucket: PLAIN,
        prefix: "map",
        columns: [{ name: "n", type: "integer", path: ["n"] }],
        indexes: [],
      }),
    observe: entry("tables", "maps"),
    planted: { declaration: { bucket: PLAIN } },
  },
  texts: {
    plant: (site) => each(site, "PUT /v1/config/texts/access", { open: true }, { open: false }),
    observe: async (site) => ({
      text: (await site.ask("GET /v1/config/texts/access")).text,
      history: (await site.ask("GET /v1/config/texts/access/history")).text,
    }),
    planted: { text: '{"open":false}' },
  },
  roles: {
    stage: "before",
    plant: (site) => each(site, "PUT /v1/roles/app", role("old"), role("new")),
    observe: async (site) => ({ history: (await site.ask("GET /v1/roles/app/history")).text }),
    planted: { history: expect.stringMatching(/"new".*"old"/) },
  },
  apiTokens: {
    plant: (site) => site.must("POST /v1/tokens", { roles: ["app"], label: "shop" }),
    observe: async (site) => Object.values((await site.json("GET /v1/config")).config.apiTokens),
    planted: [{ label: "shop" }],
  },
  issuers: {
    // Nobody listens at this port, and no person signs in.
    plant: (site) =>
      site.must("PUT /v1/issuers/login", { url: "http://127.0.0.1:9", audiences: ["shop"], roles: ["app"] }),
    observe: entry("issuers", "login"),
    planted: { audiences: ["shop"] },
  },
  limits: {
    plant: (site) => site.must("PUT /v1/limits/app", { reads: 900 }),
    observe: entry("limits", "app"),
    planted: { reads: 900 },
  },
  bucketKeys: {
    plant: async (site) => {
      await site.run("bucket", "encrypt", ENCRYPTED_BUCKET);
      await site.must(`PUT /v1/kv/${ENCRYPTED_BUCKET}/k`, 7);
    },
    observe: async (site) => ({
      key: await entry("bucketKeys", ENCRYPTED_BUCKET)(site),
      value: await site.json(`GET /v1/kv/${ENCRYPTED_BUCKET}/k`),
    }),
    planted: { key: { state: "encrypted" }, value: 7 },
  },
  homes: {
    plant: (site) => site.must(`PUT /cluster/homes/${HOME}`, { buckets: ["eu-"], regions: { eu: 1 }, shards: 1 }),
    observe: withoutVersion(entry("homes", HOME)),
    planted: { buckets: ["eu-"] },
  },
  pins: {
    stage: "last",
    plant: async (site) => {
      await site.must("PUT /v1/kv/moved/k", 7);
      await site.run("move", "moved", "--to", HOME);
    },
    observe: async (site) => ({
      pin: await entry("pins", "moved")(site),
      value: await site.json("GET /v1/kv/moved/k"),
    }),
    planted: { pin: { home: HOME }, value: 7 },
  },
  sharding: {
    stage: "last",
    plant: (site) => site.must("PUT /cluster/routing", { reads: "by-load" }),
    observe: withoutVersion((site) => site.json("GET /cluster/routing")),
    planted: { reads: "by-load" },
  },
  autopilot: {
    plant: (site) =>
      site.must("PUT /v1/config/autopilot", { on: true, deadAfterMs: 77_000, stabiliseMs: 500, votersMax: 3 }),
    observe: async (site) => (await site.json("GET /v1/config")).config.autopilot,
    planted: { deadAfterMs: 77_000 },
  },
  joinTokens: {
    plant: (site) => site.must("POST /cluster/tokens", { uses: 5 }),
    observe: async (site) =>
      Object.values<{ uses: number }>((await site.json("GET /v1/config")).config.joinTokens).filter(
        ({ uses }) => uses === 5,
      ),
    planted: [{ usesLeft: 5 }],
  },
};

const RULES = [`read:${PLAIN}/team/{sub in members/}/`, `update(owner={sub}):${PLAIN}/post/`].map(grantOf);
const TRIALS = ["red", "blue"].map((team) => ({
  as: "ada",
  verb: "read",
  record: `${PLAIN}/team/${team}/plan`,
  claims: { "members/": ["red"] },
}));

/** The last release has roles, but not these rules. The nodes of this table ask for no token, so a trial shows what the role allows. */
const ROLE_WITH_RULES: Kind = {
  name: "roles with verbs, fields and sets",
  cells: FIELDS.roles.cells,
  isUnreleased: true,
  plant: (site) => site.must("PUT /v1/roles/member", { grants: RULES }),
  observe: async (site) => {
    const tried = await site.ask("POST /v1/roles/member/try", { cases: TRIALS });
    return { role: await entry("roles", "member")(site), cases: JSON.parse(tried.text).cases };
  },
  planted: { role: { grants: RULES }, cases: [{ decision: "allow" }, { decision: "deny" }] },
};

export const CONFIGURATION: readonly Kind[] = [
  ...Object.entries(ROWS).map(([field, row]) => ({ ...FIELDS[field as keyof ControlState], ...row })),
  ROLE_WITH_RULES,
];
