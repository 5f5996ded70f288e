import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { readFile } from "../../src/cli/apply/read-file.ts";
import { ANSWER_MS, MAIN, until } from "./cluster.ts";
import { freeBase, startDev } from "./dev-cluster.ts";

// A project with starling.config.ts, its own files and its own packages, under `starling dev`.

// The project's imports have single quotes, so that tidy.test.ts doesn't take them for imports of this file.
const CONFIG = (issuer: string, more = ""): string => `
import { defineApp } from 'starlingdb/app';
import { order } from './src/order';
console.log("a line of the program");
export default defineApp({
  buckets: { app: { records: { "order/": order } } },
  roles: { member: ["write:app/order/{sub}/"], ${more} },
  issuers: { login: { url: "${issuer}", audiences: ["app"], roles: ["member"] } },
});
`;
const ORDER = (limits = "./limits.js"): string => `import { map } from 'starlingdb/app';
import { z } from 'zod';
import { TITLE_MAX } from '${limits}';
export const order = map({ title: z.string().max(TITLE_MAX as number) });
`;

function makeProject(): { folder: string; save(name: string, text: string): void } {
  const folder = mkdtempSync(join(tmpdir(), "starling-apply-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  /** Saves by renaming, as many editors do. */
  const save = (name: string, text: string): void => {
    const file = join(folder, name);
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(`${file}~`, text);
    renameSync(`${file}~`, file);
  };
  save("package.json", '{"type":"module"}');
  save("node_modules/starlingdb/package.json", '{"type":"module","exports":{"./app":"./app.js"}}');
  save(
    "node_modules/starlingdb/app.js",
    `export * from "${new URL("../../dist/src/client/app/index.js", import.meta.url)}";`,
  );
  symlinkSync(fileURLToPath(new URL("../../node_modules/zod", import.meta.url)), join(folder, "node_modules/zod"));
  return { folder, save };
}

test("starling dev applies starling.config.ts before it is ready, and after each change of its files", async () => {
  const { folder, save } = makeProject();
  let issuerRequests = 0;
  const declared = createServer((_, response) => response.end(String(++issuerRequests)));
  onTestFinished(() => void declared.close());
  await once(declared.listen(0, "127.0.0.1"), "listening");
  const issuer = `http://127.0.0.1:${(declared.address() as AddressInfo).port}`;
  save("starling.config.ts", CONFIG(issuer, 'extra: ["read"]'));
  save("src/order.ts", ORDER());
  save("src/limits.js", "export const TITLE_MAX = 5;");
  const base = await freeBase();
  const dev = await startDev(process.execPath, [MAIN, "dev", "--ports", String(base)], folder);
  onTestFinished(async () => {
    dev.child.kill();
    await dev.ended;
  });
  let printed = "";
  for (const stream of [dev.child.stdout, dev.child.stderr])
    stream?.on("data", (bytes: Buffer) => {
      printed += bytes.toString();
    });
  /** Returns what was printed up to the result of the run that the change has started. */
  const afterSaving = async (name: string, text: string): Promise<string> => {
    printed = "";
    save(name, text);
    await until(`a result for ${name}`, async () => /^\{"file".*\n/m.test(printed), ANSWER_MS);
    return printed;
  };
  const { access_token: token } = (await (await fetch(`http://127.0.0.1:${base + 9}/token?name=ada`)).json()) as {
    access_token: string;
  };
  const statuses = (key: string, title: string): Promise<number[]> => {
    const request = {
      method: "PUT",
      headers: { authorization: `Bearer ${token}`, "content-type": "application/json" },
      body: JSON.stringify({ title }),
    };
    return Promise.all(
      dev.urls.map(async (url, at) => (await fetch(`${url}/v1/kv/app/order/${key}/${at}`, request)).status),
    );
  };
  const [ok, forbidden, invalid] = [
    await statuses("ada", "short"),
    await statuses("bob", "short"),
    await statuses("ada", "too long"),
  ];
  expect([ok.every((status) => status < 300), forbidden, invalid]).toEqual([true, [403, 403, 403], [422, 422, 422]]);

  expect(await afterSaving("src/limits.js", "export const TITLE_MAX = 2;")).toContain("narrower limit maxLength 2");
  expect(await statuses("ada", "short")).toEqual([422, 422, 422]);
  expect(await afterSaving("src/order.ts", `${ORDER()}const broken = ;`)).toContain(`order.ts, line 5: `);
  expect(await afterSaving("src/order.ts", ORDER("./later.js"))).toContain("Cannot find module './later.js'");
  expect(await afterSaving("src/later.ts", "export const TITLE_MAX: number = 9;")).toContain('"applied":true');
  expect(await afterSaving("starling.config.ts", CONFIG(issuer, 'bad: ["reed"]'))).toContain(
    "starling.config.ts: roles.bad[0]: ",
  );
  expect(await afterSaving("starling.config.ts", CONFIG(issuer))).toContain('{"place":"roles.extra","action":"remove"');
  expect(issuerRequests).toBe(0);

  // The trial issuer and its role are no part of an export, and the program's own output doesn't disturb JSON.
  const starling = async (...words: string[]): Promise<unknown> =>
    JSON.parse(
      (
        await promisify(execFile)(process.execPath, [MAIN, ...words, "--json", "--node", dev.urls[0] ?? ""], {
          cwd: folder,
        })
      ).stdout,
    );
  expect(await starling("config", "export")).toEqual({
    buckets: expect.anything(),
    roles: { member: ["write:app/order/{sub}/"] },
  });
  // The trial issuer also stands in for the declared issuers in `starling apply`.
  expect(await starling("apply", "--check")).toMatchObject({ changes: [] });
  save("plain.mjs", 'console.log("hello"); export default await Promise.resolve({ roles: { other: ["read"] } });');
  expect(await starling("apply", "plain.mjs", "--dry-run")).toMatchObject({
    applied: false,
    changes: [{ place: "roles.other" }],
  });
  save("named.mts", "export const roles: object = {};");
  await expect(starling("apply", "named.mts")).rejects.toThrow("named.mts: the file has no default export");
});

test("a configuration file that never ends is stopped", async () => {
  const { folder, save } = makeProject();
  save("endless.mjs", "for (;;);");
  await expect(readFile(join(folder, "endless.mjs"), { timeoutMs: 100 })).rejects.toThrow(
    "no configuration within 100ms",
  );
});
