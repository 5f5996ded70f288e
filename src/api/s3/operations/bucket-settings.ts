import { fromUtf8 } from "../../../core/kernel/bytes.ts";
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
import { Element, malformed, parseXml, type Xml, xmlAnswer } from "../wire/xml.ts";
import { allKnowSettings, mustBeKnownToAll } from "./feature-level.ts";
import { mustStayIn } from "./location.ts";
import { accessListAsked } from "./object-annotations.ts";
import { SETTING_BYTES_MAX } from "./payload.ts";
import { aclFor, grantsOf, hasPublicAcl, policyOf, publish } from "./public-access.ts";
import { emptyAnswer, type Handler, type RequestContext } from "./request-context.ts";

// S3's calls that get, put and delete the settings of a bucket, and CreateBucket, which can bring some.

/** The settings that say who else may read, so that only a caller who may read changes them. */
const ABOUT_READERS: readonly SettingName[] = ["publicAccessBlock", "ownershipControls"];

async function set<Name extends SettingName>(
  exchange: RequestContext,
  name: Name,
  value: SettingValues[Name] | null,
  status: number,
): Promise<BufferedResponse> {
  const { storage, buckets, call, found } = exchange;
  mustBeKnownToAll(storage.parts, `a bucket's ${name}`);
  if (ABOUT_READERS.includes(name)) call.caller.must("read", found.name);
  const what = `s3.${call.method}-${name.replace(/[A-Z]/g, "-$&")}`.toLowerCase();
  await buckets.configure(call, found, what, { [name]: value });
  return emptyAnswer(status);
}

function notSet(code: string, { bucket }: RequestContext): Error {
  return s3Error(code, "this bucket has no such setting", { BucketName: bucket });
}

interface XmlSetting<T> {
  readonly root: string;
  /** The error of a bucket without this setting. */
  readonly missing: string;
  read(document: Element, exchange: RequestContext): T | null;
  show(value: T): Xml;
  readonly headers?: Readonly<Record<string, string>>;
}

function callsOf<Name extends SettingName>(
  name: Name,
  setting: XmlSetting<SettingValues[Name]>,
): Record<string, Handler> {
  const { root, missing, read, show, headers = {} } = setting;
  return {
    [`GET ${name}`]: (exchange) => {
      const value = exchange.found.settings[name];
      if (!value) throw notSet(missing, exchange);
      return xmlAnswer(root, show(value), headers);
    },
    [`PUT ${name}`]: async (exchange) => {
      const document = await exchange.payload().xml(root, exchange.storage.pause, SETTING_BYTES_MAX);
      return { ...(await set(exchange, name, read(document, exchange), 200)), headers };
    },
    [`DELETE ${name}`]: (exchange) => set(exchange, name, null, 204),
  };
}

function ownershipNamed(text: string | undefined): SettingValues["ownershipControls"] {
  const ownership = OWNERSHIPS.find((one) => one === text);
  if (!ownership) throw s3Error("InvalidArgument", `ObjectOwnership is one of ${OWNERSHIPS.join(", ")}`);
  return ownership;
}

export const SETTING_CALLS: Readonly<Record<string, Handler>> = Object.assign(
  callsOf("tagging", {
    root: "Tagging",
    missing: "NoSuchTagSet",
    read: (document) => tagsIn(document, BUCKET_TAGS_MAX),
    show: (Tag) => ({ TagSet: { Tag } }),
  }),
  callsOf("cors", {
    root: "CORSConfiguration",
    missing: "NoSuchCORSConfiguration",
    read: corsRulesIn,
    show: (CORSRule) => ({ CORSRule }),
  }),
  callsOf("lifecycle", {
    root: "LifecycleConfiguration",
    missing: "NoSuchLifecycleConfiguration",
    read: lifecycleRulesIn,
    show: (Rule) => ({ Rule }),
    // S3's default, for tools that compare what they read with what they wrote.
    headers: { "x-amz-transition-default-minimum-object-size": "all_storage_classes_128K" },
  }),
  callsOf("publicAccessBlock", {
    root: "PublicAccessBlockConfiguration",
    missing: "NoSuchPublicAccessBlockConfiguration",
    read(document, { storage }) {
      const block = documentOf(document, blockSchema);
      if (!storage.parts.access.asks && Object.values(block).includes(true))
        throw notImplemented("a block of public access at a node that asks nobody for a token (security.clients)");
      return block;
    },
    show: (block) => block,
  }),
  callsOf("ownershipControls", {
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
    "GET acl": (exchange) => xmlAnswer("AccessControlPolicy", accessListXml(hasPublicAcl(exchange))),
    "PUT acl": async (exchange) => {
      const acl = aclFor(exchange, exchange.found.settings, await accessListAsked(exchange), "");
      // Below that level each bucket is private.
      return allKnowSettings(exchange.storage.parts) ? set(exchange, "acl", acl, 200) : emptyAnswer(200);
    },
    "GET policy": (exchange) => {
      const policy = policyOf(exchange);
      if (!policy) throw notSet("NoSuchBucketPolicy", exchange);
      return { status: 200, headers: { "content-type": "application/json" }, body: policy.text };
    },
    "PUT policy": async (exchange) => {
      const text = fromUtf8(await exchange.payload().whole(POLICY_BYTES_MAX));
      const grants = grantsIn(text, exchange.bucket);
      if (exchange.found.settings.publicAccessBlock?.BlockPublicPolicy)
        throw s3Error("AccessDenied", "this bucket takes no public policy (BlockPublicPolicy)");
      return set(exchange, "policy", { text, grants, proof: publish(exchange, grants) }, 204);
    },
    "DELETE policy": (exchange) => set(exchange, "policy", null, 204),
    "GET policyStatus": (exchange) => {
      const IsPublic = !exchange.storage.parts.access.asks || hasPublicAcl(exchange) || grantsOf(exchange).length > 0;
      return xmlAnswer("PolicyStatus", { IsPublic });
    },
  } satisfies Record<string, Handler>,
);

const CONFIGURATION = "CreateBucketConfiguration";
const CONFIGURED: readonly string[] = ["LocationConstraint", "Tags"];

/** An upload whose key is missing, or was taken for the bucket, is a CreateBucket with the object as its body. It must not succeed. */
async function configurationIn({ payload, storage }: Omit<RequestContext, "found">): Promise<Element> {
  const body = await payload().whole(SETTING_BYTES_MAX);
  const text = new TextDecoder().decode(body).trim();
  if (text === "") return new Element(CONFIGURATION);
  if (!text.includes(CONFIGURATION))
    throw malformed(
      `this PUT names no key, so it creates a bucket, and takes a ${CONFIGURATION}. For an upload, check the key and s3.domain`,
    );
  const configuration = await finishInTurns(parseXml(text, CONFIGURATION), storage.pause);
  const other = configuration.children.find(({ name }) => !CONFIGURED.includes(name));
  if (other) throw notImplemented(`${other.name.slice(0, 80)} in a ${CONFIGURATION}`);
  return configuration;
}

export async function createBucket(exchange: Omit<RequestContext, "found">): Promise<BufferedResponse> {
  const { storage, buckets, call, bucket, headers } = exchange;
  const configuration = await configurationIn(exchange);
  mustStayIn(storage.parts.plane.state, bucket, configuration.textOf("LocationConstraint")?.trim() ?? "");
  const tagging = tagsOfNewBucket(configuration);
  if (tagging.length > 0) mustBeKnownToAll(storage.parts, "tagging");
  const ownership = headers.get("x-amz-object-ownership");
  const wanted: BucketSettings = {
    ...(tagging.length > 0 && { tagging }),
    ...(ownership && { ownershipControls: ownershipNamed(ownership) }),
  };
  const canned = accessListInHeaders(headers) ?? "private";
  const createNew = (): ReturnType<typeof buckets.create> => {
    const acl = aclFor(exchange, wanted, canned, "");
    return buckets.create(call, bucket, { ...wanted, ...(acl !== null && { acl }) });
  };
  const found = (await buckets.peek(bucket)) ?? (await createNew());
  const isAsAsked =
    !found ||
    (canned === (hasPublicAcl({ ...exchange, found }) ? "public-read" : "private") &&
      JSON.stringify({ ...found.settings, ...wanted }) === JSON.stringify(found.settings));
  if (!isAsAsked)
    throw s3Error(
      "BucketAlreadyExists",
      `bucket ${bucket} exists with another access list, ownership or tags, and stays as it is`,
      { BucketName: bucket },
    );
  return emptyAnswer(200, { location: `/${bucket}` });
}
