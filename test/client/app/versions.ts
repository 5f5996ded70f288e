import { z } from "zod";
import { counter, defineApp, file, flag, map, mapOf, setOf, storedAs } from "../../../src/client/app/index.ts";

// Two versions of one application. Version 2 renames `assignee`, and adds `priority`, which is always present.

const unchanged = {
  title: z.string().trim().max(20),
  status: z.enum(["open", "done"]).default("open"),
  visits: counter(),
  urgent: flag(),
  tags: setOf(z.string().max(5)),
  steps: mapOf(map({ text: z.string(), done: flag() })),
  photo: file({ types: ["image/png"], maxBytes: 100 }),
};
const others = { "note/": z.string().max(5), "stock/": counter({ min: 0 }) };

export const V1 = defineApp({
  buckets: { shop: { records: { "order/": map({ ...unchanged, assignee: z.string().optional() }), ...others } } },
});

export const V2 = defineApp({
  buckets: {
    shop: {
      records: {
        "order/": map({
          ...unchanged,
          technician: storedAs("assignee", z.string().optional()),
          priority: z.enum(["low", "normal"]).default("normal"),
        }),
        ...others,
      },
    },
  },
});

/** The defaults of an order in version 1. */
export const DEFAULTS = { status: "open", visits: 0, urgent: false, tags: [], steps: {} };
