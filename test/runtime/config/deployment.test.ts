import { spawnSync } from "node:child_process";
import { copyFileSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { parse } from "yaml";
import { ALLOCATOR_VARIABLES, withAllocatorDefaults } from "../../../src/runtime/config/allocator.ts";
import { environmentName, SETTING_NAMES, SETTINGS, type SettingName } from "../../../src/runtime/config/settings.ts";

const FOLDERS = ["examples/containers", "examples/kubernetes/chart", "examples/systemd"];
const byVariable = new Map<string, SettingName>(SETTING_NAMES.map((name) => [environmentName(name), name]));

const files = FOLDERS.flatMap((folder) =>
  readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && !/^(?:secret|token|s3-keys|authority\.crt)$|\.tgz$/.test(entry.name))
    .map((entry) => join(entry.parentPath, entry.name)),
);

it("files for containers, Kubernetes and systemd name settings that exist, with values that a node accepts", () => {
  const wrong: string[] = [];
  let checked = 0;
  for (const file of files)
    for (const [, variable = "", value] of readFileSync(file, "utf8").matchAll(
      /(STARLING_[A-Z0-9_]+)(?:(?::|=|, value:) *"?([^\s"{},\\][^\s"}\\]*))?/g,
    )) {
      const name = byVariable.get(variable);
      if (!name) wrong.push(`${file}: ${variable}`);
      else if (value !== undefined) {
        checked += 1;
        try {
          SETTINGS[name].kind.parse(value.replace(/,$/, ""));
        } catch (error) {
          wrong.push(`${file}: ${variable}=${value}: ${String(error)}`);
        }
      }
    }
  expect(wrong).toEqual([]);
  expect(checked).toBeGreaterThan(20);
});

it.each(["examples/containers/Containerfile", "examples/systemd/starling.service", "docs/operate/configuration.md"])(
  "%s has the allocator's settings of `starling dev`, and a young generation that fits a small machine",
  (file) => {
    const pairs = [...readFileSync(file, "utf8").matchAll(/\b(MALLOC_\w+|NODE_OPTIONS)=([\w=-]+)/g)];
    expect(Object.fromEntries(pairs.map(([, name, value]) => [name, value]))).toEqual({
      ...ALLOCATOR_VARIABLES,
      NODE_OPTIONS: "--max-semi-space-size=16",
    });
  },
);

it("the chart inherits the image's memory settings, because its own would override those of `settingsFrom`", () => {
  const template = readFileSync("examples/kubernetes/chart/templates/starling.yaml", "utf8");
  expect(template).not.toMatch(/name: *(?:MALLOC_|GLIBC_TUNABLES|NODE_OPTIONS)/);
  const values = readFileSync("examples/kubernetes/chart/values.yaml", "utf8");
  for (const name of Object.keys(ALLOCATOR_VARIABLES)) expect(values).toContain(name);
});

it("`starling dev` keeps the allocator's settings that the user has chosen", () => {
  const chosen = { MALLOC_TRIM_THRESHOLD_: "1", GLIBC_TUNABLES: "glibc.malloc.arena_max=4" };
  expect(withAllocatorDefaults(chosen)).toEqual({ ...ALLOCATOR_VARIABLES, ...chosen });
});

it("the unit lets a node list the addresses of its machine, and write backups where the manual puts them", () => {
  const unit = readFileSync("examples/systemd/starling.service", "utf8");
  expect(/^RestrictAddressFamilies=(.*)/m.exec(unit)?.[1]?.split(" ")).toContain("AF_NETLINK");
  const [, place] = /such as (\/mnt\/\w+)/.exec(readFileSync("docs/operate/backup.md", "utf8")) ?? [];
  expect(unit).toContain(`\nReadWritePaths=-${place}\n`);
});

it.each(["compose.yaml", "two-regions.yaml"])(
  "%s serves S3, and each other gateway once its lines are uncommented",
  (file) => {
    const text = readFileSync(join("examples/containers", file), "utf8");
    const script = readFileSync("examples/containers/balancer.sh", "utf8");
    const gatewaysIn = (yaml: string): string[] => {
      const { balancer, eu, us } = parse(yaml, { merge: true }).services;
      const { NODES: _, ...binds }: Record<string, string> = balancer.environment;
      expect(eu.environment.STARLING_CLUSTER_SEEDS).toContain("us:7002");
      for (const node of [eu, us]) expect(node.environment).toMatchObject(binds);
      for (const [variable, bind] of Object.entries(binds)) {
        expect(balancer.ports).toContain(bind.replace(/.*(:\d+)/, "127.0.0.1$1$1"));
        expect(script).toContain(variable);
      }
      return Object.keys(binds);
    };
    expect(gatewaysIn(text)).toEqual(["STARLING_S3_BIND"]);
    expect(gatewaysIn(text.replace(/# (?=STARLING_|- 127)/g, ""))).toHaveLength(6);
  },
);

it.each([
  ["a new secret", null],
  ["a secret that lies beside the script", "0123456789abcdef0123456789abcdef\n"],
])("./start keeps %s in a folder that only its user can enter", (_, existing) => {
  const folder = mkdtempSync(join(tmpdir(), "starling-start-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  copyFileSync("examples/containers/start", join(folder, "start"));
  if (existing) writeFileSync(join(folder, "secret"), existing);
  // The script ends at the build of the image.
  writeFileSync(join(folder, "npm"), "#!/bin/sh\n", { mode: 0o755 });
  const env = { PATH: `${folder}:${dirname(process.execPath)}:${process.env.PATH}`, COMPOSE: "false" };
  spawnSync("sh", [join(folder, "start")], { env, timeout: 10_000 });
  for (const name of ["compose.yaml", "two-regions.yaml"]) {
    const secret = join(folder, parse(readFileSync(join("examples/containers", name), "utf8")).secrets.cluster.file);
    expect(dirname(secret)).not.toBe(folder);
    expect([dirname(secret), secret].map((path) => statSync(path).mode & 0o777)).toEqual([0o700, 0o644]);
    expect(readFileSync(secret, "utf8")).toMatch(existing ?? /^[0-9a-f]{64}\n$/);
  }
  expect(readdirSync(folder)).not.toContain("secret");
});

/** Runs `./health` with a Compose that answers `starling wait NODE` with the shell command `wait`, in which `$node` is that node. */
function health(wait: string, ...nodes: string[]) {
  const folder = mkdtempSync(join(tmpdir(), "starling-health-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const compose = join(folder, "compose");
  writeFileSync(
    compose,
    `case "$*" in
      *" cluster status") echo "the nodes" ;;
      *" wait "*) until [ "$1" = wait ]; do shift; done; node=$2; ${wait} ;;
      *) exit 64 ;;
    esac`,
  );
  return spawnSync("examples/containers/health", nodes, {
    env: { PATH: process.env.PATH, COMPOSE: `sh ${compose}`, WAIT_SECONDS: "0" },
    encoding: "utf8",
    timeout: 10_000,
  });
}

const READY = 'echo "$node is alive, linked and complete (1 ms)"';

it("./health shows the cluster once eu is ready", () => {
  expect(health(READY)).toMatchObject({ status: 0, stdout: "eu is alive, linked and complete (1 ms)\nthe nodes\n" });
});

it.each([
  ["Compose fails", "echo no link >&2; exit 1", [], "eu"],
  ["Compose ends with 0 although the command failed, as podman-compose does", "echo no link >&2", [], "eu"],
  ["only the first node is ready", `if [ $node = eu ]; then ${READY}; else echo no link; fi`, ["eu", "us"], "us"],
])("./health fails and says why if %s", (_, wait, nodes, late) => {
  const { status, stderr } = health(wait, ...nodes);
  expect(status).toBe(1);
  expect(stderr).toContain(`no link\n${late} is not ready`);
});
