import { check, type View } from "../../../db/api.ts";
import { parseAesKey } from "../../../kernel/aead.ts";
import { InputError } from "../../../kernel/assert.ts";
import { fromBase64, toHex } from "../../../kernel/bytes.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { Unavailable } from "../../../replica/api.ts";
import { checkType, readJson } from "../../listener/body.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import type { GossipKeyReport } from "../deps.ts";
import { type Api, jsonResponse, noteAct } from "../handler/api.ts";
import { gossipKeySchema } from "../handler/schemas.ts";

// The handlers that list and rotate the keys that encrypt gossip.

const FINGERPRINT_BYTES = 8;
const MAX_BODY_BYTES = 4096;
const NO_KEY = new Uint8Array(0);

/** `GET /cluster/gossip/keys`: how many members have each key. The response has only fingerprints, because responses are often logged. */
export async function listGossipKeys(api: Api, call: HttpRequest): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  return jsonResponse(api, call, viewOf(api, await runKeyOperation(api, "list", NO_KEY)));
}

/** `POST /cluster/gossip/keys`: installs, uses or removes a key on all members. */
export async function changeGossipKeys(api: Api, call: HttpRequest): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  checkType(call, ["application/json"]);
  const { operation, key } = check(gossipKeySchema, await readJson(call, MAX_BODY_BYTES), "bad-gossip-keys");
  const bytes = parseAesKey(key);
  if (api.plane.state?.security)
    throw new ProblemError("keys-agreed", "members agree on gossip's key here: `starling security rotate gossip-key`", {
      status: 409,
    });
  const report = await runKeyOperation(api, operation, bytes);
  const fingerprint = fingerprintOf(api, bytes);
  noteAct(api, call, `gossip-key.${operation}`, { key: fingerprint });
  return jsonResponse(api, call, { key: fingerprint, ...viewOf(api, report) });
}

async function runKeyOperation(
  api: Api,
  operation: "list" | "install" | "use" | "remove",
  key: Uint8Array,
): Promise<GossipKeyReport> {
  if (api.config.gossip.keys.length === 0)
    throw new ProblemError(
      "gossip-not-encrypted",
      "gossip is not encrypted here: give all nodes the same gossip.keys (`starling keys generate` makes one) and restart them",
    );
  const report = await api.gossipKeys(operation, key);
  if (report.members === 0) throw new Unavailable("gossip-busy", "other key changes are under way; try again shortly");
  return report;
}

/** `complete` is true if every member has responded and none refused. */
function viewOf(api: Api, { members, answers }: GossipKeyReport): { readonly [name: string]: View } {
  const usage = new Map<string, { members: number; using: number }>();
  const refused: View[] = [];
  for (const [node, { ok, message, keys, primaryKey }] of answers) {
    if (!ok) refused.push({ node, reason: message });
    for (const key of keys) {
      const fingerprint = fingerprintOfReported(api, key);
      const entry = usage.get(fingerprint) ?? { members: 0, using: 0 };
      usage.set(fingerprint, { members: entry.members + 1, using: entry.using + (key === primaryKey ? 1 : 0) });
    }
  }
  const alive = api.members().filter(({ state }) => state === "alive" || state === "suspect");
  const silent = alive.map(({ id }) => id).filter((id) => !answers.has(id));
  return {
    complete: answers.size >= members && refused.length === 0,
    members,
    answered: answers.size,
    silent,
    refused,
    keys: [...usage].map(([key, counts]) => ({ key, ...counts })),
  };
}

/** The fingerprint of a key that a member named. */
function fingerprintOfReported(api: Api, key: string): string {
  try {
    return fingerprintOf(api, fromBase64(key));
  } catch (error) {
    if (error instanceof InputError) return "unreadable";
    throw error;
  }
}

function fingerprintOf(api: Api, key: Uint8Array): string {
  return toHex(api.env.sha256(key).subarray(0, FINGERPRINT_BYTES));
}
