import { z } from "zod";
import { BUCKET_TYPES } from "../../../crdt/type-names.ts";
import { grantOf } from "../../client/app/grants.ts";
import { POLICY_NAMES } from "../../core/conflicts/policy-names.ts";
import { givenSegment, homeName, homeSettingsSchema, storedSegment } from "../../core/metadata/homes.ts";
import { issuerSchema, SKEW_MS_USUAL } from "../../core/metadata/issuers.ts";
import {
  bucketName,
  bucketSettingsSchema,
  grantSchema,
  keyPrefix,
  limitsSchema,
  MAX,
  name,
  policySchema,
} from "../../core/metadata/schemas.ts";
import { declarationOf, tableName, tableRequestSchema } from "../../core/metadata/tables.ts";
import { InputError } from "../../kernel/assert.ts";
import { COUNTING_LEVELS, levelName, levelOf, PLAIN_LEVELS } from "../../kernel/consistency-levels.ts";
import { parseDurationMs, parseSizeBytes } from "../../runtime/config/units.ts";
import { BUILT_IN } from "../../security/auth/built-in-roles.ts";
import { CliError } from "../framework/exit.ts";
import { copiesOf } from "../homes/home-command.ts";
import { rateOf } from "../security/limits-command.ts";
import { COLUMN_TYPES, knownType } from "../sql/column-types.ts";
import { DECLARED_ONLY, type Item, type Kind, ofKind, schemaIn, type Values } from "./items.ts";
import { hasMembers, type Members, plainData } from "./json-values.ts";
import { type Mistake, type Path, refuseMistakes } from "./mistakes.ts";

// Checks a configuration (src/client/app/configuration.ts) as far as that needs no cluster, and turns it into items. Each schema
// reads the file's notation with the parsers of the commands, and passes the result to the control plane's own schema.

/** An object that names its members when it meets another one. */
function only<S extends z.ZodRawShape>(shape: S): z.ZodObject<S, z.core.$strict> {
  const problem = `unknown here: expected one of ${Object.keys(shape).join(", ")}`;
  return z.strictObject(shape, { error: ({ code }) => (code === "unrecognized_keys" ? problem : undefined) });
}

/** Turns the error of a command's parser into an issue. */
function by<A, B>(parse: (given: A) => B): (given: A, context: z.RefinementCtx) => B {
  return (given, context) => {
    try {
      return parse(given);
    } catch (error) {
      if (!(error instanceof InputError || error instanceof CliError)) throw error;
      context.addIssue({ code: "custom", message: error.message });
      return z.NEVER;
    }
  };
}

/** A bucket's setting, which `none` removes. */
function removable<T>(schema: z.ZodType<T>): z.ZodOptional<z.ZodType<T | null>> {
  return z.preprocess((given) => (given === "none" ? null : given), schema.nullable()).optional();
}

const withUnit = (example: string): z.ZodString =>
  z.string({ error: `expected a text with a unit, such as ${example}` });
const duration = withUnit("30d").transform(by(parseDurationMs));
const period = duration.refine(
  (ms) => bucketSettingsSchema.shape.ttlMs.safeParse(ms).success,
  "must be between 1s and 3650d",
);
/** Its entries are checked one by one, because `z.record` would skip the name `__proto__`. */
const entries = z.custom<Members>(hasMembers, "expected an object").optional();

const uniquePrefixes = z
  .array(bucketSettingsSchema.shape.unique.unwrap().element, "expected a list such as [email/]")
  .max(MAX.prefixes)
  .transform((prefixes) => (prefixes.length > 0 ? prefixes : null));

const bucket = only({
  type: removable(z.enum(BUCKET_TYPES)),
  quota: removable(withUnit("10GiB").transform(by(parseSizeBytes))),
  history: removable(period),
  ttl: removable(period),
  unique: removable(uniquePrefixes),
  schemas: entries,
  policies: entries,
}).transform(
  ({ type, quota, history, ttl, unique }) =>
    plainData({ type, quotaBytes: quota, historyMs: history, ttlMs: ttl, unique }) as Values["bucket"],
);

const schema = z.custom<object | boolean>(
  (given) => typeof given === "boolean" || hasMembers(given),
  "a JSON Schema is an object, true or false",
);

function level(parameter: "r" | "w"): z.ZodOptional<z.ZodType<string>> {
  const isLevel = (text: string): boolean => PLAIN_LEVELS[parameter].includes(text) || levelOf(text) !== null;
  const problem = `expected a consistency level: ${PLAIN_LEVELS[parameter].join(", ")}, ${COUNTING_LEVELS}`;
  // YAML reads `w: 2` as a number.
  return z
    .union([z.string(), z.int()], problem)
    .transform((given) => levelName(String(given)))
    .refine(isLevel, problem)
    .optional();
}

const policy = z
  .preprocess(
    (given) => (typeof given === "string" ? { policy: given } : given),
    only({
      policy: z.enum(POLICY_NAMES),
      regions: z.unknown().optional(),
      settle: z.boolean().optional(),
      fields: entries.refine(
        (fields = {}) => !Object.hasOwn(fields, "__proto__"),
        "a field called __proto__ can't have a policy of its own",
      ),
      w: level("w"),
      r: level("r"),
    }),
  )
  .transform(({ policy: show, settle, fields = {}, ...others }): unknown => ({
    show,
    ...others,
    ...(settle && { settle }),
    ...(Object.keys(fields).length > 0 && { fields }),
  }))
  .pipe(policySchema);

const role = z
  .array(
    z
      .string()
      .transform((text): unknown => grantOf(text))
      .pipe(grantSchema),
  )
  .max(MAX.grantsOfRole);

const { skewMs, ...issuerFields } = issuerSchema.shape;
const issuer = only({
  ...issuerFields,
  skew: duration.refine((ms) => skewMs.safeParse(ms).success, "must be at most 10m").optional(),
}).transform(({ skew = SKEW_MS_USUAL, ...trust }) => ({ ...trust, skewMs: skew }));

const column = only({
  name: z.string(),
  type: z.string({
    error: `a column needs a type, unless the schema or the stored table has one: add ${COLUMN_TYPES}`,
  }),
  path: z.unknown().optional(),
  segment: z.unknown().optional(),
  default: z.unknown().optional(),
});
const table = only({
  bucket: z.string(),
  prefix: z.string().optional(),
  columns: z.array(column),
  indexes: z.unknown().optional(),
})
  .transform(({ prefix, columns, ...others }): unknown => ({
    ...others,
    ...(prefix && { prefix }),
    columns: columns.map((given) => ({ path: "segment" in given ? [] : [given.name], ...given })),
  }))
  .pipe(tableRequestSchema)
  .transform(declarationOf);

const homeFields = homeSettingsSchema.shape;
const regionsOf = (pairs: string[]): unknown =>
  Object.entries(copiesOf(pairs, "regions")).map(([region, copies]) => ({ region, copies }));
const home = only({
  regions: z
    .array(z.string(), "expected a list such as [eu=3, us=2]")
    .transform(by(regionsOf))
    .pipe(homeFields.regions),
  buckets: homeFields.buckets.default([]),
  shards: homeFields.shards.exactOptional(),
  outside: homeFields.outside.default("send-on"),
  together: homeFields.together.default(null),
  segment: givenSegment.optional(),
}).transform(({ segment, ...others }) => ({ ...others, ...storedSegment(segment) }));

const rate = z
  .union([z.string(), z.number()])
  .transform(by((given) => rateOf(String(given), "a rate")))
  .optional();
const limits = only({
  reads: rate,
  writes: rate,
  bytes: withUnit("10MiB/s")
    .transform(by((text) => parseSizeBytes(text.replace(/\/s$/, ""))))
    .optional(),
  streams: z.unknown().optional(),
  connections: z.unknown().optional(),
})
  .refine((given) => Object.keys(given).length > 0, "name a limit, such as writes: 100/s")
  .transform((given): unknown => given)
  .pipe(limitsSchema);

const VALUES: { readonly [K in Kind]: z.ZodType<Values[K]> } = {
  switch: z.boolean("expected true or false"),
  bucket,
  schema,
  policy,
  role,
  issuer,
  table,
  home,
  limits,
};

/** A URL would drop these names from the path of a request. */
const inUrl = (names: z.ZodString): z.ZodString =>
  names.refine((text) => !/^\.{0,2}$/.test(text), "can't be empty, . or ..");
const ownRole = name.refine(
  (text) => !BUILT_IN.has(text),
  "this role is built in, and can't be declared: choose another name",
);

const SECTIONS = {
  buckets: ["bucket", inUrl(bucketName)],
  roles: ["role", ownRole],
  issuers: ["issuer", name],
  tables: ["table", tableName],
  homes: ["home", homeName],
  limits: ["limits", inUrl(z.string())],
} as const;
const PARTS_OF_BUCKET = { schemas: "schema", policies: "policy" } as const;
const sections = only({
  ...Object.fromEntries(Object.keys(SECTIONS).map((section) => [section, entries])),
  [DECLARED_ONLY.name]: z.unknown().optional(),
});

/** Throws a ConfigurationError with all mistakes that it finds.
 *  @param stored the cluster's items, which may have the types of columns */
export function itemsOf(configuration: unknown, stored: readonly Item[] = []): Item[] {
  const data = plainData(configuration);
  const items: Item[] = [];
  const mistakes: Mistake[] = [];
  const parsed = <T>(type: z.ZodType<T>, given: unknown, path: Path): T | undefined => {
    const result = type.safeParse(given, {
      error: ({ input }) => (input === undefined ? "this is missing" : undefined),
    });
    mistakes.push(...(result.error?.issues ?? []).flatMap((issue) => mistakesOf(issue, path, given)));
    return result.data;
  };
  const add = (address: Omit<Item, "value">, given: unknown, path: Path): void => {
    const value = parsed<unknown>(VALUES[address.kind], given, path);
    if (value !== undefined) items.push({ ...address, value } as Item);
  };
  const addParts = (name: string, ofBucket: unknown): void => {
    for (const [section, kind] of Object.entries(PARTS_OF_BUCKET))
      for (const [prefix, given] of entriesAt(ofBucket, section)) {
        const path = ["buckets", name, section, prefix];
        if (prefix !== "") parsed(keyPrefix, prefix, path);
        if (kind === "policy" && prefix !== "" && hasMembers(given) && ("w" in given || "r" in given))
          mistakes.push({ path, problem: 'w and r apply to all requests of a bucket: set them under the prefix ""' });
        add({ kind, name, prefix }, given, path);
      }
  };
  parsed(sections, data, []);
  if (hasMembers(data) && DECLARED_ONLY.name in data)
    add(DECLARED_ONLY, data[DECLARED_ONLY.name], [DECLARED_ONLY.name]);
  for (const [section, [kind, names]] of Object.entries(SECTIONS))
    for (const [name, given] of entriesAt(data, section)) {
      parsed(names, name, [section, name]);
      add({ kind, name }, kind === "table" ? withColumnTypes(name, given, items, stored) : given, [section, name]);
      if (kind === "bucket") addParts(name, given);
    }
  refuseMistakes(mistakes);
  return items;
}

/** Gives each column without a type the one that the stored table or the schema has. */
function withColumnTypes(name: string, given: unknown, declared: readonly Item[], stored: readonly Item[]): unknown {
  if (!hasMembers(given) || !Array.isArray(given.columns)) return given;
  const old = ofKind(stored, "table").find((item) => item.name === name && item.value.bucket === given.bucket);
  const schema = schemaIn([...stored, ...declared], String(given.bucket), String(given.prefix ?? ""));
  const columns = given.columns.map((column: unknown) => {
    if (!hasMembers(column) || column.type !== undefined) return column;
    if ("segment" in column) return { ...column, type: "text" };
    const path = [column.path ?? column.name].flat().map(String);
    return { ...column, type: knownType({ name: String(column.name), path }, old?.value.columns ?? [], schema) };
  });
  return { ...given, columns };
}

function entriesAt(parent: unknown, member: string): [string, unknown][] {
  return hasMembers(parent) && hasMembers(parent[member]) ? Object.entries(parent[member]) : [];
}

function mistakesOf(issue: z.core.$ZodIssue, start: Path, given: unknown): Mistake[] {
  const path = issue.path as Path;
  if (issue.code === "unrecognized_keys")
    return issue.keys.map((key) => ({ path: [...start, ...path, key], problem: issue.message }));
  // A text such as a right was parsed into parts, which the file doesn't have.
  const textAt = path.findIndex(
    (_, at) => typeof path.slice(0, at).reduce((value, step) => Object(value)[step], given) === "string",
  );
  if (textAt < 0) return [{ path: [...start, ...path], problem: issue.message }];
  return [{ path: [...start, ...path.slice(0, textAt)], problem: `${path.slice(textAt).join(".")}: ${issue.message}` }];
}
