import type { BufferedResponse } from "../../../runtime/env/env.ts";
import { type Annotations, tagsOf } from "../records/annotations.ts";
import type { Version } from "../records/layout.ts";
import { accessListIn, accessListInHeaders, accessListXml } from "../settings/access-lists.ts";
import { OBJECT_TAGS_MAX, type Tag, tagsIn, tagsInHeader } from "../settings/tags.ts";
import { xmlResponse } from "../wire/xml.ts";
import { findObject, versionHeaders } from "./downloads.ts";
import { SETTING_BYTES_MAX } from "./payload.ts";
import { aclFor, hasPublicAcl } from "./public-access.ts";
import { emptyResponse, type Handler, type RequestContext } from "./request-context.ts";

// The S3 operations on the tags and the access list of an object.

/** The tags and access list that the headers of an upload request; undefined if there are none.
 *  @param copied the tags of a copy's source, which replace the header */
export function requestedAnnotations(
  exchange: RequestContext,
  id: string,
  copied?: readonly Tag[],
): Annotations | undefined {
  const { headers, found } = exchange;
  const header = headers.get("x-amz-tagging");
  const tags = copied ?? (header ? tagsInHeader(header) : undefined);
  const acl = aclFor(exchange, found.settings, accessListInHeaders(headers), id) ?? undefined;
  if (tags?.length) return { tags, acl };
  return acl === undefined ? undefined : { acl };
}

/** The name of the canned access list that a PUT ?acl requests. */
export async function requestedAccessList({ headers, payload, storage }: RequestContext): Promise<string> {
  return (
    accessListInHeaders(headers) ??
    accessListIn(await payload().xml("AccessControlPolicy", storage.pause, SETTING_BYTES_MAX))
  );
}

/** Addresses the version by its id, so that an upload that has replaced it in the meantime is not annotated. */
async function annotate(exchange: RequestContext, { id }: Version, annotations: Annotations): Promise<void> {
  const { objects, call, bucket, key, found } = exchange;
  await objects.change(call, { bucket, key, versioning: found.versioning, version: id, annotations });
}

async function setTags(exchange: RequestContext, tags: readonly Tag[], status: number): Promise<BufferedResponse> {
  const object = await findObject(exchange);
  await annotate(exchange, object, { tags });
  return emptyResponse(status, versionHeaders(exchange, object));
}

export const ANNOTATION_CALLS: Readonly<Record<string, Handler>> = {
  "GET tagging": async (exchange) => {
    const object = await findObject(exchange);
    return xmlResponse("Tagging", { TagSet: { Tag: tagsOf(object) } }, versionHeaders(exchange, object));
  },
  "PUT tagging": async (exchange) => {
    const tagging = await exchange.payload().xml("Tagging", exchange.storage.pause, SETTING_BYTES_MAX);
    return setTags(exchange, tagsIn(tagging, OBJECT_TAGS_MAX), 200);
  },
  "DELETE tagging": (exchange) => setTags(exchange, [], 204),
  "GET acl": async (exchange) =>
    xmlResponse("AccessControlPolicy", accessListXml(hasPublicAcl(exchange, await findObject(exchange)))),
  "PUT acl": async (exchange) => {
    const [canned, object] = [await requestedAccessList(exchange), await findObject(exchange)];
    const acl = aclFor(exchange, exchange.found.settings, canned, object.id);
    await annotate(exchange, object, { acl });
    return emptyResponse(200, versionHeaders(exchange, object));
  },
};
