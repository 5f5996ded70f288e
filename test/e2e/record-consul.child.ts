import { writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { RECORDING, type Recording, STEPS } from "../api/consul/consul-steps.ts";

// Records the answers of a new Consul for test/api/consul/consul-answers.test.ts:
//   consul agent -dev -node=eu -datacenter=eu -bind=127.0.0.1 -hcl 'disable_update_check = true' &
//   node dist/test/e2e/record-consul.child.js && npm run format

/** The agent needs a moment to tell its catalog of a write. */
const SYNC_MS = 500;
const CONSUL = "http://127.0.0.1:8500";

const answers: Recording["answers"][number][] = [];
for (const [request, sent] of STEPS) {
  const [method = "", path] = request.split(" ");
  const answer = await fetch(CONSUL + path, { method, body: sent ? JSON.stringify(sent) : null });
  const body: unknown = method === "GET" && answer.ok ? await answer.json() : undefined;
  // These two describe the machine.
  if (path === "/v1/agent/self") Object.assign(body as object, { DebugConfig: {}, Stats: {} });
  answers.push({ request, status: answer.status, body });
  if (method === "PUT") await sleep(SYNC_MS);
}
const { Config } = (await (await fetch(`${CONSUL}/v1/agent/self`)).json()) as { Config: { Version: string } };
writeFileSync(RECORDING, JSON.stringify({ version: Config.Version, answers } satisfies Recording));
