import { expect, test } from "vitest";
import { detoursOf } from "../../src/replica/status/detours.ts";

test("neither a relay nor a writer that nobody reaches is reported as a detour", () => {
  const all = ["eu1", "eu2", "us1", "us2", "ap1", "ap2"].map((id) => ({ id, region: id.slice(0, 2) }));
  const owners = { self: "eu1", all, regions: new Map(all.map(({ id, region }) => [id, region])) };
  const peers = [
    { node: "us1", via: "ap1", isSilent: true },
    { node: "us2", via: "eu2", isSilent: true },
    { node: "ap1", via: "eu2", isSilent: false },
    { node: "ap2", via: null, isSilent: true },
  ];
  const situation = [owners, peers] as unknown as Parameters<typeof detoursOf>;
  expect(detoursOf(...situation)).toEqual([{ from: "us1", via: "ap1" }]);
});
