import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { elementsOf, jsonOf, membersOf } from "../../../src/core/conflicts/json-text.ts";
import { present } from "../../../src/kernel/assert.ts";
import { makeNode } from "../../api/http/harness.ts";

// Sends the official JSON-Schema-Test-Suite through the HTTP API, with the suite's own JSON text so that numbers keep their digits.
// Usage: node dist/test/db/schemas/main.js FOLDER [--verbose]. Exits with 1 if a required test gets a wrong verdict.

const [suite, flag] = process.argv.slice(2);
const JSON_TYPE = "application/json";
const node = makeNode();
let written = 0;

type Outcome = "right" | "refused" | "wrong" | "format checked";

function put(path: string, body: string): Promise<Response> {
  return node.call("PUT", path, { body, headers: { "content-type": JSON_TYPE } });
}

function memberOf(object: string, name: string): string {
  return present(membersOf(object)?.get(name), `the suite has a member ${name} here`);
}

/** The suite names draft 7 only by its folder. */
function withDraft(schema: string, file: string): string {
  if (!file.startsWith("draft7") || membersOf(schema)?.has("$schema") !== false) return schema;
  return `{"$schema":"http://json-schema.org/draft-07/schema#"${schema === "{}" ? "" : ","}${schema.slice(1)}`;
}

async function outcomeOf(test: string, file: string): Promise<Outcome> {
  const response = await put(`/v1/kv/suite/${written++}`, memberOf(test, "data"));
  const isValid = memberOf(test, "valid") === "true";
  if (isValid ? response.ok : response.status === 422) return "right";
  // Draft 2020-12 leaves formats unchecked by default, and a node checks them.
  const isFormat = file === "draft2020-12/format.json" && /must match format/.test(await response.text());
  return isFormat ? "format checked" : "wrong";
}

async function run(tests: string, part: string): Promise<Record<Outcome, number>> {
  const counts = { right: 0, refused: 0, wrong: 0, "format checked": 0 };
  for (const name of readdirSync(join(tests, part)).filter((one) => one.endsWith(".json"))) {
    const file = `${part}/${name}`;
    const text = jsonOf({ contentType: JSON_TYPE, bytes: readFileSync(join(tests, file)) });
    for (const group of present(elementsOf(text ?? ""), `${file} is a list`)) {
      const set = await put("/v1/schemas/suite", withDraft(memberOf(group, "schema"), file));
      if (!set.ok && set.status !== 400) throw new Error(`${file}: ${await set.text()}`);
      const where = `${file} ${memberOf(group, "description")}`;
      if (!set.ok && flag) console.log(`refused: ${where}: ${JSON.parse(await set.text()).detail}`);
      for (const test of elementsOf(memberOf(group, "tests")) ?? []) {
        const outcome = set.ok ? await outcomeOf(test, file) : "refused";
        counts[outcome]++;
        if (outcome === "wrong" && (flag || !part.includes("optional")))
          console.log(`wrong: ${where}: ${memberOf(test, "data")} (valid: ${memberOf(test, "valid")})`);
      }
    }
  }
  return counts;
}

if (suite === undefined) throw new Error("name the folder of a checkout of JSON-Schema-Test-Suite");
const table: Record<string, Record<Outcome, number>> = {};
const DRAFTS = ["draft7", "draft2020-12"];
for (const draft of DRAFTS)
  for (const part of [draft, `${draft}/optional`, `${draft}/optional/format`])
    table[part] = await run(join(suite, "tests"), part);
console.table(table);
process.exit(DRAFTS.some((draft) => table[draft]?.wrong !== 0) ? 1 : 0);
