import { expect, it } from "vitest";
import { type Attachment, connect, type MapOf, type Options } from "../../../src/client/index.ts";
import { present } from "../../../src/kernel/assert.ts";
import { content, md5 } from "../../api/s3/client.ts";
import { placesFor, placesWith, shardOf } from "../../api/s3/homes-kit.ts";
import { alike } from "../../cluster/control-plane/clusters.ts";
import { simulatedIssuer, trustIn } from "../../security/oidc/persons.ts";
import { adding, removing, teamRules } from "../../security/oidc/teams.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { nodesIn, setHome } from "../../sim/homes.ts";
import { FileClient, quiet, withFiles } from "./kit.ts";

const BYTES = content("a");
const KEY = "team/red/report";

type Reports = { [key: `team/${string}`]: MapOf<{ photo: Attachment }> };

type Simulate = <T>(body: () => Promise<T>) => Promise<T>;

/** The online client takes real time and chance, so it runs outside of the simulation, which goes on for one request at a time. */
function inTurns(c: SimCluster): Simulate {
  let last: Promise<unknown> = Promise.resolve();
  return (body) => {
    const run = last.then(() => c.kernel.run(body));
    last = run.catch(() => {});
    return run;
  };
}

/** A `fetch` for a client that reaches only this node. */
function fetchAt(c: SimCluster, simulate: Simulate, node: string): NonNullable<Options["fetch"]> {
  return async (url, { method = "GET", headers, body } = {}) => {
    const { host, pathname, search } = new URL(String(url));
    if (host !== node) throw new TypeError(`${host} can't be reached`);
    const sent = body instanceof ArrayBuffer ? new Uint8Array(body) : (body as string | undefined);
    const asked = { method, path: pathname + search, headers: Object.fromEntries(new Headers(headers)) };
    const { bytes, ...head } = await simulate(async () => {
      const response = await c.request(node, { ...asked, ...(sent !== undefined && { body: sent }) });
      return { bytes: await response.arrayBuffer(), status: response.status, headers: response.headers };
    });
    return new Response(bytes.byteLength > 0 ? bytes : null, head);
  };
}

/** A cluster whose bucket `box` lives in eu and has teams, and the JWT of Ada. */
async function withTeams(): Promise<[SimCluster, string]> {
  let made: [SimCluster, string] | undefined;
  await withFiles(
    async ([admin], c) => {
      await setHome(c, "eu", { buckets: ["box"], regions: { eu: 2 }, shards: 2 });
      const issuer = simulatedIssuer(c.kernel, () => c.member("eu1").node?.clock.wallMs() ?? 0);
      expect(await admin.tries("PUT /v1/roles/member", { grants: teamRules("box") })).toBe("200");
      expect(await admin.tries("PUT /v1/issuers/people", trustIn(issuer, "member"))).toBe("200");
      await alike(c);
      made = [c, issuer.token("ada")];
    },
    { nodes: nodesIn({ eu: 2, us: 1 }), secured: true },
  );
  return present(made, "the cluster was founded");
}

it("a member attaches and downloads with the client library outside the bucket's home, until she is removed", async () => {
  const [c, token] = await withTeams();
  const simulate = inTurns(c);
  const change = (body: object): Promise<void> =>
    simulate(async () => {
      expect(await new FileClient(c, "eu1").tries("POST /v1/ops/box/members/red", body)).toBe("200");
      await c.kernel.sleep(1_000);
    });
  const client = connect({ nodes: ["http://us1"], token, fetch: fetchAt(c, simulate, "us1"), timeoutMs: 600_000 });
  const report = client.bucket<Reports>("box").at(KEY);
  const attach = (bytes: Uint8Array<ArrayBuffer>) => report.edit((it) => it.photo.attach(bytes, { type: "image/png" }));

  await change(adding("ada", "bob"));
  const photo = present((await attach(BYTES))?.photo, "it is attached");
  expect(Buffer.from(await (await report.download(photo)).arrayBuffer())).toEqual(BYTES);

  await change(removing("ada"));
  const forbidden = { status: 403, slug: "forbidden" };
  await expect(report.download(photo)).rejects.toMatchObject(forbidden);
  await expect(attach(content("late"))).rejects.toMatchObject(forbidden);
  await simulate(() => quiet(c));
  expect([placesWith(c), placesWith(c, md5(content("late")))]).toEqual([placesFor(c, shardOf(c, KEY)), []]);
});
