import { expect, it } from "vitest";
import { afterUpgrade, expire, heal, NODES } from "./upgraded.ts";

// TTLs by dots meet duplicates of a request after an upgrade from feature level 3.
//
// Each record on the disks is a map with a counter `n`. During a network partition, eu and us accepted the same request
// for that counter. Then us, which had seen only its own duplicate, gave the record a TTL. The key names the request,
// and what eu wrote before it without us knowing.

/** The fields that outlive the TTL, as nodes of level 3 show them too. The other duplicate expires only if eu has
 *  written nothing else that the TTL's writer hadn't seen. */
const FIELDS_LEFT = {
  increment: [],
  reset: [],
  "reset-and-increment": [],
  take: [],
  "give-back": [],
  "increment/unseen-count": ["n"],
  "take/unseen-count": ["n"],
  "give-back/unseen-count": ["n"],
  "increment/unseen-field": ["n", "news"],
};

it("a TTL of feature level 3 applies to the other duplicate of a request that it saw, and to nothing unseen", () =>
  afterUpgrade(3, async (cluster) => {
    const fieldsAt = async (name: string): Promise<Record<string, string[]>> => {
      const fields: Record<string, string[]> = {};
      for (const key of Object.keys(FIELDS_LEFT)) {
        const { row } = await cluster.at(name).read({ bucket: "test", key });
        fields[key] = [...new Set([...row.cells.values()].map(({ path }) => path.join()))].sort();
      }
      return fields;
    };
    await heal(cluster);
    for (const fields of Object.values(await fieldsAt("eu"))) expect(fields).toContain("n");
    await expire(cluster);
    for (const name of NODES) expect(await fieldsAt(name)).toEqual(FIELDS_LEFT);
  }));
