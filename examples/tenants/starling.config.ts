import { counter, defineApp, map } from "starlingdb/app";
import * as z from "zod";

export default defineApp({
  declaredBucketsOnly: true,
  buckets: {
    names: { records: { "site/": z.object({ tenant: z.string() }) }, unique: ["site/"] },
    // The second segment of each key is the tenant's id.
    support: {
      records: {
        "tenant/": map({ site: z.string(), ticketsMax: z.int(), tickets: counter() }),
        "ticket/": map({ subject: z.string(), assignee: z.string().optional(), lastActivity: z.int() }),
        "comment/": z.object({ author: z.string(), text: z.string() }),
        "job/": z.object({ to: z.string(), text: z.string() }),
      },
      policies: { "ticket/": { policy: "lww", fields: { lastActivity: "max" } } },
    },
  },
  homes: { support: { regions: ["eu=1", "us=1", "ap=1"], buckets: ["support"], shards: 4, together: "/", segment: 2 } },
  tables: {
    tickets: { bucket: "support", prefix: "ticket/", segments: { tenant: 2 }, indexes: [["tenant", "last_activity"]] },
    jobs: { bucket: "support", prefix: "job/", segments: { region: 3 }, indexes: [["region"]] },
  },
});
