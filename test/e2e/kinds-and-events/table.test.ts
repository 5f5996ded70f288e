import { cpSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { EVENT_NAMES, type EventName } from "../../core/metadata/kinds-and-events/cells.ts";
import { earlierRelease } from "../earlier-release.ts";
import { LifeCluster } from "../life.ts";
import { RUN } from "./events.ts";
import { KINDS, RELEASED_KINDS } from "./kinds.ts";
import { type Observed, plantAll } from "./planting.ts";
import { Site } from "./site.ts";

// Every kind of state through every event, with real nodes and the operator's commands. Each event begins with a copy of one node's disk.

/** It is built from the git history. */
const LAST_RELEASE = "09f2954";

const original = new LifeCluster(false);
let planted: [Site, Observed];
beforeAll(async () => {
  planted = await plantAll(original);
  await planted[0].stop();
});
afterAll(() => original.stopAll());

async function prepared(cluster: LifeCluster, event: EventName): Promise<[Site, Observed]> {
  if (event === "upgrade") {
    cluster.main = await earlierRelease(LAST_RELEASE);
    return plantAll(cluster, RELEASED_KINDS);
  }
  const site = await Site.add(cluster, "eu1");
  cpSync(planted[0].node.dataDir, site.node.dataDir, { recursive: true });
  return [await site.start(), planted[1]];
}

describe.each(EVENT_NAMES)("%s", (event) => {
  let cluster: LifeCluster;
  let site: Site;
  let before: Observed;
  beforeAll(async () => {
    cluster = new LifeCluster(false);
    [site, before] = await prepared(cluster, event);
    site = await RUN[event](site);
  });
  afterAll(() => cluster.stopAll());

  const kinds = event === "upgrade" ? RELEASED_KINDS : KINDS;
  it.each(kinds.map((kind) => [kind.name, kind] as const))("%s", async (_, kind) => {
    const cell = kind.cells[event];
    if (cell.is === "left out") expect(await kind.observe(site)).not.toEqual(before.get(kind));
    else expect(await kind.observe(site)).toEqual(before.get(kind));
    if (cell.is !== "kept") expect(site.said).toMatch(cell.says);
  });
});
