import { expect, it } from "vitest";
import { FRAGMENT_BYTES_MIN as MIN, PART_BYTES, PARTS_MAX } from "../../../src/db/values/file-values.ts";
import { content, md5 } from "../../api/s3/client.ts";
import { placesWith, sweepAll } from "../../api/s3/homes-kit.ts";
import { startOne } from "../../cluster/control-plane/clusters.ts";
import { nodesIn, setHome } from "../../sim/homes.ts";
import { attachOp, hashesOf, idOf, quiet, withFiles } from "./kit.ts";

const BYTES = content("a", 3 * MIN + 5);
const ATTACH = attachOp("a", BYTES.length, { hash: hashesOf(BYTES).file });
const wrappingKeys = { find: async () => [new Uint8Array(32)], destroy: async () => null };

it("a part continues after a restart and at another node, and is stored as if it had arrived whole", () =>
  withFiles(async ([eu, us], c) => {
    expect(await eu.status("b/k", "a")).toMatchObject({ parts: [], partial: null });
    expect(await eu.fragment("b/k", "a", 0, BYTES, 0, MIN)).toBe("204");
    await c.stop("eu");
    await startOne(c, "eu");
    await quiet(c);
    await sweepAll(c);
    expect(await us.fragment("b/k", "a", 0, BYTES, MIN, 3 * MIN)).toBe("204");
    await quiet(c);
    expect(await eu.status("b/k", "a")).toMatchObject({ parts: [], partial: { part: 0, size: 3 * MIN } });
    expect(await eu.ops("b/k", ATTACH)).toBe("409 upload-incomplete");
    expect(await eu.fragment("b/k", "a", 0, BYTES, 3 * MIN)).toBe("204");
    expect(await eu.status("b/k", "a")).toMatchObject({ parts: [0], partial: null });
    expect(await eu.ops("b/k", ATTACH)).toBe("200");
    await quiet(c);
    await sweepAll(c);
    expect(await us.has("b/k", "a", BYTES)).toBe(true);
    expect([placesWith(c, md5(BYTES)).length, placesWith(c, md5(BYTES.subarray(0, MIN)))]).toEqual([3, []]);
  }));

it("fragments reach an encrypted bucket in a home from a node outside it, and no chunk is plain", () =>
  withFiles(
    async ([, us], c) => {
      await setHome(c, "eu", { buckets: ["box"], regions: { eu: 1 }, shards: 1 });
      expect(await us.tries("PUT /v1/buckets/box/key", {})).toBe("200");
      await quiet(c);
      for (const from of [0, MIN, 2 * MIN, 3 * MIN])
        expect(await us.fragment("box/k", "a", 0, BYTES, from, from + MIN)).toBe("204");
      expect([await us.ops("box/k", ATTACH), await us.has("box/k", "a", BYTES)]).toEqual(["200", true]);
      expect([BYTES, BYTES.subarray(0, MIN)].flatMap((bytes) => placesWith(c, md5(bytes)))).toEqual([]);
    },
    { nodes: nodesIn({ eu: 1, us: 1 }), wrappingKeys: () => wrappingKeys },
  ));

it("a fragment that doesn't fit is refused and changes nothing, and a partial part counts once against the quota", () =>
  withFiles(
    async ([eu], c) => {
      expect(await eu.tries("PUT /v1/buckets/b", { quota: `${4 * MIN}B` })).toBe("200");
      await c.kernel.sleep(2_000);
      expect(await eu.fragment("b/k", "a", 0, BYTES, 0, 2 * MIN)).toBe("204");
      const refused: [outcome: string, query: string, size: number][] = [
        ["409 wrong-offset", `part=0&offset=0&partSize=${BYTES.length}`, 2 * MIN],
        ["409 wrong-offset", `part=0&offset=${3 * MIN}&partSize=${BYTES.length}`, 5],
        ["409 wrong-offset", "part=1&offset=1&partSize=2", 1],
        ["400 bad-part", `part=0&offset=${2 * MIN}&partSize=${BYTES.length}`, MIN - 1],
        ["400 bad-part", `part=0&offset=${2 * MIN}&partSize=${BYTES.length}`, 2 * MIN],
        ["400 bad-part", "part=0&offset=0&partSize=1", 0],
        ["400 bad-parameter", "part=0&offset=0", MIN],
        ["400 bad-parameter", "part=0&partSize=1", 1],
        ["400 bad-parameter", "part=0&offset=1&partSize=1", 0],
        ["400 bad-parameter", `part=0&offset=0&partSize=${PART_BYTES + 1}`, MIN],
        ["413 file-too-large", `part=${PARTS_MAX}&offset=0&partSize=${2 * MIN}`, MIN],
      ];
      for (const [outcome, query, size] of refused)
        expect(await eu.tries(`PUT /v1/uploads/b/k?upload=${idOf("a")}&${query}`, new Uint8Array(size)), query).toBe(
          outcome,
        );
      expect(await eu.fragment("b/k", "b", 0, BYTES, 0, MIN)).toBe("507 quota-exceeded");
      expect(await eu.fragment("b/k", "a", 0, BYTES, 2 * MIN)).toBe("204");
      expect(await eu.ops("b/k", ATTACH)).toBe("200");

      // An upload has one partial part.
      for (const part of [0, 1]) expect(await eu.fragment("c/k", "a", part, BYTES, 0, MIN)).toBe("204");
      expect(await eu.fragment("c/k", "a", 0, BYTES, MIN)).toBe("409 wrong-offset");
    },
    { nodes: nodesIn({ eu: 1 }) },
  ));
