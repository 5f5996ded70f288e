import type { Json } from "./json.ts";

// Types of the node's answers, with the members that the console shows (/openapi.json describes all).

export interface NodeView {
  readonly id: string;
  readonly region: string | null;
  readonly state: "alive" | "suspect" | "dead" | "left" | "unknown";
  readonly self?: true;
  readonly leader?: true;
  readonly role: string;
  readonly memberState: string;
  readonly since: string | null;
  readonly rttMs: number | null;
  readonly version: string | null;
  readonly accusers: readonly string[];
  readonly addresses: { readonly client: string | null };
  readonly lag?: { readonly link: string; readonly to: number | null; readonly from: number | null } | null;
  /** The last state that the node reported about itself. */
  readonly condition?: {
    readonly asOf: string;
    readonly checks: readonly { readonly name: string; readonly detail: string }[];
  } | null;
}

export interface Status {
  readonly state: "healthy" | "degraded" | "unavailable";
  /** True in dev mode, in which cuts between regions can be simulated. */
  readonly dev?: true;
  readonly cluster: { readonly id: string; readonly name: string };
  readonly node: string;
  readonly region: string;
  readonly leader: string | null;
  readonly term: number;
  readonly records: number;
  readonly digest: string;
  readonly config: { readonly version: number };
  readonly nodes: readonly NodeView[];
  readonly checks: readonly {
    readonly name: string;
    readonly ok: boolean;
    readonly warning?: true;
    readonly detail: string;
  }[];
}

/** By node: for each figure its values, the oldest first; null if not known. */
export interface LastHour {
  readonly until: string;
  readonly stepSeconds: number;
  readonly nodes: readonly {
    readonly id: string;
    readonly writesPerSecond: readonly (number | null)[];
    readonly answeredMs: readonly (number | null)[];
    readonly behindEntries: readonly (number | null)[];
    readonly conflicts: readonly (number | null)[];
    readonly diskFreeBytes: readonly (number | null)[];
  }[];
}

export interface Reach {
  readonly reach: readonly { readonly from: string; readonly to: string; readonly state: string }[];
}

export interface DotView {
  readonly dot: string;
  readonly node: string;
  readonly region: string | null;
  readonly author: string;
  readonly reason?: string;
  readonly time: string;
}

export interface SiblingView {
  readonly type: string;
  readonly value: Json;
  readonly contentType?: string;
  readonly dots: readonly DotView[];
}

export interface PlaceView {
  readonly path: readonly string[];
  readonly kind: "siblings" | "clash";
  /** The dot of the value that shows. Null if all values show, or a value that a policy made of them. */
  readonly shown: string | null;
  readonly siblings: readonly SiblingView[];
  /** The value from which all sides started; null if it is no longer known. */
  readonly base?: { readonly value: Json } | null;
  /** Why there is no base. */
  readonly why?: "nothing-before" | "log-cut" | "several" | "too-far";
}

export interface ConflictView {
  readonly id: string;
  readonly bucket: string;
  readonly key: string;
  readonly state: string;
  readonly openedAt?: string;
  readonly policy: { readonly name: string };
  readonly shown: Json;
  readonly places: readonly PlaceView[];
}

/** A summary of all open conflicts. */
export interface Summary {
  readonly open: number;
  readonly oldest: string | null;
  readonly byBucket: Readonly<Record<string, number>>;
  readonly groups: readonly { readonly regions: readonly string[] }[];
}

export interface Asker {
  readonly name: string;
  readonly clients: "open" | "tokens";
}
