import type { BufferedResponse } from "../../runtime/env/env.ts";
import { UNAUTHENTICATED } from "../../security/auth/principal.ts";
import { BUCKET_KEY } from "../../storage/blobs/manifest.ts";
import type { Closer } from "../../storage/close-all.ts";
import type { Gateway } from "../gateway/gateway.ts";
import { openPort } from "../listener/gateway-port.ts";
import { mustNameThisNode } from "../listener/host-guard.ts";
import type { HttpRequest } from "../listener/request.ts";
import { whileRunning } from "../listener/running-requests.ts";
import { LifecycleWorker } from "./lifecycle/worker.ts";
import { admit, denied } from "./operations/authentication.ts";
import { createBucket } from "./operations/bucket-settings.ts";
import { crossOriginOf, refusedPreflight } from "./operations/cross-origin.ts";
import { handlerOf, mustOfferConditions, mustSpellParameters, nameOfCall } from "./operations/dispatch.ts";
import { isForm, postForm } from "./operations/forms.ts";
import { mustBeOffered } from "./operations/metadata.ts";
import { Payload } from "./operations/payload.ts";
import { mustBeOpen } from "./operations/public-access.ts";
import type { RequestContext, S3Services } from "./operations/request-context.ts";
import { Buckets } from "./records/buckets.ts";
import { isoTime } from "./records/layout.ts";
import { ObjectStorage, type S3Parts } from "./records/object-storage.ts";
import { checkKey } from "./records/objects.ts";
import { RoutedObjects } from "./records/routed-objects.ts";
import { Uploads } from "./records/uploads.ts";
import { OWNER } from "./settings/access-lists.ts";
import { notImplemented, refusalOf, s3Error } from "./wire/errors.ts";
import { bucketInHost, countOf, requestOf, type S3Request, withHoisted } from "./wire/request.ts";
import { claimOf } from "./wire/sigv4.ts";
import { xmlResponse } from "./wire/xml.ts";

const BUCKETS_MAX = 10_000;
const EXPOSED = /^(?:x-amz-.*|etag|location|retry-after|accept-ranges|content-(?:disposition|encoding|range))$/;

/** An object store for the clients of S3 (docs/protocols/object-store.md). */
export class ObjectStore implements Gateway {
  readonly #parts: S3Parts;
  readonly #services: S3Services;
  readonly #lifecycle: LifecycleWorker;

  constructor(parts: S3Parts) {
    this.#parts = parts;
    const storage = new ObjectStorage(parts);
    const objects = new RoutedObjects(storage);
    this.#services = { storage, objects, buckets: new Buckets(storage), uploads: new Uploads(storage) };
    this.#lifecycle = new LifecycleWorker(this.#services);
  }

  async open(closers: Closer[]): Promise<Record<string, string>> {
    const { config } = this.#parts;
    this.#lifecycle.start();
    closers.push(() => this.#lifecycle.stop());
    const { stallBarrier } = this.#services.storage.router;
    closers.push(() => stallBarrier.stop());
    const bind = config.settings["s3.bind"];
    if (!bind) return {};
    void stallBarrier.passed();
    const domains = config.settings["s3.domain"];
    const port = await openPort(this.#parts, bind, {
      name: "s3",
      answer: async (call, parts) => {
        const { requestMemory } = this.#parts.db.router.everywhere;
        call.budget = requestMemory.forRequest();
        try {
          return withId(
            await whileRunning(requestMemory, call, () => this.#handle(requestOf(call, parts, domains))),
            call,
          );
        } finally {
          call.budget.release();
        }
      },
      refusal: (problem, call) => refusalOf(problem, call.id),
      exposed: EXPOSED,
      ownBodyHeaders: ["content-encoding", "content-md5", "content-range", "content-type"],
      hasOwnConditions: true,
      crossOrigin: (call) => crossOriginOf(this.#services.buckets, requestOf(call, undefined, domains)),
      answersTo: this.#answersTo,
      limits: { takesAnyPath: { value: true }, takesParts: { value: true } },
    });
    closers.push(() => port.close());
    return {};
  }

  readonly #answersTo = (host: string): boolean => {
    const domains = this.#parts.config.settings["s3.domain"];
    return domains.includes(host) || bucketInHost(host, domains) !== null;
  };

  async #handle(signed: S3Request): Promise<BufferedResponse | Response> {
    const { call } = signed;
    const { cryptography } = this.#parts.env;
    const { storage, buckets } = this.#services;
    if (call.method === "OPTIONS") throw refusedPreflight(signed);
    if (isForm(signed)) return postForm(this.#services, signed);
    const check = admit(this.#parts, call, claimOf(cryptography, signed));
    // Public buckets need no token.
    if (call.caller === UNAUTHENTICATED) mustNameThisNode(this.#parts.config.client, call, this.#answersTo);
    const request = withHoisted(signed);
    const { bucket, key } = request;
    const isRead = call.method === "GET" || call.method === "HEAD";
    const verb = isRead ? "read" : "write";
    const isVisitor = bucket === "" ? call.caller === UNAUTHENTICATED : !call.caller.may(verb, bucket);
    if (isVisitor && (!isRead || bucket === "")) throw denied(request, verb);
    if (bucket === "" && (!isRead || key !== ""))
      throw s3Error("MethodNotAllowed", "name a bucket in the path, or in a host under s3.domain");
    mustBeOffered(request.headers);
    mustSpellParameters(request);
    mustOfferConditions(request);
    await storage.mustBeReady();
    if (key !== "") checkKey(key, this.#parts.config.limits.keyBytes);
    const isOfOneObject = key !== "" && !request.query.has("uploadId");
    if (isRead) await storage.records.meetReadLevel(bucket, isOfOneObject ? [BUCKET_KEY, key] : null);
    if (bucket === "") return this.#listBuckets(request);
    const payload: RequestContext["payload"] = (name) => new Payload(cryptography, request, check, name);
    if (key === "" && nameOfCall(request) === "PUT")
      return createBucket({ payload, isVisitor, ...this.#services, ...request });
    const found = await (isVisitor ? buckets.peek(bucket) : buckets.find(bucket));
    if (!found) throw denied(request, verb);
    // Spreading several objects into one is slower.
    const exchange: RequestContext = Object.assign({ found, payload, isVisitor }, this.#services, request);
    if (isVisitor) mustBeOpen(exchange, nameOfCall(request));
    return handlerOf(request)(exchange);
  }

  async #listBuckets({ call, query }: S3Request): Promise<BufferedResponse> {
    if (query.has("usage")) throw notImplemented("the call GET ?usage");
    const [prefix, after = ""] = [query.get("prefix"), query.get("continuation-token")];
    const limit = countOf(query.get("max-buckets"), "max-buckets", BUCKETS_MAX);
    const all = (await this.#services.buckets.list(call)).filter(
      ({ name }) => name.startsWith(prefix ?? "") && name > after,
    );
    const page = all.slice(0, limit).map(({ name, createdMs }) => ({ Name: name, CreationDate: isoTime(createdMs) }));
    const ContinuationToken = all.length > limit ? page.at(-1)?.Name : undefined;
    return xmlResponse("ListAllMyBucketsResult", {
      Owner: OWNER,
      Buckets: { Bucket: page },
      Prefix: prefix,
      ContinuationToken,
    });
  }
}

function withId(response: BufferedResponse | Response, { id }: HttpRequest): BufferedResponse | Response {
  if (!("ok" in response)) return { ...response, headers: { ...response.headers, "x-amz-request-id": id } };
  response.headers.set("x-amz-request-id", id);
  return response;
}
