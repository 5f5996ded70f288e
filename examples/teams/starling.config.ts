import { defineApp, file, map, setOf } from "starlingdb/app";
import * as z from "zod";

export default defineApp({
  buckets: {
    teams: {
      records: {
        // A team has the name of its founder.
        "members/": setOf(z.string()),
        "sightings/": map({
          author: z.string(),
          species: z.string().max(40),
          photo: file({ types: ["image/jpeg", "image/png", "image/webp"] }),
        }),
      },
    },
  },
  roles: {
    // Each user may create one team, and decides who is in it. All members edit its sightings, and only the author deletes one.
    teammate: [
      "write:teams/members/{sub}",
      "read:teams/members/{sub in members/}",
      "create(author={sub}):teams/sightings/{sub in members/}/",
      "update(author=unchanged):teams/sightings/{sub in members/}/",
      "delete(author={sub}):teams/sightings/{sub in members/}/",
    ],
  },
});
