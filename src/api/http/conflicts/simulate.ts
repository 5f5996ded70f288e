import { utf8 } from "../../../core/kernel/bytes.ts";
import { policySchema } from "../../../core/metadata/schemas.ts";
import { mustBeReadable } from "../../../db/consistency/readiness.ts";
import { toJson, type View } from "../../../db/values/json.ts";
import { check } from "../../../db/values/validate.ts";
import { type Api, baseHeaders, jsonResponse } from "../handler/api.ts";
import { readSmallJson, stateOf } from "../handler/control.ts";
import { type HttpRequest, integerOf, parseQuery } from "../request/request.ts";
import { placeOf } from "./policies.ts";
import { type Difference, Simulation } from "../../../db/conflicts/simulation.ts";

const NDJSON = "application/x-ndjson";

/** `POST /v1/policies/{bucket}/simulate`: shows what a policy would change, without setting it. The answer has the first
 *  differences and the totals. As NDJSON it has all differences, and the totals in the last line. */
export async function simulatePolicy(api: Api, call: HttpRequest, name: string): Promise<Response> {
  const place = placeOf(call, name, ["limit"]);
  const limit = integerOf(parseQuery(call.search), "limit", { min: 0, max: 1_000, otherwise: 20 });
  const policy = check(policySchema, await readSmallJson(call), "bad-policy");
  await mustBeReadable(api);
  const simulation = new Simulation(api, stateOf(api), place, policy);
  const sums = (): { readonly [name: string]: View } => {
    const { open, past } = simulation;
    return { ...place, policy: { ...policy }, open: { ...open }, past: { ...past } };
  };
  if ((call.headers.get("accept") ?? "").includes(NDJSON))
    return new Response(linesOf(simulation, sums), { headers: { ...baseHeaders(api, call), "content-type": NDJSON } });
  const changes: View[] = [];
  for await (const one of simulation.run()) if (changes.length < limit) changes.push(viewOf(one));
  return jsonResponse(api, call, { ...sums(), changes });
}

function viewOf({ key, at, before, after }: Difference): View {
  return { key, at, before, after };
}

/** Writes the lines as fast as the client reads. */
function linesOf(simulation: Simulation, sums: () => View): ReadableStream<Uint8Array> {
  const found = simulation.run();
  return new ReadableStream<Uint8Array>(
    {
      async pull(controller) {
        const { done, value } = await found.next();
        controller.enqueue(utf8(`${toJson(done ? sums() : viewOf(value))}\n`));
        if (done) controller.close();
      },
      async cancel() {
        await found.return();
      },
    },
    { highWaterMark: 0 },
  );
}
