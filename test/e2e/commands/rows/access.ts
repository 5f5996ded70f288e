import { vi } from "vitest";
import { Operator, type Run } from "../../../cli/apply/kit.ts";
import { HARMLESS, type Row, type Rows } from "../row.ts";

// The commands role, token, keys, security and audit.

/** Runs a command at a node that gives a prepared response to the requests for one path. */
async function withResponse(path: string, response: () => Response, line: string, given?: Operator): Promise<Run> {
  const operator = given ?? (await Operator.start());
  const request = operator.request.bind(operator);
  vi.spyOn(operator, "request").mockImplementation(async (method, target, ...rest) =>
    target.split("?")[0] === path ? response() : request(method, target, ...rest),
  );
  return operator.run(...line.split(" "), "--json");
}

const problem = (status: number, type: string) => (): Response =>
  Response.json({ type, status, title: type, detail: type }, { status });

function ofGossipKeys(line: string): Row {
  const report = { complete: false, members: 2, answered: 1, silent: ["eu1"], refused: [], keys: [] };
  return {
    removes: "nothing",
    does: { "a member doesn't respond": () => withResponse("/cluster/gossip/keys", () => Response.json(report), line) },
  };
}

async function revokeWithMemberDown(): Promise<Run> {
  const operator = await Operator.start();
  const { token } = JSON.parse(await operator.must("token create --role reader --json"));
  const status = { nodes: [{ id: "eu1", memberState: "active", state: "dead" }] };
  return withResponse("/cluster/status", () => Response.json(status), `token revoke ${token}`, operator);
}

const KEY = Buffer.alloc(32).toString("base64");

export const ACCESS: Rows = {
  "role ls": HARMLESS,
  "role set": HARMLESS,
  "role try": HARMLESS,
  "role history": HARMLESS,
  "role revert": HARMLESS,
  "role rm": HARMLESS,
  "token create": HARMLESS,
  "token renew": HARMLESS,
  "token ls": HARMLESS,
  "token revoke": { removes: "nothing", does: { "an unreachable node still accepts the token": revokeWithMemberDown } },
  "keys generate": HARMLESS,
  "keys list": ofGossipKeys("keys list"),
  "keys install": ofGossipKeys(`keys install ${KEY}`),
  "keys use": ofGossipKeys(`keys use ${KEY}`),
  "keys remove": ofGossipKeys(`keys remove ${KEY}`),
  "security status": {
    removes: "nothing",
    does: {
      "the caller may not read the configuration": async () => {
        const operator = await Operator.start();
        const certificates = { authorities: [], gossipKeys: {}, nodes: [] };
        operator.onRequest = (_, path) => path === "/v1/config" && problem(403, "forbidden")();
        return withResponse("/cluster/security", () => Response.json(certificates), "security status", operator);
      },
    },
  },
  // Each of these three is one change of the configuration, which members that are down follow when they return.
  "security enable": HARMLESS,
  "security rotate": HARMLESS,
  "security finalize": HARMLESS,
  "audit ls": {
    removes: "nothing",
    does: { "a line is damaged": () => withResponse("/v1/audit", () => new Response("{damaged\n"), "audit ls") },
  },
  "audit verify": {
    removes: "nothing",
    does: {
      "another node can't be asked": () => withResponse("/cluster/nodes/us1", problem(500, "internal"), "audit verify"),
    },
  },
};
