import { type ChildProcess, execFile, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { statSync, writeFileSync } from "node:fs";
import { createServer, type Server } from "node:http";
import { connect } from "node:net";
import { join } from "node:path";
import { promisify } from "node:util";
import Consul from "consul";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { STREAMS_MAX } from "../../src/api/consul/dns.ts";
import { ClientRecord, versionOf } from "./client-record.ts";
import { freePorts, MAIN, RealCluster, until } from "./cluster.ts";
import { starlingNow } from "./command.ts";
import { missing, pause } from "./faults.ts";
import { regionOf } from "./homes-kit.ts";

// npm's client of Consul, dig, HAProxy and Traefik against two nodes in one region and one in another.

const lacking = missing("dig", "haproxy");
if (lacking) console.warn(`the clients of services are skipped: ${lacking} missing`);
const lacksTraefik = lacking || missing("traefik");
if (lacksTraefik) console.warn(`Traefik is skipped: ${lacksTraefik} missing`);

const SLOW = { timeout: 30_000, interval: 250 };
const EU = ["eu1", "eu2"];

function recordOf(name: string, version: () => string | undefined): ClientRecord {
  return new ClientRecord({ of: "Services", name, isOfGateway: true }, lacking ? null : (version() ?? null));
}
const versionIn =
  (program: string, flag = "-v") =>
  (): string | undefined =>
    /\d+\.\d+/.exec(spawnSync(program, [flag], { encoding: "utf8" }).output.join(""))?.[0];
const npmRecord = recordOf("consul (npm)", () => versionOf("consul"));
const digRecord = recordOf("dig", versionIn("dig"));
const proxyRecord = recordOf("HAProxy", versionIn("haproxy"));
const traefikRecord = recordOf("Traefik", lacksTraefik ? () => undefined : versionIn("traefik", "version"));

describe.skipIf(lacking)("services (skipped without dig and haproxy)", () => {
  let cluster: RealCluster;
  const traefiks: ChildProcess[] = [];
  let haproxy: ChildProcess | undefined;
  const ports = new Map<string, { readonly consul: number; readonly dns: number }>();
  const servers = new Set<Server>();
  const portsOf = (node: string): { consul: number; dns: number } => ports.get(node) ?? { consul: 0, dns: 0 };
  const consulAt = (node: string): Consul => new Consul({ host: "127.0.0.1", port: portsOf(node).consul });
  const start = (node: string): Promise<unknown> =>
    cluster.start(node, {
      STARLING_CONSUL_BIND: `127.0.0.1:${portsOf(node).consul}`,
      STARLING_DNS_BIND: `127.0.0.1:${portsOf(node).dns}`,
    });

  beforeAll(async () => {
    cluster = await RealCluster.make([...EU, "us1"], { regionOf, secured: false });
    for (const { name } of cluster.nodes) {
      const [consul = 0, dns = 0] = await freePorts(2);
      ports.set(name, { consul, dns });
    }
    await Promise.all([...ports.keys()].map(start));
    await cluster.founded();
  });
  afterAll(async () => {
    for (const proxy of [haproxy, ...traefiks]) proxy?.kill("SIGKILL");
    for (const server of servers) server.close().closeAllConnections();
    await cluster.stopAll();
  });

  async function dig(node: string, ...args: string[]): Promise<string> {
    return (
      await promisify(execFile)("dig", ["@127.0.0.1", "-p", String(portsOf(node).dns), ...args], { maxBuffer: 2 ** 24 })
    ).stdout;
  }
  const lines = (text: string): string[] => text.split("\n").filter(Boolean).sort();

  /** A web server that answers with its own name, at a port of its own. */
  async function serve(id: string, port?: number): Promise<{ readonly port: number; stop(): void }> {
    const at = port ?? (await freePorts(1))[0] ?? 0;
    const server = createServer((_, response) => response.end(id));
    servers.add(server);
    await once(server.listen(at, "127.0.0.1"), "listening");
    return { port: at, stop: () => server.close().closeAllConnections() };
  }

  const registerWeb = (node: string, id: string, port: number): Promise<unknown> => {
    const check = { name: "answers", http: `http://localhost:${port}/`, interval: "1s", timeout: "1s" };
    return consulAt(node).agent.service.register({ name: "web", id, address: "127.0.0.1", port, check });
  };

  test("a client registers in one region, and its watch in another region hears of each change", async () => {
    const [eu, us] = [consulAt("eu1"), consulAt("us1")];
    const heard: string[] = [];
    const watch = us.watch({ method: us.health.service, options: { service: "mail", dc: "eu", passing: "true" } });
    watch.on("change", (all: { Service: { ID: string } }[]) => heard.push(all.map(({ Service }) => Service.ID).join()));
    watch.on("error", (error: Error) => heard.push(error.message));
    await expect.poll(() => heard, SLOW).toEqual([""]);
    const check = { name: "alive", ttl: "1m", timeout: "1s" };
    await eu.agent.service.register({
      name: "mail",
      id: "mail/1",
      address: "::1",
      port: 25,
      tags: ["Smtp"],
      meta: { v: "1" },
      check,
    });
    await eu.agent.check.pass({ id: "service:mail/1" });
    await expect.poll(() => heard.at(-1), SLOW).toBe("mail/1");
    expect(await us.catalog.service.nodes({ service: "mail", dc: "eu", tag: "smtp" })).toMatchObject([
      { ServicePort: 25, Node: "eu1" },
    ]);
    expect([await us.catalog.datacenters(), await eu.catalog.services()]).toEqual([["us", "eu"], { mail: ["Smtp"] }]);
    expect(Object.keys({ ...(await eu.agent.services()), ...(await eu.agent.checks()) })).toEqual([
      "mail/1",
      "service:mail/1",
    ]);
    expect([(await eu.catalog.node.list()).length, (await eu.agent.members()).length]).toEqual([2, 2]);
    expect(await dig("us1", "+short", "smtp.MAIL.service.eu.consul", "AAAA")).toBe("::1\n");
    await consulAt("eu2").agent.service.deregister("mail/1");
    await expect.poll(() => heard.at(-1), SLOW).toBe("");
    watch.end();
    expect(new Set(heard)).toEqual(new Set(["", "mail/1"]));
    for (const what of ["register", "deregister", "TTL checks", "`health.service`", "the catalog", "watches"])
      npmRecord.works(what);
    npmRecord.differs("any node of the region takes heartbeats and deregistrations");
    await expect(eu.session.create()).rejects.toMatchObject({ statusCode: 501 });
    await expect(eu.kv.get("a")).rejects.toMatchObject({ statusCode: 501 });
    npmRecord.lacks("sessions, keys");
  });

  test.skipIf(lacksTraefik)("Traefik follows instances that die and come, by polling and by watching", async () => {
    const fronts = await freePorts(2);
    // With an hour between polls, only a watch can bring a change in time.
    for (const [i, way] of [["refreshinterval=1s"], ["watch=true", "refreshinterval=1h"]].entries()) {
      const flags = [
        "global.checknewversion=false",
        "global.sendanonymoususage=false",
        "providers.providersthrottleduration=100ms",
        `entrypoints.web.address=127.0.0.1:${fronts[i]}`,
        ...[`endpoint.address=127.0.0.1:${portsOf("eu1").consul}`, ...way].map(
          (flag) => `providers.consulcatalog.${flag}`,
        ),
      ];
      traefiks.push(
        spawn(
          "traefik",
          flags.map((flag) => `--${flag}`),
          { stdio: "ignore", cwd: cluster.dir },
        ),
      );
    }
    const answersAt = async (port: number): Promise<string> => {
      const get = (): Promise<string> => fetch(`http://127.0.0.1:${port}/`).then((answer) => answer.text(), String);
      return [...new Set(await Promise.all(Array.from({ length: 6 }, get)))].sort().join();
    };
    const areUsed = (ids: string): Promise<void> =>
      expect.poll(() => Promise.all(fronts.map(answersAt)), SLOW).toEqual([ids, ids]);
    // Without an id of its own, each instance has the id `shop`.
    const tags = ["traefik.http.routers.shop.rule=PathPrefix(`/`)"];
    const come = async (node: string): Promise<{ readonly port: number; stop(): void }> => {
      const app = await serve(node);
      const check = { name: "answers", http: `http://127.0.0.1:${app.port}/`, interval: "1s", timeout: "10s" };
      await consulAt(node).agent.service.register({ name: "shop", port: app.port, tags, check });
      return app;
    };
    const [first, second] = [await come("eu1"), await come("eu2")];
    await areUsed("eu1,eu2");
    second.stop();
    await areUsed("eu1");
    const { port } = await serve("unchecked");
    await consulAt("eu2").agent.service.register({ name: "shop", id: "unchecked", port, tags });
    await areUsed("eu1,unchecked");
    await serve("eu2", second.port);
    first.stop();
    await areUsed("eu2,unchecked");
    await consulAt("eu2").agent.service.deregister("unchecked");
    await areUsed("eu2");
    for (const traefik of traefiks) traefik.kill("SIGKILL");
    for (const node of ["eu1", "eu2"]) await consulAt(node).agent.service.deregister("shop");
    traefikRecord.works("instances that die and come, by polling and with `watch=true`, equal ids at several nodes");
  });

  test("dig gets 300 instances over UDP and TCP, and can tell an unknown name from an unhealthy one", async () => {
    const addresses = Array.from({ length: 300 }, (_, n) => `10.0.${n >> 8}.${n & 255}`);
    await Promise.all(
      addresses.map((address, n) =>
        consulAt(EU[n % EU.length] as string).agent.service.register({
          name: "many",
          id: `many-${n}`,
          address,
          port: 80,
        }),
      ),
    );
    await consulAt("eu1").agent.service.register({ name: "ill", check: { name: "alive", ttl: "1m", timeout: "1s" } });
    await cluster.converged();
    for (const way of ["+notcp", "+tcp"]) {
      expect(lines(await dig("eu2", way, "+short", "many.service.consul"))).toEqual(addresses.toSorted());
      expect(
        lines(await dig("eu2", way, "+noall", "+answer", "+additional", "_many._tcp.service.consul", "SRV")),
      ).toHaveLength(600);
    }
    expect(await dig("eu2", "+ignore", "+noedns", "many.service.consul", "SRV")).toMatch(
      /flags: qr aa tc.*ANSWER: [1-9]/,
    );
    const names = [
      "ill.service.consul",
      "nobody.service.consul",
      "example.org",
      "service.consul",
      "eu2.node.consul",
      "0a000001.addr.eu.consul",
    ];
    const heads = await Promise.all(
      names.map(async (name) =>
        /status: (\w+).*\n.*ANSWER: (\d)/
          .exec(await dig("eu2", name))
          ?.slice(1)
          .join(" "),
      ),
    );
    expect(heads).toEqual(["NOERROR 0", "NXDOMAIN 0", "REFUSED 0", "NOERROR 0", "NOERROR 1", "NOERROR 1"]);
    for (const what of ["A", "AAAA", "SRV", "tags and datacenters in names", "300 instances over UDP and TCP"])
      digRecord.works(what);
    digRecord.lacks("names outside `consul.`");
    digRecord.differs("an answer has all healthy instances and not three");
    const sockets = Array.from({ length: STREAMS_MAX + 1 }, () =>
      connect(portsOf("eu1").dns, "127.0.0.1")
        .on("error", () => {})
        .resume(),
    );
    await expect.poll(() => sockets.filter(({ closed }) => closed).length, SLOW).toBe(1);
    for (const socket of sockets) socket.destroy();
  });

  test("HAProxy follows a service that moves, dies and returns, and a restart of each node", async () => {
    const [front = 0, stats = 0] = await freePorts(2);
    const startProxy = (sections: string): ChildProcess => {
      const config = join(cluster.dir, "haproxy.cfg");
      writeFileSync(config, commonConfig(EU.map((node) => portsOf(node).dns)) + sections);
      return spawn("haproxy", ["-db", "-f", config], { stdio: "ignore" });
    };
    // Resolving 300 instances every second is expensive, so that proxy stops as soon as it has them all.
    haproxy = startProxy(manyConfig(stats));
    const used = async (): Promise<number> =>
      (await (await fetch(`http://127.0.0.1:${stats}/;csv`)).text()).match(/^many,many\d+,.*,no check,/gm)?.length ?? 0;
    await expect.poll(used, SLOW).toBe(300);
    haproxy.kill("SIGKILL");

    const web = await Promise.all(EU.map((node) => serve(`web-${node}`)));
    for (const [i, node] of EU.entries()) await registerWeb(node, `web-${node}`, web[i]?.port ?? 0);
    haproxy = startProxy(webConfig(front));
    const get = async (): Promise<string | null> => {
      const response = await fetch(`http://127.0.0.1:${front}/`).catch(() => null);
      const text = await response?.text().catch(() => null);
      return response?.ok ? (text ?? null) : null;
    };
    const answering = async (): Promise<string> =>
      [...new Set(await Promise.all(Array.from({ length: 12 }, get)))].sort().join();
    const areUsed = (...ids: string[]): Promise<void> =>
      expect.poll(answering, SLOW).toBe(ids.map((id) => `web-${id}`).join());
    await areUsed(...EU);
    const load = { sent: 0, failed: 0, failedAgain: 0, isOver: false };
    const loading = (async () => {
      for (; !load.isOver; load.sent++, await pause(50)) {
        if (await get()) continue;
        load.failed += 1;
        await pause(500);
        if (!(await get())) load.failedAgain += 1;
      }
    })();
    await cluster.kill("eu2");
    for (const node of ["eu1", "us1"])
      await expect
        .poll(async () => lines(await dig(node, "+short", "web.service.eu.consul", "SRV")).length, SLOW)
        .toBe(1);
    await areUsed("eu1");
    await start("eu2");
    await areUsed(...EU);
    for (const node of EU) {
      await cluster.kill(node, "SIGTERM");
      await start(node);
      await until(
        `${node} is ready`,
        async () => (await fetch(`${cluster.node(node).url}/health/ready`)).ok,
        SLOW.timeout,
      );
      await areUsed(...EU);
    }
    expect(load.failed).toBe(0);
    await registerWeb("eu1", "web-eu1", (await serve("web-moved")).port);
    web[0]?.stop();
    await areUsed("eu2", "moved");
    web[1]?.stop();
    await expect.poll(async () => lines(await dig("eu1", "+short", "web.service.consul", "SRV")).length, SLOW).toBe(1);
    await serve("web-eu2", web[1]?.port);
    await areUsed("eu2", "moved");
    load.isOver = true;
    await loading;
    console.log(`through HAProxy: ${load.sent} requests, ${load.failed} failed, ${load.failedAgain} of them again`);
    expect(load.failedAgain).toBe(0);
    npmRecord.works("HTTP checks");
    proxyRecord.works(
      "`server-template` with 300 instances, instances that move, die and return, a restart of each node without a failed request",
    );
  });

  test("operators see services in the CLI and in SQL, and `starling lock` runs one program at a time", async () => {
    const env = { STARLING_NODE: cluster.node("us1").url };
    expect(starlingNow(env, ["services", "ill"]).stdout).toMatch(/\nill\teu\till\t127\.0\.0\.1:0\tcritical\teu1\t/);
    expect(starlingNow(env, ["services", "table"]).code).toBe(0);
    const sql = "SELECT count(*) AS n FROM services WHERE name = 'many' AND status = 'passing'";
    await expect.poll(() => starlingNow(env, ["query", sql]).stdout, SLOW).toBe("n\n300\n");
    const file = join(cluster.dir, "turns");
    const lock = (node: string, ...args: string[]): Promise<unknown> =>
      promisify(execFile)(process.execPath, [MAIN, "--node", cluster.node(node).url, "lock", "job", ...args]);
    await Promise.all(
      ["eu1", "us1"].map((node) =>
        lock(node, "--wait", "--", "sh", "-c", `echo in >> ${file}; sleep 1; echo out >> ${file}`),
      ),
    );
    expect(spawnSync("cat", [file], { encoding: "utf8" }).stdout).toBe("in\nout\nin\nout\n");
    // The script's command outlives the script, and ignores SIGTERM.
    const work = `sh -c 'trap "" TERM; exec >/dev/null 2>&1; for i in $(seq 300); do echo >> ${file}; sleep 0.1; done'`;
    const kill = `kill -9 ${cluster.node("us1").process?.pid}; ${work}; true`;
    await expect(lock("us1", "--ttl", "4s", "--", "sh", "-c", kill)).rejects.toMatchObject({
      code: 6,
      stderr: expect.stringContaining("could not be renewed"),
    });
    const { size } = statSync(file);
    await pause(500);
    expect(statSync(file).size).toBe(size);
  });
});

/** The resolvers here and the backend `web` are those of docs/protocols/services.md. */
function commonConfig(dnsPorts: readonly number[]): string {
  return `global
  maxconn 100
  nbthread 1
defaults
  mode http
  timeout connect 1s
  timeout client 5s
  timeout server 5s
resolvers starling
${dnsPorts.map((port) => `  nameserver n${port} 127.0.0.1:${port}`).join("\n")}
  accepted_payload_size 65535
  hold obsolete 1s
`;
}

function webConfig(front: number): string {
  return `frontend front
  bind 127.0.0.1:${front}
  default_backend web
backend web
  option redispatch 1
  server-template web 10 _web._tcp.service.consul resolvers starling resolve-opts allow-dup-ip init-addr none
`;
}

function manyConfig(stats: number): string {
  return `frontend stats
  bind 127.0.0.1:${stats}
  stats enable
  stats uri /
backend many
  server-template many 300 _many._tcp.service.consul resolvers starling init-addr none
`;
}
