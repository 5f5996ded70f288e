import * as handlerSchemas from "../../../../src/api/http/handler/schemas.ts";
import * as schemaBody from "../../../../src/api/http/record-schemas/schema-body.ts";
import * as ruleTests from "../../../../src/api/http/security/rule-tests.ts";
import * as fieldRules from "../../../../src/core/metadata/field-rules.ts";
import * as issuers from "../../../../src/core/metadata/issuers.ts";
import * as keyPatterns from "../../../../src/core/metadata/key-patterns.ts";
import * as recordSchemas from "../../../../src/core/metadata/record-schemas.ts";
import * as metadataSchemas from "../../../../src/core/metadata/schemas.ts";
import * as feed from "../../../../src/db/changes/feed.ts";
import * as readers from "../../../../src/db/changes/readers.ts";
import * as schemasBudget from "../../../../src/db/schemas/budget.ts";
import * as schemasCompile from "../../../../src/db/schemas/compile.ts";
import * as schemasFormats from "../../../../src/db/schemas/formats.ts";
import * as schemasPattern from "../../../../src/db/schemas/pattern.ts";
import * as valuesJson from "../../../../src/db/values/json.ts";
import * as checkBudget from "../../../../src/replica/write/check-budget.ts";
import * as memoryAccount from "../../../../src/runtime/env/memory-account.ts";
import * as keyRules from "../../../../src/security/auth/key-rules.ts";
import * as setIndex from "../../../../src/security/auth/set-index.ts";
import * as streamBudget from "../../../../src/security/auth/stream-budget.ts";
import * as jwt from "../../../../src/security/oidc/jwt.ts";
import { bytes, count, fraction, millions, minutes, seconds } from "./format.ts";
import type { Section } from "./section.ts";
import { shareOfHeap } from "./values.ts";

export const ACCESS: readonly Section[] = [
  {
    heading: "Sign-in with OpenID Connect",
    rows: [
      ["issuers in a cluster", count(issuers.ISSUERS_MAX)],
      ["audiences of an issuer", count(issuers.AUDIENCES_MAX), "`--audience`"],
      ["roles of an issuer", count(metadataSchemas.MAX.rolesOfToken), "`--role`"],
      [
        "clock difference between issuer and node",
        `${seconds(issuers.SKEW_MS_USUAL)} by default, at most ${minutes(issuers.SKEW_MS_MAX)}`,
        "`--skew`",
      ],
      ["length of a JWT", `${count(jwt.JWT_CHARS_MAX)} characters`],
      ["length of a JWT in the login cookie", `${count(handlerSchemas.LOGIN_TOKEN_CHARS_MAX)} characters`],
      ["change feeds of callers with rules on keys, per node", count(readers.READERS_OF_KEYS_MAX)],
      [
        "memory for all streams, with documents, live queries and other lasting work",
        `${fraction(memoryAccount.LASTING_SHARE)} of the node's account, or of the heap with a memory limit of 2 GiB or more`,
        "503 `too-many-streams`",
      ],
    ],
    after: `Each stream counts as ${count(streamBudget.STREAM_BYTES / 1_000)} kB, plus the data that waits for its client. A change feed adds ${count(feed.FEED_BYTES / 1_000)} kB at the holder of each shard that it follows.
The stream of such a caller adds ${count(streamBudget.GUARD_BYTES / 1_000)} kB, twice the size of its token, and about 140 bytes and the key's length for each rule.`,
  },
  {
    heading: "Access rules",
    rows: [
      ["rights in a role", count(metadataSchemas.MAX.grantsOfRole)],
      ["key pattern", `${count(keyPatterns.PATTERN_CHARS_MAX)} characters`],
      [
        "rules that a pattern produces from a list",
        count(keyRules.RULES_OF_PATTERN_MAX),
        "later elements grant nothing",
      ],
      ["value of a claim", `${count(keyRules.VALUE_CHARS_MAX)} characters`, "a longer value grants nothing"],
      ["conditions in a rule", count(fieldRules.FIELDS_OF_RULE_MAX)],
      ["a rule with conditions, as JSON", `${count(fieldRules.RULE_BYTES_MAX)} bytes`],
      [
        "earlier versions of a role",
        `${count(metadataSchemas.MAX.roleHistory)}, within ${bytes(metadataSchemas.MAX.roleHistoryBytes)}`,
      ],
      ["cases in one trial", count(ruleTests.CASES_MAX)],
    ],
  },
  {
    heading: "Schemas",
    rows: [
      ["schemas in a cluster", count(recordSchemas.SCHEMAS_MAX)],
      ["schemas with a prefix in one bucket", count(metadataSchemas.MAX.prefixes)],
      ["size of a schema, without whitespace", bytes(recordSchemas.SCHEMA_BYTES_MAX)],
      [
        "stored versions",
        `${count(recordSchemas.SCHEMA_VERSIONS_MAX)} per schema, ${bytes(recordSchemas.SCHEMAS_BYTES_MAX)} in total`,
        "the oldest are dropped",
      ],
      ["properties of one object", "as many as Ajv can compile; 1,500 work"],
      [
        "states of a pattern (`[a-z]{1,100}` has about 200)",
        `${count(schemasPattern.STATES_MAX)}, and ${count(schemasCompile.PATTERN_STATES_MAX)} per schema`,
      ],
      ["consecutive digits in a schema", count(schemaBody.DIGITS_MAX)],
      ["a string with a `format`", `${count(schemasFormats.FORMAT_CHARS_MAX)} characters`, "422 `invalid-record`"],
      ["nesting of a record", `${count(valuesJson.MAX_JSON_DEPTH)} levels`, "422 `invalid-record`"],
      ["steps to check a record", millions(schemasBudget.STEPS_MAX), "422 `invalid-record`"],
      [
        "steps for an atomic batch or an offline transaction",
        millions(checkBudget.ATOMIC_STEPS_MAX),
        "413 `too-costly`",
      ],
      ["steps for any other batch, at each shard", millions(checkBudget.BATCH_STEPS_MAX), "503 `overloaded`"],
    ],
  },
  {
    heading: "Sharing",
    rows: [
      [
        "sets under one prefix that grant one caller rights",
        count(keyRules.RULES_OF_PATTERN_MAX),
        "the oldest memberships apply, and a 403 says so",
      ],
      ["an element of a set", `${count(setIndex.ELEMENT_CHARS_MAX)} characters`, "a longer element grants nothing"],
      [
        "memory for all sets that roles refer to",
        `${fraction(shareOfHeap("membershipsBytes"))} of the heap`,
        "503 `too-many-members`",
      ],
    ],
    after: `A membership counts as ${count(setIndex.ELEMENT_BYTES)} bytes plus its characters, and a set as ${count(setIndex.SET_BYTES)} bytes. This allows about 300,000 memberships for each GiB of heap.`,
  },
];
