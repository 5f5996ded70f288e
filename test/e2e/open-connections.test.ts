import { connect } from "node:net";
import { onTestFinished, test } from "vitest";
import { freePorts, until } from "./cluster.ts";
import { LifeCluster } from "./life.ts";

const GATEWAYS = ["s3", "postgres", "consul", "dns", "hkp"];

test.each(["0", "1"])("each port counts its open connections, with client.threads = %s", async (threads) => {
  const cluster = new LifeCluster(false);
  onTestFinished(() => cluster.stopAll());
  const free = await freePorts(GATEWAYS.length);
  const binds = GATEWAYS.flatMap((name, i) => [`--${name}.bind`, `127.0.0.1:${free[i]}`]);
  const { url, flags } = await cluster.add("eu", [...binds, "--client.threads", threads]);
  await cluster.start("eu");
  const open = async (name: string): Promise<number> => {
    const text = await (await fetch(`${url}/metrics`)).text();
    return Number(new RegExp(`^starling_open_connections\\{port="${name}"\\} (.*)`, "m").exec(text)?.[1]);
  };
  for (const name of [...GATEWAYS, "peer", "client"]) {
    const port = Number(flags[flags.indexOf(`--${name}.bind`) + 1]?.split(":")[1]);
    // The scrapes have connections of their own.
    const slack = name === "client" ? 3 : 0;
    const has = (count: number) => async (): Promise<boolean> => {
      const more = (await open(name)) - count;
      return more >= 0 && more <= slack;
    };
    const sockets = Array.from({ length: 5 }, () => connect(port, "127.0.0.1").on("error", () => {}));
    await until(`${name} has five`, has(5), 20_000);
    for (const socket of sockets) socket.destroy();
    await until(`${name} has none`, has(0), 20_000);
  }
});
