import { useEffect, useRef, useState } from "preact/hooks";
import { type Json, parseJson } from "./json.ts";
import type { ResponseAt } from "./response-types.ts";

// The console gets all its data from the node that served it, by the public API.

/** How long to wait for an answer. This is longer than a busy node needs, and shorter than people are ready to wait. */
const TIMEOUT_MS = 4_000;
/** How long to wait for a write, because settling five hundred conflicts takes longer than reading one. */
const SEND_TIMEOUT_MS = 30_000;

/** An error answer of the node (RFC 9457). */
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

/** The difference between the node's clock and the browser's, from the last answer. */
let clockOffsetMs = 0;

export function nodeNowMs(): number {
  return Date.now() + clockOffsetMs;
}

export async function ask<P extends string, M extends string = "GET">(
  path: P,
  init: RequestInit & { readonly method?: M } = {},
): Promise<Fetched<ResponseAt<M, P>>> {
  let response: Response;
  let text: string;
  try {
    response = await fetch(path, { cache: "no-store", signal: AbortSignal.timeout(TIMEOUT_MS), ...init });
    text = await response.text();
  } catch {
    throw new Problem({ type: "no-answer", detail: "this node doesn't answer" }, 0);
  }
  const date = Date.parse(response.headers.get("date") ?? "");
  // Answers give the time in whole seconds, so a small difference counts as none.
  if (!Number.isNaN(date)) clockOffsetMs = Math.abs(date - Date.now()) > 2_000 ? date - Date.now() : 0;
  const isJson = /\bjson\b/.test(response.headers.get("content-type") ?? "");
  const data = isJson && text !== "" ? parseJson(text) : text;
  // The health of a cluster can come with status 503 and a normal body.
  const isProblem = response.headers.get("content-type")?.startsWith("application/problem+json") ?? false;
  if (!response.ok && (isProblem || !isJson))
    throw new Problem(typeof data === "object" ? (data as { [name: string]: Json }) : {}, response.status);
  return { data: data as ResponseAt<M, P>, headers: response.headers };
}

/** The number of writes that are being sent. Meanwhile the console repeats no reads, because the shown data may change. */
let sending = 0;

export async function send<M extends string, P extends string, const D>(
  method: M,
  path: P,
  body: D,
  reason = "",
): Promise<ResponseAt<M, P, D>> {
  // Headers carry bytes: UTF-8, as the API reads it.
  const bytes = [...new TextEncoder().encode(reason)].map((byte) => String.fromCharCode(byte));
  const headers = { "content-type": "application/json", ...(reason && { "starling-reason": bytes.join("") }) };
  const signal = AbortSignal.timeout(SEND_TIMEOUT_MS);
  const init = { method, headers, signal, body: JSON.stringify(body) };
  sending += 1;
  try {
    return (await ask(path, init)).data as ResponseAt<M, P, D>;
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
  again(): void;
}

/** Sends a request at once, and again every `everyMs` while the page is visible. If the node stops answering, the last data stays. */
export function useAsked<P extends string>(path: P | null, everyMs?: number): Watched<ResponseAt<"GET", P>> {
  type T = ResponseAt<"GET", P>;
  const [state, setState] = useState<{ path: string | null; data?: T; problem?: Problem; atMs: number }>({
    path,
    atMs: 0,
  });
  const askNow = useRef<() => void>(() => {});
  useEffect(() => {
    if (path === null) return;
    let isGone = false;
    let timer = 0;
    const next = async (): Promise<void> => {
      clearTimeout(timer);
      const isRepeated = timer !== 0;
      if (!isRepeated || (!document.hidden && sending === 0)) await once(path);
      if (!isGone && everyMs !== undefined) timer = window.setTimeout(next, everyMs);
    };
    const once = async (asked: P): Promise<void> => {
      try {
        const { data } = await ask(asked);
        if (!isGone) setState({ path: asked, data, atMs: Date.now() });
      } catch (problem) {
        if (!(problem instanceof Problem)) throw problem;
        // A write that began meanwhile may have removed what was asked for. Its own answer says so.
        if (sending > 0 && timer !== 0) return;
        if (!isGone) setState((old) => ({ ...(old.path === asked ? old : { atMs: 0 }), path: asked, problem }));
      }
    };
    askNow.current = () => void next();
    void next();
    return () => {
      isGone = true;
      clearTimeout(timer);
    };
  }, [path, everyMs]);
  // Data from another path must not be shown for this one.
  const { path: _, ...known } = state.path === path ? state : { path, atMs: 0 };
  return { ...known, again: () => askNow.current() };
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
  const bytes = new TextEncoder().encode(key);
  const binary = [...bytes].map((byte) => String.fromCharCode(byte)).join("");
  const text = btoa(binary).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
  // This path lacks its last segment, but it leads to the same route.
  return `${base}?key64=${text}` as `${Family}/${string}/${string}`;
}
