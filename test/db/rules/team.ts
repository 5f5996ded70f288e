import { expect } from "vitest";
import type { TrialIssuer } from "../../../src/cli/demo/trial-issuer.ts";
import type { Json } from "../../api/http/harness.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import { bearer, simulatedIssuer, trustIn } from "../../security/oidc/persons.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { founded } from "../../sim/homes.ts";
import { grantsOf } from "./shop.ts";

// Two whole nodes in virtual time, whose persons all have one role.

export interface Answer {
  readonly status: number;
  readonly json: Json;
  readonly headers: Pick<Headers, "get">;
}

/** @param call such as `PUT /v1/kv/app/x`. A text as the body is sent as it is, anything else as JSON */
export type Client = (call: string, body?: unknown, headers?: Readonly<Record<string, string>>) => Promise<Answer>;

export class Team {
  readonly c: SimCluster;
  readonly issuer: TrialIssuer;
  readonly admin: Client;

  constructor(c: SimCluster) {
    this.c = c;
    this.issuer = simulatedIssuer(c.kernel, () => c.member("eu").node?.clock.wallMs() ?? 0);
    this.admin = this.at("eu");
  }

  /** Without a token, the client may do everything. */
  at(node: string, token?: string): Client {
    return async (call, data, more = {}) => {
      const [method = "", path = ""] = call.split(" ");
      const body = data === undefined ? {} : { body: typeof data === "string" ? data : JSON.stringify(data) };
      const type = data === undefined ? {} : { "content-type": "application/json" };
      const headers = { ...type, ...(token && bearer(token)), ...more };
      const response = await this.c.request(node, { method, path, headers, ...body });
      const text = await response.text();
      const isJson = text !== "" && /[/+]json/.test(response.headers.get("content-type") ?? "");
      return { status: response.status, json: isJson ? JSON.parse(text) : text, headers: response.headers };
    };
  }

  person(sub: string, node = "eu", claims: Json = {}): Client {
    return this.at(node, this.issuer.token(sub, { groups: ["red"], ...claims }));
  }

  /** A call of the administrator that must succeed. */
  async must(...call: Parameters<Client>): Promise<Json> {
    const { status, json } = await this.admin(...call);
    expect(status, JSON.stringify(json)).toBeLessThan(300);
    return json;
  }

  /** Gives all persons these rights, at all nodes. */
  async allow(rights: string): Promise<void> {
    await this.must("PUT /v1/roles/member", { grants: grantsOf(rights) });
    await this.c.kernel.sleep(500);
  }

  async import(...lines: object[]): Promise<void> {
    expect(await this.must("POST /v1/import", linesOf(lines), LINES)).toMatchObject({ written: lines.length });
  }
}

export const LINES = { "content-type": "application/x-ndjson" };
export const PATCH = { "content-type": "application/merge-patch+json" };

export function linesOf(lines: readonly object[]): string {
  return lines.map((line) => JSON.stringify(line)).join("\n");
}

/** `ok`, or the status of a refusal with the verb or field that it names. */
export function verdictOf(problem: Json): string {
  if (!(problem?.status >= 400)) return "ok";
  return `${problem.status} ${problem.type === "forbidden" ? problem.verb : `${problem.type} ${problem.field ?? ""}`}`.trim();
}

export async function said(answer: Promise<Answer>): Promise<string> {
  const { status, json } = await answer;
  return status < 300 ? "ok" : verdictOf(json);
}

export function withTeam(run: (team: Team) => Promise<void>): Promise<void> {
  const nodes = ["eu", "us"].map((name) => ({ name, region: name }));
  const signedIn = async (c: SimCluster): Promise<void> => {
    await founded(c);
    const team = new Team(c);
    await team.allow("read:app/");
    await team.must("PUT /v1/issuers/people", trustIn(team.issuer, "member"));
    await c.kernel.sleep(1_000);
    await run(team);
  };
  return inCluster(1, signedIn, { secured: true, nodes });
}
