import { describe, expect, it } from "vitest";
import { startNode } from "../../src/node/node.ts";
import type { Env } from "../../src/runtime/env/env.ts";
import { closeAll } from "../../src/storage/close-all.ts";
import { SimKernel } from "../sim/env.ts";
import { configOf, put } from "./cluster.ts";

const HOST = "10.1.0.1";

function aNode(seed: number) {
  const kernel = new SimKernel({ seed });
  const node = kernel.makeEnv({ name: "eu", region: "eu", host: HOST });
  return { kernel, node, config: configOf("eu", new Map([["eu", HOST]])) };
}

/** Rejects while anything of the node is left: its disk, its ports. */
async function expectAllFree({ disk, network }: Env): Promise<void> {
  await (await disk.openStore("/data")).close();
  for (const port of [7001, 7003]) await (await network.listen({ host: HOST, port }, () => {})).close();
  await (await network.bindDatagrams({ host: HOST, port: 7002 }, () => {})).close();
}

describe("a node that stops", () => {
  it("closes everything also when its last save fails, and says that it failed", async () => {
    const { kernel, node, config } = aNode(1);
    await kernel.run(async () => {
      const running = await startNode(config, node.env);
      let failed: string | undefined;
      void running.failed.then((reason) => {
        failed = reason;
      });
      await expect(expectAllFree(node.env)).rejects.toThrow("in use");
      // What it knows of its cluster is kept by then: the last save is the next commit.
      await kernel.sleep(10_000);
      await running.replica.write(put("k", "v"));
      node.disk.failNextCommit("data");
      await expect(running.stop()).rejects.toThrow("this node's storage failed");
      expect(failed).toMatch(/unknown state after a failed commit .*fsync failed.*so this node stops/);
      await expectAllFree(node.env);
    });
  });

  it("closes everything when it never came up, and says why it did not", async () => {
    const { kernel, node, config } = aNode(2);
    const openStore = async (dir: string) => {
      const store = await node.env.disk.openStore(dir);
      const close = store.close.bind(store);
      return Object.assign(store, { close: () => close().then(() => Promise.reject(new Error("the store failed"))) });
    };
    await kernel.run(async () => {
      await node.env.network.bindDatagrams(config.gossip.bind, () => {});
      const env = { ...node.env, disk: { ...node.env.disk, openStore } };
      const problems: unknown = await startNode(config, env).catch((error: unknown) => error);
      expect(problems).toBeInstanceOf(AggregateError);
      expect(String(problems)).toMatch(/in use.*; then: the store failed/);
      await (await node.env.disk.openStore("/data")).close();
    });
  });
});

describe("a node whose store fails otherwise than in a commit", () => {
  it("takes no more writes, says why it has to stop, and can", async () => {
    const { kernel, node, config } = aNode(3);
    let failStore: (error: Error) => void = () => {};
    const failed = new Promise<Error>((resolve) => {
      failStore = resolve;
    });
    const openStore = async (dir: string) => Object.assign(await node.env.disk.openStore(dir), { failed });
    await kernel.run(async () => {
      const running = await startNode(config, { ...node.env, disk: { ...node.env.disk, openStore } });
      await running.replica.write(put("k", "v"));
      failStore(new Error("a read failed: so it goes"));
      expect(await running.failed).toBe("a read failed: so it goes");
      expect(running.replica.status()).toMatchObject({ ready: false, failed: "a read failed: so it goes" });
      await expect(running.replica.write(put("k", "w"))).rejects.toThrow("stopped writing: a read failed");
      await running.stop();
      await expectAllFree(node.env);
    });
  });
});

describe("closers", () => {
  const failing = (reason: string) => async () => {
    throw new Error(reason);
  };

  it("run in order, each when the one before is done, whatever became of it", async () => {
    const seen: string[] = [];
    const closers = ["a", "b"].flatMap((name) => [
      async () => {
        seen.push(`${name} begins`);
        await Promise.resolve();
        seen.push(`${name} ends`);
      },
      failing(name),
    ]);
    await expect(closeAll(closers)).rejects.toThrow("a; then: b");
    expect(seen).toEqual(["a begins", "a ends", "b begins", "b ends"]);
  });

  it("reject with the one thing that went wrong as it is, and with all when there are several", async () => {
    const only = new Error("only");
    await expect(closeAll([() => Promise.reject(only), () => {}])).rejects.toBe(only);
    await expect(closeAll([() => {}], [only])).rejects.toBe(only);
    await expect(closeAll([failing("second")], [only])).rejects.toMatchObject({ errors: [only, expect.any(Error)] });
    await closeAll([() => {}]);
  });
});
