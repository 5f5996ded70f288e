// The application's records, rights and tables. The client's types and checks come from this file.
// `starling dev` applies it whenever you save it, and `starling apply` applies it to any other cluster.

import { defineApp, flag, map } from "starlingdb/app";
import { z } from "zod";

export default defineApp({
  buckets: {
    work: {
      records: {
        // Each field merges by itself, so two users can change different fields of a task at the same time.
        "task/": map({
          title: z.string().trim().min(1).max(200),
          assignee: z.string().trim().max(50).optional(),
          done: flag(),
          createdAt: z.int(),
        }),
      },
    },
  },
  roles: {
    member: ["write:work/task/"],
  },
  issuers: {
    // Your OpenID Connect provider. In development and in tests, a trial issuer signs users in with these roles.
    login: { url: "https://login.example.com/", audiences: ["tasks"], roles: ["member"] },
  },
  tables: {
    // Try: npx starling query "SELECT title, assignee FROM tasks WHERE NOT done"
    tasks: { bucket: "work", prefix: "task/" },
  },
});
