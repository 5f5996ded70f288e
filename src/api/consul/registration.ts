import { z } from "zod";
import { check } from "../../db/api.ts";
import { InputError } from "../../kernel/assert.ts";
import { splitHostPort } from "../../kernel/host-port.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { parseDurationMs } from "../../runtime/config/units.ts";
import { CHECKS_MAX, type Check, type Instance, isMaintenance, STATUSES } from "./instance.ts";

// Parses and validates the body of `PUT /v1/agent/service/register`.

export type Registration = Pick<
  Instance,
  | "name"
  | "id"
  | "address"
  | "port"
  | "tags"
  | "meta"
  | "weight"
  | "checks"
  | "warningWeight"
  | "taggedAddresses"
  | "tagOverride"
>;

export const EVERY_MS_MIN = 1_000;
export const TIMEOUT_MS = 10_000;
export const TIMEOUT_MS_MAX = 86_400_000;
export const NAME_CHARS_MAX = 256;
export const OUTPUT_CHARS_MAX = 512;
/** Limited because responses repeat an instance's tags for each of its checks. */
export const TAGS_MAX = { count: 128, chars: 16_384 } as const;

/** Ignoring these would make a check pass that should fail, or send traffic past a proxy. */
const NOT_OFFERED = new Set([
  "kind",
  "proxy",
  "connect",
  "script",
  "args",
  "scriptargs",
  "dockercontainerid",
  "grpc",
  "h2ping",
  "udp",
  "osservice",
  "socketpath",
  "ports",
  "aliasservice",
  "aliasnode",
  "header",
  "body",
  "tlsskipverify",
  "tlsservername",
  "tcpusetls",
  "successbeforepassing",
  "failuresbeforewarning",
  "failuresbeforecritical",
]);

/** Consul's fields that have no effect here. Its clients also send a check's `ID` and `ServiceID`, which Consul doesn't use. */
const WITHOUT_EFFECT = new Set([
  "token",
  "locality",
  "shell",
  "grpcusetls",
  "h2pingusetls",
  "outputmaxsize",
  "id",
  "serviceid",
]);

const isUnset = (value: unknown): boolean => !value || (typeof value === "object" && Object.keys(value).length === 0);

/** Consul accepts field names in any case, and in snake case. */
const plainName = (name: string): string => name.toLowerCase().replaceAll("_", "");

/** A schema for an object with Consul's field names. It ignores empty fields, because Go's clients send every field. */
function fields<Shape extends z.ZodRawShape>(shape: Shape): z.ZodType<z.output<z.ZodObject<Shape>>> {
  const inLowerCase = (value: unknown): unknown => {
    if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
    const set = Object.entries(value).filter(([, fieldValue]) => !isUnset(fieldValue));
    const [refused] = set.find(([name]) => NOT_OFFERED.has(plainName(name))) ?? [];
    if (refused)
      throw notOffered(`the field ${refused} is not offered: checks are TTL, TCP, or HTTP with a plain GET or HEAD`);
    // Reject unknown fields: with a misspelt `Check`, an instance would pass forever.
    const [unknown] =
      set.find(([name]) => !Object.hasOwn(shape, plainName(name)) && !WITHOUT_EFFECT.has(plainName(name))) ?? [];
    if (unknown !== undefined)
      throw new InputError("bad-service", `unknown field ${JSON.stringify(unknown.slice(0, 80))}`);
    return Object.fromEntries(set.map(([name, fieldValue]) => [plainName(name), fieldValue]));
  };
  return z.preprocess(inLowerCase, z.object(shape));
}

export function notOffered(why: string): ProblemError {
  return new ProblemError("not-offered", why, { status: 501 });
}

const text = (maxChars: number): z.ZodString =>
  z
    .string()
    .max(maxChars)
    .regex(/^\P{C}*$/u, "must have no control characters");
/** Numbers are nanoseconds, as Go writes them. */
const duration = z.union([z.string().max(32), z.number().positive()]).optional();

const checkSchema = fields({
  checkid: text(NAME_CHARS_MAX).optional(),
  name: text(NAME_CHARS_MAX).optional(),
  notes: z.string().max(OUTPUT_CHARS_MAX).default(""),
  status: z.enum(STATUSES).default("critical"),
  ttl: duration,
  http: text(1_024).optional(),
  method: z.enum(["GET", "HEAD"]).optional(),
  disableredirects: z.boolean().optional(),
  tcp: text(300).optional(),
  interval: duration,
  timeout: duration,
  deregistercriticalserviceafter: duration,
});

const host = z
  .string()
  .regex(/^[\w.:-]{1,253}$/, "must be an IP address or a host name")
  .refine((text) => text !== "0.0.0.0" && text !== "::", "must be an address that clients can connect to")
  .default("");
const uint16 = z.int().min(0).max(65_535).default(0);
const onlyDefault = z.literal("default").optional();

const bodySchema = fields({
  name: text(NAME_CHARS_MAX),
  id: text(NAME_CHARS_MAX).optional(),
  address: host,
  port: uint16,
  taggedaddresses: z
    .record(text(128), fields({ address: host, port: uint16 }))
    .refine((tagged) => Object.keys(tagged).length <= 16, "has at most 16 addresses")
    .optional(),
  tags: z
    .array(text(TAGS_MAX.chars))
    .max(TAGS_MAX.count)
    .refine((tags) => tags.join("").length <= TAGS_MAX.chars, `have at most ${TAGS_MAX.chars} characters together`)
    .default([]),
  enabletagoverride: z.boolean().optional(),
  namespace: onlyDefault,
  partition: onlyDefault,
  meta: z
    .record(text(128), z.string().max(512))
    .refine((meta) => Object.keys(meta).length <= 64, "has at most 64 pairs")
    .default({}),
  weights: fields({ passing: z.int().min(1).max(65_535).default(1), warning: uint16 }).optional(),
  check: checkSchema.optional(),
  checks: z.array(checkSchema).max(CHECKS_MAX).default([]),
});

/** Throws InputError. The checks have no permit yet. */
export function registrationOf(json: unknown): Registration {
  const { name, id = name, address, port, tags, meta, weights, ...body } = check(bodySchema, json, "bad-service");
  const requested = [...(body.check ? [body.check] : []), ...body.checks];
  const checks = requested.map((entry, i) =>
    checkOf(entry, name, requested.length === 1 ? `service:${id}` : `service:${id}:${i + 1}`),
  );
  if (checks.length > CHECKS_MAX || new Set(checks.map((entry) => entry.id)).size < checks.length)
    throw new InputError("bad-service", `a service has at most ${CHECKS_MAX} checks, each with an id of its own`);
  if (checks.some(isMaintenance)) throw new InputError("bad-service", "this CheckID is reserved for maintenance");
  return {
    name,
    id,
    address,
    port,
    tags,
    meta,
    checks,
    weight: weights?.passing ?? 1,
    warningWeight: weights?.warning,
    taggedAddresses: body.taggedaddresses,
    tagOverride: body.enabletagoverride,
  };
}

function checkOf(requested: z.output<typeof checkSchema>, service: string, defaultId: string): Check {
  const { checkid: id = defaultId, name = `Service '${service}' check`, notes, status, ttl, http } = requested;
  // Without a host, Consul connects to its own machine.
  const tcp = requested.tcp?.replace(/^:(?=\d+$)/, "127.0.0.1:");
  const every = ttl ?? requested.interval;
  if ([ttl, http, tcp].filter((kindField) => kindField !== undefined).length !== 1 || every === undefined)
    throw new InputError("bad-service", "a check needs either a TTL, or HTTP or TCP with an Interval");
  const url = http !== undefined && URL.canParse(http) ? new URL(http) : null;
  if (http !== undefined && (!url || !/^https?:$/.test(url.protocol) || url.username || url.password))
    throw new InputError("bad-service", "HTTP must be a URL that begins with http:// or https://, without a password");
  if (tcp !== undefined && !splitHostPort(tcp)) throw new InputError("bad-service", "TCP must be host:port");
  const everyMs = Math.max(EVERY_MS_MIN, msOf(every));
  const timeoutMs = msOf(requested.timeout ?? 0) || TIMEOUT_MS;
  if (timeoutMs > TIMEOUT_MS_MAX) throw new InputError("bad-service", "a Timeout is 24h at most");
  const removeAfter = requested.deregistercriticalserviceafter;
  return {
    id,
    name,
    notes,
    status,
    everyMs,
    output: "",
    permit: "",
    target: http ?? tcp ?? "",
    kind: http !== undefined ? "http" : tcp !== undefined ? "tcp" : "ttl",
    method: requested.method === "HEAD" ? "HEAD" : undefined,
    disableRedirects: requested.disableredirects,
    timeoutMs,
    removeAfterMs: msOf(removeAfter ?? 0) || null,
  };
}

function msOf(duration: string | number): number {
  const ms = typeof duration === "number" ? Math.ceil(duration / 1e6) : parseDurationMs(duration);
  if (ms > Number.MAX_SAFE_INTEGER) throw new InputError("bad-service", `the duration ${duration} is too long`);
  return ms;
}
