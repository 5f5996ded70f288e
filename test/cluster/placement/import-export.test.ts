import { describe, expect, it, vi } from "vitest";
import { HELD_BYTES_MAX } from "../../../src/db/ranges/import-router.ts";
import { present } from "../../../src/kernel/assert.ts";
import { runningAt, setHome, settled } from "../../sim/homes.ts";
import { beginMove, movesEnded } from "../../sim/moves.ts";
import { clientAt, holdersOfKey, numbered, OUTSIDE, withHome } from "./records-kit.ts";

const fileOf = (bucket: string, keys: readonly string[], value: unknown = 1): string =>
  keys.map((key) => `${JSON.stringify({ bucket, key, type: "register", value })}\n`).join("");

describe("an import and an export over homes", () => {
  it("take all buckets, and outside a home that refuses they fail, or say what they leave out", () =>
    withHome(1, {}, async (c) => {
      const outside = clientAt(c, OUTSIDE);
      const files = ["a", "homed", "homed2", "z"].map((bucket) => fileOf(bucket, numbered(20)));
      expect((await outside("POST /v1/import", files.toReversed().join(""))).json).toMatchObject({ written: 80 });
      await settled(c);
      await c.converged();
      for (const node of c.names) expect((await clientAt(c, node)("GET /v1/export")).text).toBe(files.join(""));

      await setHome(c, "eu", { buckets: ["homed"], regions: { eu: "all" }, shards: 4, outside: "refuse" });
      expect(await outside("GET /v1/export")).toMatchObject({ status: 421, json: { leftOut: ["eu"] } });
      const { text, headers } = await outside("GET /v1/export?partial");
      expect([text, headers.get("starling-left-out")]).toEqual([`${files[0]}${files[3]}`, "eu"]);
      expect((await outside("GET /v1/export?bucket=homed")).status).toBe(421);
      const refused = await outside("POST /v1/import", fileOf("homed", ["new"]));
      expect(refused).toMatchObject({ status: 421, json: { type: "lives-elsewhere", regions: ["eu"], written: 0 } });
    }));

  it("name a shard without a holder; a repetition of the import writes the rest", () =>
    withHome(2, { regions: { eu: 1 } }, async (c) => {
      const [ask, keys] = [clientAt(c, OUTSIDE), numbered(40)];
      const written = keys.filter((key) => !holdersOfKey(c, key).includes("eu2")).length;
      c.crash("eu2", "machine");
      const named = { "idempotency-key": "job" };
      const request = { method: "POST", path: "/v1/import", body: fileOf("homed", keys) };
      const headers = { ...named, "content-type": "application/x-ndjson" };
      const stopped = await c.request(OUTSIDE, { ...request, headers }, { timeoutMs: 120_000 });
      const detail = expect.stringMatching(/shard eu\.\d.*eu2/);
      expect(JSON.parse(await stopped.text())).toMatchObject({ type: "import-stopped", written, detail });
      for (const query of ["", "?bucket=homed"])
        expect(await ask(`GET /v1/export${query}`)).toMatchObject({ status: 503, json: { type: "no-holder", detail } });
      c.start("eu2");
      expect((await ask("POST /v1/import", request.body, named)).json).toMatchObject({ written: 40 });
      expect((await ask("GET /v1/export?bucket=homed")).text).toBe(request.body);
    }));

  it("go on while their bucket moves into a home", () =>
    withHome(4, {}, async (c) => {
      const ask = clientAt(c, OUTSIDE);
      const parts = [fileOf("b", numbered(7, "a"), "x".repeat(400_000))];
      await ask("POST /v1/import", parts[0]);
      const { body } = await c.request(OUTSIDE, { method: "GET", path: "/v1/export?bucket=b&prefix=a" });
      const reader = present(body, "an export has a body").getReader();
      let page = await reader.read();

      await beginMove(c, "eu1", "eu");
      await c.until(() => runningAt(c, OUTSIDE).plane.state?.moves.get("b")?.phase === "closing", 60_000, "closing");
      parts.push(fileOf("b", numbered(20, "b")));
      expect((await ask("POST /v1/import", parts[1])).json).toEqual({ written: 20, empty: 0, refused: 0, errors: [] });
      await movesEnded(c);

      const asked = vi.spyOn(runningAt(c, OUTSIDE).placement.shardRpc, "call");
      let text = "";
      for (; page.value; page = await reader.read()) text += new TextDecoder().decode(page.value);
      expect([text === parts[0], asked.mock.calls.length > 0]).toEqual([true, true]);
      expect((await ask("GET /v1/export?prefix=b")).text).toBe(parts[1]);
    }));

  it("hold only some of a large file in memory, and the export goes on when its holder dies", () =>
    withHome(3, { shards: 32 }, async (c) => {
      const keys = numbered(192);
      const file = keys.map((key) => fileOf("homed", [key], key.repeat(13_000))).join("");
      const { placement } = runningAt(c, OUTSIDE);
      const routed = vi.spyOn(placement, "shardOf");
      const bytes = { written: 0, mostHeld: 0 };
      const ask = placement.shardRpc.call.bind(placement.shardRpc);
      vi.spyOn(placement.shardRpc, "call").mockImplementation(async (shard, question) => {
        const reached = await ask(shard, question);
        const linesRead = new Set(routed.mock.calls.map(([{ key }]) => key)).size;
        bytes.mostHeld = Math.max(bytes.mostHeld, (linesRead * file.length) / keys.length - bytes.written);
        bytes.written += question.bytes?.length ?? 0;
        return reached;
      });
      expect((await clientAt(c, OUTSIDE)("POST /v1/import", file)).json).toMatchObject({ written: keys.length });
      expect(file.length).toBeGreaterThan(1.4 * HELD_BYTES_MAX);
      expect(bytes.mostHeld).toBeLessThan(HELD_BYTES_MAX + 2 ** 18);

      await settled(c);
      const exported = await c.request(OUTSIDE, { method: "GET", path: "/v1/export?bucket=homed" });
      let got = "";
      for await (const page of present(exported.body, "an export has a body")) {
        if (got === "") c.crash("eu1", "machine");
        got += new TextDecoder().decode(page);
      }
      expect([got.length, got === file]).toEqual([file.length, true]);
    }));
});
