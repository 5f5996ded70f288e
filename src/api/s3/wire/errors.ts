import type { Problem } from "../../../db/api.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import { type Xml, xmlResponse } from "./xml.ts";

// Maps errors to S3's codes, statuses and XML. Clients use these to decide whether to retry.

/** The status of each code that is not a plain 400. */
const STATUS: Readonly<Record<string, number>> = {
  AccessDenied: 403,
  AccessForbidden: 403,
  InvalidAccessKeyId: 403,
  RequestTimeTooSkewed: 403,
  SignatureDoesNotMatch: 403,
  MethodNotAllowed: 405,
  BucketAlreadyExists: 409,
  BucketNotEmpty: 409,
  ConditionalRequestConflict: 409,
  MissingContentLength: 411,
  PreconditionFailed: 412,
  InvalidRange: 416,
  NotImplemented: 501,
  SlowDown: 503,
};

/** The elements that S3 adds to some errors, beside the code and message. Clients use them to distinguish cases. */
const ELEMENTS = [
  ...(["Condition", "BucketName", "Key", "VersionId", "UploadId"] as const),
  ...(["RangeRequested", "ActualObjectSize", "ResourceType"] as const),
];
type Elements = Partial<Record<(typeof ELEMENTS)[number], string | number>>;

/** An error with one of S3's codes as its slug. */
export function s3Error(
  code: string,
  message: string,
  members: Elements = {},
  headers: Record<string, string> = {},
): ProblemError {
  const status = STATUS[code] ?? (/^NoSuch|NotFoundError$/.test(code) ? 404 : 400);
  return new ProblemError(code, message, { status, members, headers });
}

export function notImplemented(feature: string): ProblemError {
  return s3Error("NotImplemented", `${feature} is not offered here: see the manual's page on the object store`);
}

/** The codes for errors of the HTTP API. */
const CODES: Readonly<Record<string, string>> = {
  "key-too-large": "KeyTooLongError",
  "bad-bucket": "InvalidBucketName",
  "bad-digest": "InvalidDigest",
  "digest-mismatch": "BadDigest",
  "unsupported-transfer-encoding": "NotImplemented",
  "body-incomplete": "IncompleteBody",
  "body-too-large": "MaxMessageLengthExceeded",
  "quota-exceeded": "QuotaExceeded",
  internal: "InternalError",
};

export function codeOf({ type, status }: Pick<Problem, "type" | "status">): { code: string; status: number } {
  if (/^[A-Z]/.test(type)) return { code: type, status };
  if (status === 401 || status === 403) return { code: "AccessDenied", status: 403 };
  // Clients retry after 503, and treat most other errors as final.
  if (status === 429 || status === 503 || status === 504) return { code: "SlowDown", status: 503 };
  return { code: CODES[type] ?? "InvalidRequest", status: status === 413 ? 400 : status };
}

export function errorXml(problem: Pick<Problem, "type" | "status" | "detail">, requestId: string): Xml {
  const elements = Object.fromEntries(ELEMENTS.map((name) => [name, (problem as Elements)[name]]));
  // Remove the address from this error: it belongs to the HTTP API, not to S3.
  const Message = problem.type === "lives-elsewhere" ? problem.detail?.replace(/, such as \S+$/, "") : problem.detail;
  return { Code: codeOf(problem).code, Message, ...elements, RequestId: requestId };
}

export function refusalOf(problem: Problem, requestId: string): BufferedResponse {
  const response = xmlResponse("Error", errorXml(problem, requestId), { "x-amz-request-id": requestId });
  return { ...response, status: codeOf(problem).status };
}
