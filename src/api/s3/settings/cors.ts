import { z } from "zod";
import { documentOf, integer, repeated } from "../wire/documents.ts";
import { s3Error } from "../wire/errors.ts";
import { type Element, malformed } from "../wire/xml.ts";

// Parses a bucket's CORS rules, and matches requests against them.

export type CorsRule = {
  readonly ID?: string | undefined;
  readonly AllowedOrigin: readonly string[];
  readonly AllowedMethod: readonly string[];
  readonly AllowedHeader: readonly string[];
  readonly ExposeHeader: readonly string[];
  readonly MaxAgeSeconds?: number | undefined;
};

/** As in S3. */
export const RULES_MAX = 100;
/** Limited, because each header name in a request is compared with the names in every rule. */
export const HEADERS_MAX = 100;

const headerName = z.string().regex(/^[\w!#$%&'*+.^`|~-]{1,128}$/, "this is not a valid header name");
const headerNames = repeated(headerName).refine(({ length }) => length <= HEADERS_MAX, `name ${HEADERS_MAX} at most`);

export const corsRuleSchema: z.ZodType<CorsRule> = z.strictObject({
  ID: z.string().max(255).optional(),
  AllowedOrigin: repeated(z.string().regex(/^[!-~]{1,300}$/, "this is not a valid origin")),
  AllowedMethod: repeated(z.enum(["GET", "HEAD", "PUT", "POST", "DELETE"])),
  AllowedHeader: headerNames,
  ExposeHeader: headerNames,
  MaxAgeSeconds: integer.optional(),
});
const configurationSchema = z.strictObject({ CORSRule: repeated(corsRuleSchema) });

export function corsRulesIn(configuration: Element): CorsRule[] {
  const rules = documentOf(configuration, configurationSchema).CORSRule;
  if (rules.length < 1 || rules.length > RULES_MAX) throw malformed(`give 1 to ${RULES_MAX} rules`);
  for (const { AllowedOrigin, AllowedMethod, AllowedHeader } of rules) {
    if (AllowedOrigin.length === 0 || AllowedMethod.length === 0)
      throw malformed("each rule needs an AllowedOrigin and an AllowedMethod");
    if ([...AllowedOrigin, ...AllowedHeader].some((pattern) => pattern.indexOf("*") !== pattern.lastIndexOf("*")))
      throw s3Error("InvalidRequest", "an AllowedOrigin or AllowedHeader can contain at most one *");
    if (AllowedOrigin.some((origin) => /:\/\/.*\//.test(origin)))
      throw s3Error(
        "InvalidRequest",
        "an AllowedOrigin must not have a path or a trailing /, because no browser would match it",
      );
  }
  return rules;
}

function matches(pattern: string, text: string): boolean {
  const [start = "", end] = pattern.toLowerCase().split("*");
  if (end === undefined) return start === text;
  return text.length >= start.length + end.length && text.startsWith(start) && text.endsWith(end);
}

/** The CORS response headers from the first rule that matches the request. Null if no rule matches.
 *  @param requestedHeaders `Access-Control-Request-Headers` */
export function corsHeaders(
  rules: readonly CorsRule[],
  origin: string,
  method: string,
  requestedHeaders: string,
): Record<string, string> | null {
  const names = requestedHeaders.toLowerCase().match(/[^\s,]+/g) ?? [];
  if (names.length > HEADERS_MAX) return null;
  const lowerOrigin = origin.toLowerCase();
  const rule = rules.find(
    ({ AllowedOrigin, AllowedMethod, AllowedHeader }) =>
      AllowedMethod.includes(method) &&
      AllowedOrigin.some((pattern) => matches(pattern, lowerOrigin)) &&
      names.every((name) => AllowedHeader.some((pattern) => matches(pattern, name))),
  );
  if (!rule) return null;
  const isForAll = rule.AllowedOrigin.includes("*");
  return {
    "access-control-allow-origin": isForAll ? "*" : origin,
    "access-control-allow-methods": [...new Set(rule.AllowedMethod)].join(", "),
    ...(!isForAll && { "access-control-allow-credentials": "true" }),
    ...(names.length > 0 && { "access-control-allow-headers": names.join(", ") }),
    ...(rule.ExposeHeader.length > 0 && { "access-control-expose-headers": rule.ExposeHeader.join(", ") }),
    ...(rule.MaxAgeSeconds !== undefined && { "access-control-max-age": String(rule.MaxAgeSeconds) }),
  };
}
