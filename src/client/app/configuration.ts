// A cluster's configuration as plain data. `starling apply` reads it from YAML or JSON, or gets it from a declaration, and checks it.

/** The annotation by which a derived schema names the kind of each value. In JSON, a flag looks like a boolean register, and a
 *  set like an array. Nodes ignore the annotation, but `starling apply` notices when it changes. */
export const KIND_KEYWORD = "x-starling-kind";

/** The annotation by which a derived schema names the format of a text, for the console. Nodes would enforce `format` itself. */
export const FORMAT_KEYWORD = "x-starling-format";

/** The annotation that lists the required fields of a nested map. It constrains writes, but makes no stored record invalid. */
export const REQUIRED_KEYWORD = "x-starling-required";

export interface Configuration {
  /** If true, the cluster refuses writes to buckets that nobody has declared or created. */
  readonly declaredBucketsOnly?: boolean;
  readonly buckets?: Readonly<Record<string, BucketConfiguration>>;
  /** The rights of each role, written as for `starling role set`. */
  readonly roles?: Readonly<Record<string, readonly string[]>>;
  readonly issuers?: Readonly<Record<string, IssuerConfiguration>>;
  readonly tables?: Readonly<Record<string, TableConfiguration>>;
  readonly homes?: Readonly<Record<string, HomeConfiguration>>;
  /** The rate limits of each role, token label or user, named as for `starling limits set`. */
  readonly limits?: Readonly<Record<string, LimitsConfiguration>>;
}

export interface BucketConfiguration {
  /** The settings of `starling bucket set`. */
  readonly type?: string;
  readonly quota?: string;
  readonly history?: string;
  readonly ttl?: string;
  /** Under these prefixes, at most one creation of a key succeeds until its record is deleted. An empty list removes them. */
  readonly unique?: readonly string[];
  /** A JSON Schema for each prefix of keys. The prefix "" is the whole bucket. */
  readonly schemas?: Readonly<Record<string, object | boolean>>;
  /** A conflict policy for each prefix of keys. */
  readonly policies?: Readonly<Record<string, string | PolicyConfiguration>>;
}

/** The arguments of `starling policy set`. */
export interface PolicyConfiguration {
  readonly policy: string;
  readonly regions?: readonly string[];
  readonly settle?: boolean;
  /** The policies of single fields, such as `{ lastActivity: "max" }`. Conflicts in these fields are resolved automatically. */
  readonly fields?: Readonly<Record<string, string>>;
  readonly w?: string;
  readonly r?: string;
}

/** The options of `starling issuer set`. */
export interface IssuerConfiguration {
  readonly url: string;
  readonly audiences: readonly string[];
  readonly roles: readonly string[];
  readonly rolesClaim?: string;
  readonly keysUrl?: string;
  readonly skew?: string;
}

export interface TableConfiguration {
  readonly bucket: string;
  readonly prefix?: string;
  readonly columns: readonly ColumnConfiguration[];
  readonly indexes?: readonly (readonly string[])[];
}

export interface ColumnConfiguration {
  readonly name: string;
  /** Required, unless the schema of the records or the stored table has a type for it. */
  readonly type?: "text" | "integer" | "real" | "boolean" | "json";
  /** The stored names that lead to the value. The default is the column's name. */
  readonly path?: readonly string[];
  /** The column has this segment of the key, counted from 1, instead of a value. Its default type is `text`. */
  readonly segment?: number;
  /** The column's value if the record has none at the path. */
  readonly default?: unknown;
}

/** The options of `starling home set`. */
export interface HomeConfiguration {
  /** Each region with its number of replicas: `eu=3`, or `eu=all`. */
  readonly regions: readonly string[];
  readonly buckets?: readonly string[];
  /** If this is left out, an existing home keeps its shards, and a new home gets 16. */
  readonly shards?: number;
  readonly outside?: string;
  /** The separator of a key's segments. Keys with the same `segment` share a shard. */
  readonly together?: string;
  /** Counted from 1, which is the default. Declared keys begin with their kind, so they need 2 or more. */
  readonly segment?: number;
}

/** The options of `starling limits set`. */
export interface LimitsConfiguration {
  /** Requests per second: `100/s`, or 100. */
  readonly reads?: string | number;
  readonly writes?: string | number;
  /** A size per second: `10MiB/s`. */
  readonly bytes?: string;
  readonly streams?: number;
  readonly connections?: number;
}
