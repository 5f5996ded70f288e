import { expect, it } from "vitest";
import { watchRequestRate } from "../../../src/api/listener/request-rate.ts";
import { Chunker } from "../../../src/db/objects/chunker.ts";
import { CHUNK_BYTES } from "../../../src/storage/blobs/manifest.ts";
import { SimKernel } from "../../sim/env.ts";
import { content, md5 } from "./client.ts";

it.each([
  [10, 6],
  [200, 1],
])("beside %i requests a second, an upload has %i chunks under way, and changes none of them", async (rate, most) => {
  const kernel = new SimKernel({ seed: 1 });
  const node = { answered: 0, nowMs: 0 };
  const isBusy = watchRequestRate(node, { monotonicMs: () => node.nowMs });
  Object.assign(node, { answered: rate, nowMs: 1_000 });
  const [sent, stored, counts]: [Buffer, Buffer[], number[]] = [content("a", 12 * CHUNK_BYTES), [], []];
  const put = async (bytes: Uint8Array): Promise<string> => {
    counts.push(counts.length + 1 - stored.length);
    await kernel.sleep(1);
    stored.push(Buffer.from(bytes));
    return md5(bytes).repeat(2);
  };
  const env = { ...kernel.makeEnv({ name: "eu", region: "eu" }).env, isBusy };
  const chunker = new Chunker(env, { put, get: () => Promise.reject(), pin: async () => {} });
  await kernel.run(() =>
    chunker.write(
      (async function* () {
        yield sent;
      })(),
      { mayInline: true },
    ),
  );
  expect([Math.max(...counts), md5(Buffer.concat(stored))]).toEqual([most, md5(sent)]);
});
