import type { BufferedResponse } from "../../../runtime/env/env.ts";
import type { Bucket } from "../records/bucket-record.ts";
import type { Buckets } from "../records/buckets.ts";
import { type ChecksumName, NULL_VERSION } from "../records/layout.ts";
import type { Outcome } from "../records/object-changes.ts";
import type { ObjectStorage } from "../records/object-storage.ts";
import type { RoutedObjects } from "../records/routed-objects.ts";
import type { Uploads } from "../records/uploads.ts";
import type { S3Request } from "../wire/request.ts";
import type { Payload } from "./payload.ts";

/** The parts of the gateway that calls use. */
export interface S3Services {
  readonly storage: ObjectStorage;
  readonly buckets: Buckets;
  readonly objects: RoutedObjects;
  readonly uploads: Uploads;
}

/** A request in a bucket that exists. */
export interface RequestContext extends S3Services, S3Request {
  readonly found: Bucket;
  /** True if the caller lacks the right to read the bucket, and gets only what is public. */
  readonly isVisitor: boolean;
  /** The request's body. @param checksum as in Payload */
  payload(checksum?: ChecksumName | null): Payload;
}

export type Handler = (exchange: RequestContext) => Promise<BufferedResponse | Response> | BufferedResponse;

export function emptyAnswer(status: number, headers: Readonly<Record<string, string>> = {}): BufferedResponse {
  return { status, headers, body: null };
}

export function outcomeHeaders({ version, isMarker }: Pick<Outcome, "version" | "isMarker">): Record<string, string> {
  return {
    ...(version !== undefined && { "x-amz-version-id": version }),
    ...(isMarker && { "x-amz-delete-marker": "true" }),
  };
}

/** An upload names its version only if that has an id. */
export function uploadHeaders(version: string | undefined): Record<string, string> {
  return version === undefined || version === NULL_VERSION ? {} : { "x-amz-version-id": version };
}
