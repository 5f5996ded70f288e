import { spawnSync } from "node:child_process";
import { expect, it } from "vitest";
import { parseAllDocuments } from "yaml";

const hasHelm = spawnSync("helm", ["version"]).status === 0;
if (!hasHelm) console.warn("the chart is not rendered: helm is missing");

function render(values: object) {
  const args = ["template", "birds", "examples/kubernetes/chart", "-n", "prod", "-f", "-"];
  const { stdout, stderr } = spawnSync("helm", args, { input: JSON.stringify(values), encoding: "utf8" });
  if (stderr !== "") throw new Error(stderr);
  return parseAllDocuments(stdout).map((one) => one.toJS());
}

it.skipIf(!hasHelm)("the chart gives certificates all names of the service, and listeners their ports", () => {
  const settings = {
    STARLING_S3_BIND: "0.0.0.0:9000",
    STARLING_DNS_BIND: "[::]:8600",
    STARLING_CLIENT_NAMES: "db.example.com",
  };
  const objects = render({ clusterDomain: "k8s.test", settings });
  expect(objects.filter(({ spec }) => spec?.type === "LoadBalancer")).toEqual([]);
  const specOf = (kind: string) => objects.find((one) => one.kind === kind && one.metadata.name === "birds").spec;
  const env: { name: string; value: string }[] = specOf("StatefulSet").template.spec.containers[0].env;
  expect(env).toContainEqual({ name: "STARLING_CLUSTER_SEEDS", value: "birds-nodes:7002" });
  const forms = (host: string): string[] => ["", ".prod", ".prod.svc", ".prod.svc.k8s.test"].map((end) => host + end);
  expect(env.filter(({ name }) => name === "STARLING_CLIENT_NAMES").map(({ value }) => value.split(","))).toEqual([
    [...forms("birds"), ...forms("$(STARLING_NODE_ID).birds-nodes"), "db.example.com"],
  ]);
  expect(specOf("Service").ports.slice(1)).toEqual([
    { name: "s3", port: 9000, protocol: "TCP" },
    { name: "dns", port: 8600, protocol: "TCP" },
    { name: "dns-udp", port: 8600, protocol: "UDP" },
  ]);
});

const gateways = { s3: true, hkp: true, consul: true, dns: true, postgres: true, redis: true };

it.skipIf(!hasHelm)("the chart switches gateways on, and publishes only those that are named", () => {
  const loadBalancer = { publish: ["s3", "dns"], sourceRanges: ["192.0.2.0/24"] };
  const objects = render({ gateways, loadBalancer, settings: { STARLING_S3_BIND: "0.0.0.0:9443" } });
  const { env } = objects.find(({ kind }) => kind === "StatefulSet").spec.template.spec.containers[0];
  expect(env.filter(({ name }: { name: string }) => name.endsWith("_BIND"))).toHaveLength(6);
  expect(objects.find(({ kind, metadata }) => kind === "Service" && metadata.name === "birds").spec).toMatchObject({
    sessionAffinity: "ClientIP",
    ports: expect.arrayContaining([{ name: "redis", port: 6379, protocol: "TCP" }]),
  });
  expect(env).toContainEqual({ name: "STARLING_SECURITY_CLIENTS", value: "tokens" });
  expect(objects.find(({ metadata }) => metadata.name === "birds-public").spec).toMatchObject({
    type: "LoadBalancer",
    loadBalancerSourceRanges: ["192.0.2.0/24"],
    ports: [{ port: 9443 }, { port: 8600, protocol: "TCP" }, { port: 8600, protocol: "UDP" }],
  });
});

it.skipIf(!hasHelm)("the chart publishes nothing that is off, or that is open to everybody by surprise", () => {
  const publishing =
    (name: string, more: object = {}) =>
    () =>
      render({ gateways, loadBalancer: { publish: [name] }, ...more });
  expect(publishing("dns")).toThrow("dns answers without a token");
  expect(publishing("hkp")).toThrow("hkp answers without a token");
  expect(publishing("s3", { settings: { STARLING_SECURITY_CLIENTS: "open" } })).toThrow("s3 answers without a token");
  expect(publishing("s3", { gateways: {} })).toThrow("neither client nor a gateway that is on");
  expect(publishing("s3", { gateways: { s4: true } })).toThrow("gateways.s4");
});
