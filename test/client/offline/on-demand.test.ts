import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "rolldown";
import { expect, onTestFinished, test } from "vitest";
import type { openOn } from "../../../src/client/offline/offline.ts";
import type { AttachmentEdit } from "../../../src/client/types.ts";
import { type Copy, deviceKit, type Kit, problem, restoredEmpty } from "./kit.ts";

// A page that can't fetch the part of the library which is loaded on demand.

const CLIENT = fileURLToPath(new URL("../../../src/client/", import.meta.url));

/** Makes the kit open copies with a bundle that lacks this part, as the package splits it. Returns a function that supplies the part. */
async function withoutPart(kit: Kit): Promise<() => void> {
  const folder = mkdtempSync(join(tmpdir(), "starling-on-demand-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const resolveId = (id: string, importer?: string): { id: string; external: true } | null => {
    const [, name] = /\/(errors|legacy\/wire)\.ts$/.exec(id) ?? [];
    return name && importer ? { id: name === "errors" ? "./errors.mjs" : "./part.mjs", external: true } : null;
  };
  const codeOf = async (source: string): Promise<string> => {
    const plugins = [{ name: "other files", resolveId }];
    return (await build({ input: CLIENT + source, plugins, makeAbsoluteExternalsRelative: false, write: false }))
      .output[0].code;
  };
  writeFileSync(join(folder, "errors.mjs"), await codeOf("errors.ts"));
  writeFileSync(join(folder, "entry.mjs"), await codeOf("offline/offline.ts"));
  kit.openOn = (await import(join(folder, "entry.mjs"))).openOn as typeof openOn;
  const part = await codeOf("offline/legacy/wire.ts");
  return () => writeFileSync(join(folder, "part.mjs"), part);
}

const untilStuck = (kit: Kit, copy: Copy): Promise<void> =>
  kit.until(copy, () => copy.why?.includes("a part of the library can't be loaded"));

test("a copy starts and sends without the part, and a refused edit waits for it", async () => {
  const kit = await deviceKit();
  const supply = await withoutPart(kit);
  const copy = await kit.opened({ version: 1 });
  await copy.at("count/a").edit((it) => it.increment());
  await kit.settled(copy);
  kit.fate = ({ body }) => body && problem(422, "invalid-record");
  await copy.at("count/a").edit((it) => it.increment());
  await untilStuck(kit, copy);
  expect([copy.unsent.length, copy.refused]).toEqual([1, []]);
  supply();
  await kit.until(copy, () => copy.refused.length > 0);
  kit.fate = () => undefined;
  await copy.refused[0]?.again();
  await kit.settled(copy);
  expect([await kit.shop.at("count/a").get(), copy.refused]).toEqual([2, []]);
});

test("a restore changes nothing on the device until the part is there", async () => {
  const kit = await deviceKit();
  const before = await kit.opened();
  await before.at("note/a").set("mine");
  await kit.settled(before);
  before.tab.kill();
  const restored = await restoredEmpty(kit);
  restored.fate = ({ path }) => (path.includes("since=") ? problem(400, "bad-feed") : undefined);
  const supply = await withoutPart(restored);
  const copy = await restored.open();
  await untilStuck(restored, copy);
  expect([copy.entries(), copy.refused]).toEqual([[["note/a", "mine"]], []]);
  supply();
  await restored.until(copy, () => copy.status === "live");
  expect([copy.entries(), copy.refused.map(({ slug }) => slug)]).toEqual([[], ["restored"]]);
});

test("without a connection and without the part, old edits are upgraded and an attached file shows", async () => {
  const kit = await deviceKit();
  await withoutPart(kit);
  const old = await kit.opened({ version: 1 });
  await kit.goOffline(old);
  await old.at("note/old").edit((it) => (it as unknown as AttachmentEdit).attach(new Blob(["score"])));
  old.tab.kill();
  const copy = await kit.open({ version: 2, upgrade: (parts) => parts.map((part) => ({ ...part, key: "note/new" })) });
  const record = copy.at("note/new");
  expect(await (await record.download(record.now as never)).text()).toBe("score");
  const other = { ...(record.now as object), $file: "another" };
  await expect(record.download(other as never)).rejects.toMatchObject({ slug: "no-answer" });
});
