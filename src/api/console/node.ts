import { useEffect, useRef, useState } from "preact/hooks";
import { base64, utf8Header } from "../../client/headers.ts";
import { type Json, parseJson } from "./json.ts";
import type { ResponseAt, ResponseOf } from "./response-types.ts";

// The console's HTTP client. The console gets all its data through the public API of the node that served it.

/** How long to wait for a response. This is longer than a busy node needs, and shorter than users are willing to wait. */
const TIMEOUT_MS = 4_000;
/** How long to wait for a write, because resolving five hundred conflicts takes longer than reading one. */
const SEND_TIMEOUT_MS = 30_000;

/** An error response of the node (RFC 9457). */
export class Problem extends Error {
  readonly type: string;
  readonly members: { readonly [name: string]: Json };
  readonly status: number;

  constructor(members: { readonly [name: string]: Json }, status: number) {
    super(String(members.detail ?? members.title ?? `the node answered ${status}`));
    this.type = String(members.type ?? "");
    this.members = members;
    this.status = status;
  }
}

export interface Fetched<T> {
  readonly data: T;
  readonly headers: Headers;
}

/** The difference between the node's clock and the browser's, from the last response. */
let clockOffsetMs = 0;

export function nodeNowMs(): number {
  return Date.now() + clockOffsetMs;
}

export async function request<P extends string, M extends string = "GET">(
  path: P,
  init: RequestInit & { readonly method?: M } = {},
): Promise<Fetched<ResponseAt<M, P>>> {
  let response: Response;
  let text: string;
  try {
    response = await fetch(path, { cache: "no-store", signal: AbortSignal.timeout(TIMEOUT_MS), ...init });
    text = await response.text();
  } catch {
    throw new Problem({ type: "no-answer", detail: "this node doesn't respond" }, 0);
  }
  const date = Date.parse(response.headers.get("date") ?? "");
  // The Date header has whole seconds, so a small difference is ignored.
  if (!Number.isNaN(date)) clockOffsetMs = Math.abs(date - Date.now()) > 2_000 ? date - Date.now() : 0;
  const isJson = /\bjson\b/.test(response.headers.get("content-type") ?? "");
  const data = isJson && text !== "" ? parseJson(text) : text;
  // The health of a cluster can come with status 503 and a normal body.
  const isProblem = response.headers.get("content-type")?.startsWith("application/problem+json") ?? false;
  if (!response.ok && (isProblem || !isJson))
    throw new Problem(typeof data === "object" ? (data as { [name: string]: Json }) : {}, response.status);
  return { data: data as ResponseAt<M, P>, headers: response.headers };
}

/** The number of writes in flight. While there are any, the console doesn't poll, because the data on screen may change. */
let sending = 0;

export async function send<M extends string, P extends string, const D>(
  method: M,
  path: P,
  body: D,
  reason = "",
  ifVersion?: number,
): Promise<ResponseAt<M, P, D>> {
  const headers = {
    "content-type": "application/json",
    ...(reason && { "starling-reason": utf8Header(reason) }),
    ...(ifVersion !== undefined && { "if-match": `"${ifVersion}"` }),
  };
  const signal = AbortSignal.timeout(SEND_TIMEOUT_MS);
  const init = { method, headers, signal, body: JSON.stringify(body) };
  sending += 1;
  try {
    return (await request(path, init)).data as ResponseAt<M, P, D>;
  } finally {
    sending -= 1;
  }
}

export interface Watched<T> {
  readonly data?: T;
  /** The error of the last request, if it failed. */
  readonly problem?: Problem;
  /** The time at which `data` arrived. */
  readonly atMs: number;
  refresh(): void;
}

/** Sends a request at once, and again every `everyMs` while the page is visible. If the node stops responding, the last data is kept. */
export function usePolled<P extends string>(path: P | null, everyMs?: number): Watched<ResponseAt<"GET", P>> {
  type T = ResponseAt<"GET", P>;
  const [state, setState] = useState<{ path: string | null; data?: T; problem?: Problem; atMs: number }>({
    path,
    atMs: 0,
  });
  const refetch = useRef<() => void>(() => {});
  useEffect(() => {
    if (path === null) return;
    let isCancelled = false;
    let timer = 0;
    const poll = async (): Promise<void> => {
      clearTimeout(timer);
      const isRepeated = timer !== 0;
      if (!isRepeated || (!document.hidden && sending === 0)) await fetchOnce(path);
      if (!isCancelled && everyMs !== undefined) timer = window.setTimeout(poll, everyMs);
    };
    const fetchOnce = async (requestPath: P): Promise<void> => {
      try {
        const { data } = await request(requestPath);
        if (!isCancelled) setState({ path: requestPath, data, atMs: Date.now() });
      } catch (problem) {
        if (!(problem instanceof Problem)) throw problem;
        // A write that began meanwhile may have removed the requested resource. The write's own response reports that.
        if (sending > 0 && timer !== 0) return;
        if (!isCancelled)
          setState((old) => ({ ...(old.path === requestPath ? old : { atMs: 0 }), path: requestPath, problem }));
      }
    };
    refetch.current = () => void poll();
    void poll();
    return () => {
      isCancelled = true;
      clearTimeout(timer);
    };
  }, [path, everyMs]);
  // Data from another path must not be shown for this one.
  const { path: _, ...known } = state.path === path ? state : { path, atMs: 0 };
  return { ...known, refresh: () => refetch.current() };
}

/** Like `usePolled`, but stops once the node has refused the caller, so that an open page doesn't fill the audit log with refusals. */
export function usePolledUntilRefused<P extends string>(path: P, everyMs: number): Watched<ResponseAt<"GET", P>> {
  const [refusal, setRefusal] = useState<Problem>();
  const watched = usePolled(refusal ? null : path, everyMs);
  useEffect(() => {
    if (watched.problem?.status === 403) setRefusal(watched.problem);
  }, [watched.problem]);
  return refusal ? { ...watched, problem: refusal } : watched;
}

/** Returns the API path of one version of a schema. A version never changes, so it needs no polling. */
export function schemaPath({
  bucket,
  prefix,
  version,
}: ResponseOf<"GET /v1/schemas">["schemas"][number]): `/v1/schemas/${string}?${string}` {
  const query = new URLSearchParams({ ...(prefix !== undefined && { prefix }), version: String(version) });
  return `/v1/schemas/${encodeURIComponent(bucket)}?${query}`;
}

/** Returns the API path of a key. Slashes stay; keys that a URL would change are sent as `key64`. */
export function keyPath<Family extends string>(
  family: Family,
  bucket: string,
  key: string,
): `${Family}/${string}/${string}` {
  const base = `${family}/${encodeURIComponent(bucket)}` as const;
  const segments = key.split("/");
  const isPlain = key !== "" && segments.every((segment) => !["", ".", ".."].includes(segment));
  if (isPlain) return `${base}/${segments.map(encodeURIComponent).join("/")}`;
  const text = base64(key).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
  // This path has no last segment, but it leads to the same route.
  return `${base}?key64=${text}` as `${Family}/${string}/${string}`;
}
