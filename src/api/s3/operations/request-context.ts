import type { BufferedResponse } from "../../../runtime/env/env.ts";
import type { Bucket, Buckets } from "../records/buckets.ts";
import type { ChecksumName } from "../records/layout.ts";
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

/** A request whose caller has the right to it, in a bucket that exists. */
export interface RequestContext extends S3Services, S3Request {
  readonly found: Bucket;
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

/** Buckets have no owners here: roles say who may do what. */
export const OWNER = { ID: "starling", DisplayName: "starling" } as const;
