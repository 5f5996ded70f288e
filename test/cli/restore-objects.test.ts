import { expect, test } from "vitest";
import type { ExportLine } from "../../src/cli/restore/export-diff.ts";
import type { RestoreOptions } from "../../src/cli/restore/options.ts";
import { RestorePlan } from "../../src/cli/restore/plan.ts";
import { additionsFor, opsOf } from "../../src/cli/restore/versions.ts";
import { MANIFEST_TYPE } from "../../src/storage/blobs/manifest.ts";

/** `field:id` in the order of the uploads. The id is also the content, and one that begins with a dash is a delete marker. */
function lineOf(...versions: string[]): ExportLine {
  const typed = versions.map((version) => {
    const [field = "", id = field] = version.split(":");
    const manifest = { id, order: Number(id.slice(-1)), etag: id, ...(id.startsWith("-") && { isMarker: true }) };
    return [field, { type: "register", contentType: MANIFEST_TYPE, value: { text: JSON.stringify(manifest) } }];
  });
  const value = Object.fromEntries(typed);
  return { key: "k", type: "map", value, text: JSON.stringify({ value }) };
}

test.each([
  ["a deleted object gets a copy on top", ["a1"], ["a1", "-2"], false, "bring back", ["a1 at 3"]],
  ["so does one that was changed and deleted", ["a1"], ["a1", "b2", "-3"], false, "bring back", ["a1 at 4"]],
  ["a changed object stays", ["a1"], ["a1", "b2"], false, "keep", []],
  ["unless it is set back", ["a1"], ["a1", "b2"], true, "set back", ["a1 at 3"]],
  ["a version that was removed comes back", ["a1", "b2"], ["a1"], false, "bring back", ["b2 at 2"]],
  ["an object that was deleted then stays as it is", ["a1", "-2"], ["a1", "-2", "c3"], true, "none", []],
  ["a marker that was removed stays away", ["a1", "-2"], ["a1"], true, "none", []],
  ["a marker has replaced the version null", ["null:a1"], ["null:-2"], false, "bring back", ["a1 at 1", "a1 at 3"]],
])("%s", (_, was, now, setsBack, step, added) => {
  const additions = additionsFor(lineOf(...was), lineOf(...now), setsBack);
  expect(additions?.step).toBe(step);
  expect(additions?.versions.map(({ manifest }) => `${manifest.etag} at ${manifest.order}`)).toEqual(added);
  const fields = now.map((version) => version.split(":")[0]);
  expect(additions?.versions.filter(({ field }) => fields.includes(field))).toEqual([]);
});

test("an object without versions, and a map that is no object, are judged as a whole", () => {
  expect(additionsFor(lineOf("null:a1"), lineOf("null:b2"), true)).toBeNull();
  const other = { key: "k", type: "map", value: {}, text: JSON.stringify({ value: { a: MANIFEST_TYPE, b: null } }) };
  expect(additionsFor(other, lineOf("a1"), true)).toBeNull();
});

test("a version comes back beside later ones, with its tags and without its access list", () => {
  const typed = (text: string) => ({ type: "register", contentType: MANIFEST_TYPE, value: { text } });
  const value = { ...(lineOf("a1").value as object), "tags:a1": typed('{"tags":[]}'), "acl:a1": typed('{"acl":"x"}') };
  const additions = additionsFor({ key: "k", type: "map", value, text: JSON.stringify({ value }) }, lineOf("b2"), true);
  const copy = additions?.versions[1]?.field;
  // The command names such objects.
  expect(additions?.versions.map(({ isPublic }) => isPublic)).toEqual([true, true]);
  expect(additions?.versions.flatMap(opsOf)).toMatchObject(
    ["a1", "tags:a1", copy, `tags:${copy}`].map((field) => ({ field })),
  );
});

test("objects that come back whole are named if that makes them public", () => {
  const acl = { type: "register", contentType: MANIFEST_TYPE, value: { text: '{"acl":"x"}' } };
  const closed = lineOf("null:a1");
  const value = { ...(closed.value as object), "acl:a1": acl };
  const open = { ...closed, value, text: JSON.stringify({ value }) };
  const plan = new RestorePlan({ changed: true } as RestoreOptions, "unused");
  const cases = { closed: [open, closed], gone: [open, null], stays: [open, open], opened: [closed, open] } as const;
  for (const [key, [was, now]] of Object.entries(cases)) plan.add({ key, was, now });
  expect(`${plan.madePublic}`).toBe("closed, gone");
});
