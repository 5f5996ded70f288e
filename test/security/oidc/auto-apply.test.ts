import { expect, test } from "vitest";
import { Operator } from "../../cli/apply/kit.ts";

// `starling apply` at a node under `security.clients = auto`.

const declaring = (issuer: string, role = "member"): string =>
  `roles: { ${role}: [read] }\nissuers: { ${issuer}: { url: "https://login.test", audiences: [app], roles: [${role}] } }`;

test("apply changes nothing if it would lock its caller out, or leave the cluster without an issuer", async () => {
  const operator = await Operator.start({ config: (given) => ({ ...given, clients: "auto" }) });
  const refusal = async (yaml: string, cause: string, ...options: string[]): Promise<void> => {
    const { version } = operator;
    for (const more of [["--dry-run"], []]) {
      const { code, err } = await operator.apply(yaml, ...options, ...more);
      expect(err).toContain(cause);
      expect(code).not.toBe(0);
    }
    expect(operator.version).toBe(version);
  };
  const adminToken = operator.token;
  operator.token = "none.0000000000000000";
  await refusal(declaring("login"), "--token-file DATA_DIR/admin-token");
  operator.token = adminToken;
  expect(await operator.apply(declaring("login"))).toMatchObject({ code: 0 });
  await refusal(declaring("renamed", "other"), "login is the last issuer", "--prune", "--yes");
});
