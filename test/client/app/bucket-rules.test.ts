import { expect, test } from "vitest";
import { z } from "zod";
import { type BucketDeclaration, counter, defineApp, map, storedAs } from "../../../src/client/app/index.ts";

const records = {
  "email/": map({ lastActivity: z.int() }),
  "ticket/": map({ lastActivity: storedAs("updated", z.int()), replies: counter() }),
};
const configured = (app: BucketDeclaration) => defineApp({ buckets: { app: { records, ...app } } }).configuration();
const maxOf = (prefix: string, field: string): BucketDeclaration => ({
  policies: { [prefix]: { policy: "lww", fields: { [field]: "max" } } },
});

test("a policy names a field as the code does, and the cluster gets the stored name", () => {
  const given = { unique: ["email/eu/"], ...maxOf("ticket/acme/", "lastActivity") };
  expect(configured(given).buckets?.app).toMatchObject({ ...given, ...maxOf("ticket/acme/", "updated") });
});

test.each([
  [{ unique: ["emails/"] }, "buckets.app.unique[0]: no records are declared"],
  [maxOf("ticket/", "lastActive"), 'policies["ticket/"].fields.lastActive: the records under this prefix have no such'],
  [maxOf("ticket/", "updated"), "write lastActivity"],
  [maxOf("ticket/", "replies"), "never has a conflict"],
  [maxOf("", "lastActivity"), "under different names"],
])("%j is refused", (app, message) => {
  expect(() => configured(app)).toThrow(message);
});

test("segments add columns to the derived ones", () => {
  const tableWith = (segments: Record<string, number>) =>
    defineApp({
      buckets: { app: { records } },
      tables: { t: { bucket: "app", prefix: "email/", segments } },
    }).configuration().tables?.t;
  expect(tableWith({ tenant: 2 })).toEqual({
    bucket: "app",
    prefix: "email/",
    columns: [
      { name: "last_activity", type: "integer", path: ["lastActivity"] },
      { name: "tenant", type: "text", path: [], segment: 2 },
    ],
  });
  expect(() => tableWith({ last_activity: 2 })).toThrow("tables.t.segments.last_activity: the table has this column");
});
