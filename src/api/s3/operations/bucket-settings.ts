import { fromUtf8 } from "../../../kernel/bytes.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import { finishInTurns } from "../../../storage/mutex.ts";
import { accessListInHeaders, accessListXml } from "../settings/access-lists.ts";
import {
  type BucketSettings,
  blockSchema,
  OWNERSHIPS,
  type SettingName,
  type SettingValues,
} from "../settings/bucket-settings.ts";
import { corsRulesIn } from "../settings/cors.ts";
import { lifecycleRulesIn } from "../settings/lifecycle-rules.ts";
import { grantsIn, POLICY_BYTES_MAX } from "../settings/policy.ts";
import { BUCKET_TAGS_MAX, tagsIn, tagsOfNewBucket } from "../settings/tags.ts";
import { documentOf } from "../wire/documents.ts";
import { notImplemented, s3Error } from "../wire/errors.ts";
import { Element, malformed, parseXml, type Xml, xmlResponse } from "../wire/xml.ts";
import { mustStayIn } from "./location.ts";
import { requestedAccessList } from "./object-annotations.ts";
import { SETTING_BYTES_MAX } from "./payload.ts";
import { aclFor, grantsOf, hasPublicAcl, policyOf, publish } from "./public-access.ts";
import { emptyResponse, type Handler, type RequestContext } from "./request-context.ts";

// The S3 operations that get, put and delete the settings of a bucket, and CreateBucket, which can include initial settings.

/** These settings control who else may read the bucket, so changing them requires the right to read. */
const READ_ACCESS_SETTINGS: readonly SettingName[] = ["publicAccessBlock", "ownershipControls"];

async function set<Name extends SettingName>(
  exchange: RequestContext,
  name: Name,
  value: SettingValues[Name] | null,
  status: number,
): Promise<BufferedResponse> {
  const { buckets, call, found } = exchange;
  if (READ_ACCESS_SETTINGS.includes(name)) call.caller.must("read", found.name);
  const auditAction = `s3.${call.method}-${name.replace(/[A-Z]/g, "-$&")}`.toLowerCase();
  await buckets.configure(call, found, auditAction, { [name]: value });
  return emptyResponse(status);
}

function notSet(code: string, { bucket }: RequestContext): Error {
  return s3Error(code, "this bucket has no such setting", { BucketName: bucket });
}

interface XmlSetting<T> {
  readonly root: string;
  /** The error code for a bucket that does not have this setting. */
  readonly missing: string;
  read(document: Element, exchange: RequestContext): T | null;
  show(value: T): Xml;
  readonly headers?: Readonly<Record<string, string>>;
}

function handlersFor<Name extends SettingName>(
  name: Name,
  setting: XmlSetting<SettingValues[Name]>,
): Record<string, Handler> {
  const { root, missing, read, show, headers = {} } = setting;
  return {
    [`GET ${name}`]: (exchange) => {
      const value = exchange.found.settings[name];
      if (!value) throw notSet(missing, exchange);
      return xmlResponse(root, show(value), headers);
    },
    [`PUT ${name}`]: async (exchange) => {
      const document = await exchange.payload().xml(root, exchange.storage.pause, SETTING_BYTES_MAX);
      return { ...(await set(exchange, name, read(document, exchange), 200)), headers };
    },
    [`DELETE ${name}`]: (exchange) => set(exchange, name, null, 204),
  };
}

function ownershipNamed(text: string | undefined): SettingValues["ownershipControls"] {
  const ownership = OWNERSHIPS.find((candidate) => candidate === text);
  if (!ownership) throw s3Error("InvalidArgument", `ObjectOwnership must be one of ${OWNERSHIPS.join(", ")}`);
  return ownership;
}

export const SETTING_CALLS: Readonly<Record<string, Handler>> = Object.assign(
  handlersFor("tagging", {
    root: "Tagging",
    missing: "NoSuchTagSet",
    read: (document) => tagsIn(document, BUCKET_TAGS_MAX),
    show: (Tag) => ({ TagSet: { Tag } }),
  }),
  handlersFor("cors", {
    root: "CORSConfiguration",
    missing: "NoSuchCORSConfiguration",
    read: corsRulesIn,
    show: (CORSRule) => ({ CORSRule }),
  }),
  handlersFor("lifecycle", {
    root: "LifecycleConfiguration",
    missing: "NoSuchLifecycleConfiguration",
    read: lifecycleRulesIn,
    show: (Rule) => ({ Rule }),
    // S3's default, for tools that compare what they read with what they wrote.
    headers: { "x-amz-transition-default-minimum-object-size": "all_storage_classes_128K" },
  }),
  handlersFor("publicAccessBlock", {
    root: "PublicAccessBlockConfiguration",
    missing: "NoSuchPublicAccessBlockConfiguration",
    read(document, { storage }) {
      const block = documentOf(document, blockSchema);
      if (!storage.parts.access.requiresToken && Object.values(block).includes(true))
        throw notImplemented("blocking public access on a node that requires no token (security.clients)");
      return block;
    },
    show: (block) => block,
  }),
  handlersFor("ownershipControls", {
    root: "OwnershipControls",
    missing: "OwnershipControlsNotFoundError",
    read(document, exchange) {
      const ownership = ownershipNamed(document.all("Rule")[0]?.textOf("ObjectOwnership"));
      if (ownership === "BucketOwnerEnforced" && hasPublicAcl(exchange))
        throw s3Error("InvalidBucketAclWithObjectOwnership", "make the bucket's access list private first");
      return ownership;
    },
    show: (ObjectOwnership) => ({ Rule: { ObjectOwnership } }),
  }),
  {
    "GET acl": (exchange) => xmlResponse("AccessControlPolicy", accessListXml(hasPublicAcl(exchange))),
    "PUT acl": async (exchange) => {
      const acl = aclFor(exchange, exchange.found.settings, await requestedAccessList(exchange), "");
      return set(exchange, "acl", acl, 200);
    },
    "GET policy": (exchange) => {
      const policy = policyOf(exchange);
      if (!policy) throw notSet("NoSuchBucketPolicy", exchange);
      return { status: 200, headers: { "content-type": "application/json" }, body: policy.text };
    },
    "PUT policy": async (exchange) => {
      const text = fromUtf8(await exchange.payload().readAll(POLICY_BYTES_MAX));
      const grants = grantsIn(text, exchange.bucket);
      if (exchange.found.settings.publicAccessBlock?.BlockPublicPolicy)
        throw s3Error("AccessDenied", "this bucket does not allow public policies (BlockPublicPolicy)");
      return set(exchange, "policy", { text, grants, proof: publish(exchange, grants) }, 204);
    },
    "DELETE policy": (exchange) => set(exchange, "policy", null, 204),
    "GET policyStatus": (exchange) => {
      const IsPublic =
        !exchange.storage.parts.access.requiresToken || hasPublicAcl(exchange) || grantsOf(exchange).length > 0;
      return xmlResponse("PolicyStatus", { IsPublic });
    },
  } satisfies Record<string, Handler>,
);

const CONFIGURATION = "CreateBucketConfiguration";
const CONFIGURED: readonly string[] = ["LocationConstraint", "Tags"];

/** An upload whose key is missing, or was parsed as the bucket name, looks like CreateBucket with the object as its body. It must fail. */
async function configurationIn({ payload, storage }: Omit<RequestContext, "found">): Promise<Element> {
  const body = await payload().readAll(SETTING_BYTES_MAX);
  const text = new TextDecoder().decode(body).trim();
  if (text === "") return new Element(CONFIGURATION);
  if (!text.includes(CONFIGURATION))
    throw malformed(
      `this PUT names no key, so it creates a bucket, and its body must be a ${CONFIGURATION}. For an upload, check the key and s3.domain`,
    );
  const configuration = await finishInTurns(parseXml(text, CONFIGURATION), storage.pause);
  const unsupported = configuration.children.find(({ name }) => !CONFIGURED.includes(name));
  if (unsupported) throw notImplemented(`${unsupported.name.slice(0, 80)} in a ${CONFIGURATION}`);
  return configuration;
}

export async function createBucket(exchange: Omit<RequestContext, "found">): Promise<BufferedResponse> {
  const { storage, buckets, call, bucket, headers } = exchange;
  const configuration = await configurationIn(exchange);
  mustStayIn(storage.parts.plane.state, bucket, configuration.textOf("LocationConstraint")?.trim() ?? "");
  const tagging = tagsOfNewBucket(configuration);
  const ownership = headers.get("x-amz-object-ownership");
  const requested: BucketSettings = {
    ...(tagging.length > 0 && { tagging }),
    ...(ownership && { ownershipControls: ownershipNamed(ownership) }),
  };
  const canned = accessListInHeaders(headers) ?? "private";
  const createNew = (): ReturnType<typeof buckets.create> => {
    const acl = aclFor(exchange, requested, canned, "");
    return buckets.create(call, bucket, { ...requested, ...(acl !== null && { acl }) });
  };
  const found = (await buckets.peek(bucket)) ?? (await createNew());
  const matchesRequest =
    !found ||
    (canned === (hasPublicAcl({ ...exchange, found }) ? "public-read" : "private") &&
      JSON.stringify({ ...found.settings, ...requested }) === JSON.stringify(found.settings));
  if (!matchesRequest)
    throw s3Error(
      "BucketAlreadyExists",
      `bucket ${bucket} already exists with a different access list, ownership or tags, and was not changed`,
      { BucketName: bucket },
    );
  return emptyResponse(200, { location: `/${bucket}` });
}
