import { expect, it } from "vitest";
import { sendJson } from "../../sim/homes.ts";
import { withBox } from "./box.ts";
import { textsOf } from "./client.ts";

it("each read of a bucket at r=quorum is refused at a node that is cut off, and other buckets go on there", () =>
  withBox(1, async ([eu, us], c) => {
    await sendJson(c, "eu", "PUT", "/v1/policies/box", { show: "lww", w: "quorum", r: "quorum" });
    await Promise.all([eu.ask("PUT /box/k", "old"), eu.ask("PUT /free")]);
    const upload = await eu.begin("/box/k");
    await c.converged();
    c.cutRegion("eu");
    expect(await us.tries("PUT /box/k", "new")).toBe("200");
    const reads = [
      "/box/k",
      "/box/other",
      "/box/k?attributes",
      "/box/k?tagging",
      `/box/k?uploadId=${upload}`,
      "/box",
      "/box?list-type=2",
      "/box?versions",
      "/box?uploads",
      "/box?versioning",
    ].map((path) => eu.tries(`GET ${path}`));
    reads.push(eu.tries("PUT /free/copy", "", { "x-amz-copy-source": "box/k" }), eu.tries("DELETE /box"));
    expect(await Promise.all(reads)).toEqual(reads.map(() => "503 SlowDown"));
    expect(await eu.tries("HEAD /box/k")).toBe("503");
    expect([await eu.tries("PUT /free/k", "a"), await eu.tries("GET /free/k"), await eu.tries("GET /")]).toEqual([
      "200",
      "200",
      "200",
    ]);
  }));

it("at the node's level quorum, reads show each confirmed write of a region to which there is no link", () =>
  withBox(
    2,
    async ([eu, us], c) => {
      c.kernel.cut("eu", "us");
      await eu.ask("PUT /box/a", "a");
      expect((await us.ask("GET /box/a")).text).toBe("a");
      await eu.ask("PUT /box/b", "b");
      expect(textsOf(await us.ask("GET /box"), "Key")).toEqual(["a", "b"]);
      await eu.ask("PUT /more");
      expect(textsOf(await us.ask("GET /"), "Name")).toEqual(["box", "more"]);
    },
    { "consistency.write": "quorum", "consistency.read": "quorum" },
  ));
