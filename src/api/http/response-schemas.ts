import type { z } from "@hono/zod-openapi";
import * as buckets from "./buckets/schemas.ts";
import * as backup from "./cluster/backup-schemas.ts";
import * as config from "./cluster/config-schemas.ts";
import * as consensus from "./cluster/consensus-schemas.ts";
import * as load from "./cluster/load-schemas.ts";
import * as cluster from "./cluster/schemas.ts";
import * as conflicts from "./conflicts/schemas.ts";
import * as documents from "./documents/schemas.ts";
import * as files from "./files/schemas.ts";
import * as placement from "./placement/schemas.ts";
import * as recordSchemas from "./record-schemas/schemas.ts";
import * as feed from "./records/feed-schemas.ts";
import * as records from "./records/schemas.ts";
import { issuersView, issuerView } from "./security/issuers.ts";
import { roleTried } from "./security/rule-tests.ts";
import { security } from "./security/schemas.ts";
import * as services from "./services/schemas.ts";
import * as sql from "./sql/schemas.ts";

// The schemas of responses, by the names that routes give them. They take 2 MB of memory, so only openapi.ts loads this module; all others
// import its types.

const SCHEMAS = {
  backup,
  buckets,
  cluster,
  config,
  conflicts,
  consensus,
  documents,
  feed,
  files,
  load,
  placement,
  records,
  recordSchemas,
  security: { issuersView, issuerView, roleTried, security },
  services,
  sql,
};

type Schemas = typeof SCHEMAS;

/** A subject and one of its schemas, such as `cluster.status`. */
export type SchemaName = { [S in keyof Schemas]: `${S}.${keyof Schemas[S] & string}` }[keyof Schemas];

export type SchemaNamed<Name> = Name extends `${infer S extends keyof Schemas}.${infer Member}`
  ? Schemas[S][Member & keyof Schemas[S]]
  : never;

export function schemaNamed(name: SchemaName): z.ZodType {
  const [subject, member] = name.split(".") as [keyof Schemas, never];
  return SCHEMAS[subject][member];
}
