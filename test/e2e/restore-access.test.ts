import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { ANSWER_MS, freePorts, json, until } from "./cluster.ts";
import { starlingWith } from "./command.ts";
import { LifeCluster } from "./life.ts";

test("a restored cluster still requires tokens, accepts the old ones, and says why they can't sign for S3", async () => {
  const cluster = new LifeCluster();
  onTestFinished(() => cluster.stopAll());
  const backups = join(cluster.dir, "backups");
  const old = await cluster.found("eu1", "birds");
  const created = await fetch(`${old.url}/v1/tokens`, json("POST", { roles: ["admin"], label: "ops" }));
  const { token, secret } = (await created.json()) as { token: string; secret: string };
  await cluster.printed(old, "kv", "put", "shop", "pear", "3");
  await cluster.kill("eu1", "SIGTERM");
  const statusAt = async (url: string, bearer?: string): Promise<number> =>
    (await fetch(`${url}/v1/kv/shop/pear`, { headers: bearer ? { authorization: `Bearer ${bearer}` } : {} })).status;
  await cluster.start("eu1", ["--security.clients", "tokens"]);
  await until("it knows the token", async () => (await statusAt(old.url, secret)) === 200, ANSWER_MS);
  const env = { STARLING_NODE: old.url, STARLING_TOKEN: secret };
  expect(await starlingWith(env, ["backup", "now", "--to", backups], ANSWER_MS)).toMatchObject({ code: 0 });
  await cluster.kill("eu1");

  const [next, [port]] = [await cluster.add("eu2"), await freePorts(1)];
  const into = ["--into", next.dataDir, "--node.id", "eu2", "--node.region", "eu", "--tokens"];
  const restored = await cluster.starling(null, "restore", "--from", backups, ...into);
  expect(restored).toMatchObject({ code: 0, stderr: expect.stringContaining("S3 secrets of tokens are left out") });
  await cluster.start("eu2", ["--s3.bind", `127.0.0.1:${port}`]);
  await until("it is ready", () => cluster.isReady(next), ANSWER_MS);
  const bearers = [secret, undefined, `${token}.${"x".repeat(43)}`];
  expect(await Promise.all(bearers.map((bearer) => statusAt(next.url, bearer)))).toEqual([200, 401, 401]);

  const date = new Date().toISOString().replace(/[-:]|\.\d+/g, "");
  const scope = `${token}/${date.slice(0, 8)}/us-east-1/s3/aws4_request`;
  const headers = {
    authorization: `AWS4-HMAC-SHA256 Credential=${scope}, SignedHeaders=host;x-amz-content-sha256;x-amz-date, Signature=${"0".repeat(64)}`,
    "x-amz-date": date,
    "x-amz-content-sha256": "UNSIGNED-PAYLOAD",
  };
  expect(await (await fetch(`http://127.0.0.1:${port}/`, { headers })).text()).toContain("from an unencrypted backup");
});
