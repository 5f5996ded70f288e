import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll } from "vitest";
import { describeEnv } from "../../../src/runtime/env/env.test-kit.ts";
import type { Log } from "../../../src/runtime/env/env.ts";
import { makeRealEnv } from "../../../src/runtime/env/real/env.ts";
import { SimKernel } from "../../sim/env.ts";

const silentLog: Log = { info() {}, warn() {}, error() {}, debug() {}, child: () => silentLog };

const directory = mkdtempSync(join(tmpdir(), "starling-world-"));
afterAll(() => rmSync(directory, { recursive: true }));
let count = 0;

describeEnv("the real World", () => ({
  left: makeRealEnv({ log: silentLog }),
  right: makeRealEnv({ log: silentLog }),
  rightHost: "127.0.0.1",
  silent: { host: "192.0.2.1", port: 7001 }, // TEST-NET-1
  dataDir: join(directory, String(count++)),
  fetch: (request) => fetch(request),
  run: (body) => body(),
}));

let seed = 1;

describeEnv("the simulated World", () => {
  const kernel = new SimKernel({ seed: seed++ });
  const right = kernel.makeEnv({ name: "right", region: "us" });
  return {
    left: kernel.makeEnv({ name: "left", region: "eu" }).env,
    right: right.env,
    rightHost: right.host,
    silent: { host: "192.0.2.1", port: 7001 },
    dataDir: "data",
    fetch: (request) => {
      const { hostname, port } = new URL(request.url);
      return kernel.httpFetch({ host: hostname, port: Number(port) }, request);
    },
    run: (body) => kernel.run(body),
  };
});
