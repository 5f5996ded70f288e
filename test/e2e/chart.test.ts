import { execFile, spawnSync } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, expect, it, onTestFinished } from "vitest";
import { parseAllDocuments } from "yaml";
import { starlingNow } from "./command.ts";

const CHART = "examples/kubernetes/chart";
const folder = mkdtempSync(join(tmpdir(), "starling-chart-"));
afterAll(() => rmSync(folder, { recursive: true }));

const hasHelm = spawnSync("helm", ["version"]).status === 0;
if (!hasHelm) console.warn("the chart is not rendered: helm is missing");

function render(values: object, chart = CHART, flags: readonly string[] = []) {
  const args = ["template", "birds", chart, "-n", "prod", "-f", "-", ...flags];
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

const podOf = (objects: ReturnType<typeof render>) =>
  objects.find(({ kind }) => kind === "StatefulSet").spec.template.spec;
const zonesIn = ({ env }: { env: { name: string }[] }): object[] =>
  env.filter(({ name }) => name === "STARLING_NODE_ZONE");

it.skipIf(!hasHelm)("a node has startupSeconds to open its port", () => {
  const probeOf = (values: object): object => podOf(render(values)).containers[0].startupProbe;
  expect(probeOf({})).toMatchObject({ tcpSocket: { port: "client" }, periodSeconds: 5, failureThreshold: 360 });
  expect(probeOf({ startupSeconds: 61 })).toMatchObject({ failureThreshold: 13 });
  expect(() => probeOf({ startupSeconds: "1h" })).toThrow("startupSeconds must be");
});

it.skipIf(!hasHelm)("both services keep a Redis client at its pod for as long as Kubernetes allows", () => {
  const services = render({ gateways, loadBalancer: { publish: ["redis"] } }).filter(
    ({ spec }) => spec?.sessionAffinity,
  );
  expect(services.map(({ spec }) => spec.sessionAffinityConfig.clientIP.timeoutSeconds)).toEqual([86_400, 86_400]);
});

it.skipIf(!hasHelm)("at EKS, annotations keep a client at its pod, because sessionAffinity is refused there", () => {
  const publicOf = (loadBalancer: object, version = "v1.34.2-eks-b3126f4") => {
    const objects = render({ gateways, loadBalancer }, CHART, ["--kube-version", version]);
    const { metadata, spec } = objects.find((one) => one.metadata.name === "birds-public");
    return { ...metadata.annotations, affinity: spec.sessionAffinity };
  };
  const attributes = "service.beta.kubernetes.io/aws-load-balancer-target-group-attributes";
  const sticky = "stickiness.enabled=true,stickiness.type=source_ip";
  const publish = ["consul"];
  expect(publicOf({ publish })).toEqual({
    "service.beta.kubernetes.io/aws-load-balancer-type": "external",
    [attributes]: sticky,
  });
  expect(publicOf({ publish, annotations: { [attributes]: "a=1" } })[attributes]).toBe(`a=1,${sticky}`);
  expect(publicOf({ publish: ["s3"] })).toEqual({});
  expect(publicOf({ publish }, "v1.34.2")).toEqual({ affinity: "ClientIP" });
  expect(publicOf({ publish, affinity: "none" }, "v1.34.2")).toEqual({});
  expect(() => publicOf({ publish, affinity: "ClientIP" })).toThrow("loadBalancer.affinity must be");
});

it.skipIf(!hasHelm)("by default, a node takes its zone from its pod's label, and needs no permissions", () => {
  const objects = render({});
  const fieldRef = { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" };
  expect(zonesIn(podOf(objects).containers[0])).toEqual([{ name: "STARLING_NODE_ZONE", valueFrom: { fieldRef } }]);
  expect(objects.filter(({ kind }) => /Role|Account/.test(kind))).toEqual([]);
  const own = podOf(render({ settings: { STARLING_NODE_ZONE: "a" } })).containers[0];
  expect(zonesIn(own)).toEqual([{ name: "STARLING_NODE_ZONE", value: "a" }]);
  expect(() => render({ zoneFrom: "host" })).toThrow("zoneFrom must be");
  // Without the label, the variable is empty.
  for (const zone of ["eu-west-1b", ""])
    expect(starlingNow({ STARLING_NODE_ZONE: zone }, ["config", "check"])).toMatchObject({
      code: 0,
      stdout: expect.stringContaining(`node.zone\t${zone}\t`),
    });
});

it.skipIf(!hasHelm)("with zoneFrom=node, the zone gets from the Kubernetes API into the node's settings", async () => {
  const objects = render({ zoneFrom: "node" });
  const { serviceAccountName, initContainers, containers } = podOf(objects);
  const ofKind = (wanted: string) => objects.find(({ kind }) => kind === wanted);
  expect(ofKind("ClusterRole").rules).toEqual([{ apiGroups: [""], resources: ["nodes"], verbs: ["get"] }]);
  expect(ofKind("ClusterRoleBinding")).toMatchObject({
    roleRef: { name: ofKind("ClusterRole").metadata.name },
    subjects: [{ name: serviceAccountName, namespace: "prod" }],
  });
  expect(ofKind("ServiceAccount").metadata.name).toBe(serviceAccountName);
  // A variable would take precedence over the file.
  expect(zonesIn(containers[0])).toEqual([]);
  const [{ command, args }] = initContainers;
  expect(containers[0].args).toEqual(["node", "--config", args[2]]);

  const api = createServer(({ url, headers }, response) => {
    const labels = url === "/labelled" ? { "topology.kubernetes.io/zone": "eu-west-1b" } : {};
    response
      .writeHead(headers.authorization === "Bearer ours" ? 200 : 403)
      .end(JSON.stringify({ metadata: { labels } }));
  });
  await once(api.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => api.close().closeAllConnections());
  const [tokenFile, settingsFile] = [join(folder, "token"), join(folder, "node.toml")];
  const readZone = (node: string, token: string): Promise<unknown> => {
    writeFileSync(tokenFile, token);
    const url = `http://127.0.0.1:${(api.address() as AddressInfo).port}/${node}`;
    return promisify(execFile)(process.execPath, [...command.slice(1), url, tokenFile, settingsFile]);
  };
  await expect(readZone("labelled", "other")).rejects.toMatchObject({ stderr: expect.stringContaining("status 403") });
  await expect(readZone("bare", "ours")).rejects.toMatchObject({ stderr: expect.stringContaining("has no label") });
  await readZone("labelled", "ours");
  expect(starlingNow({}, ["config", "check", "--config", settingsFile]).stdout).toContain("node.zone\teu-west-1b\t");
});

it.skipIf(!hasHelm)("the pods can use an existing service account", () => {
  const objects = render({ zoneFrom: "node", serviceAccountName: "backups" });
  expect(podOf(objects).serviceAccountName).toBe("backups");
  expect(objects.filter(({ kind }) => kind === "ServiceAccount")).toEqual([]);
  expect(objects.find(({ kind }) => kind === "ClusterRoleBinding").subjects).toMatchObject([{ name: "backups" }]);
});

it.skipIf(!hasHelm)("the notes say how to scale down, and warn if pods get no zone", () => {
  // `helm template` doesn't print the notes, so a copy of the chart has them in an object.
  const chart = join(folder, "chart");
  cpSync(CHART, chart, { recursive: true });
  writeFileSync(join(chart, "templates/notes.yaml"), 'notes: {{ include "starling/templates/NOTES.txt" . | toJson }}');
  const notesOf = (values: object, version: string): string =>
    render(values, chart, ["--kube-version", version]).find(({ notes }) => notes).notes;
  const notes = notesOf({ replicas: 5 }, "1.34.2-eks-1");
  expect(notes).toMatch(/leave birds-4\n.*leave birds-3\n.*replicas=3.*delete pvc data-birds-4 data-birds-3/s);
  expect(notes).toContain("set zoneFrom=node");
  expect(notesOf({ replicas: 1 }, "1.35.0-eks-1")).not.toMatch(/leave|zoneFrom/);
});
