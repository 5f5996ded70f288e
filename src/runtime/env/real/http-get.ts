import { get as getPlain, type IncomingMessage, type RequestOptions } from "node:http";
import { get as getSecure } from "node:https";
import { formatAddress, type HttpGet, type HttpGetResponse } from "../env.ts";
import { attemptsWithin } from "./address-attempts.ts";

// The Env's HTTP client, for service registries and identity providers.

/** The connection stays open to drain an unwanted body for at most this many bytes and this long. */
const DROPPED_BYTES_MAX = 2 ** 16;
const DROP_MS = 250;

/** Sends a GET request. This is not done with `fetch`, which takes no certificates per request, and follows redirects to the
 *  same host with all headers. */
export function getReal(request: HttpGet): Promise<HttpGetResponse> {
  const { secure, server, path, headers, ca, timeoutMs, bodyBytesMax, signal, method = "GET" } = request;
  return new Promise((resolve, reject) => {
    const name = `${secure ? "https" : "http"}://${formatAddress(server)}`;
    // No keep-alive: the next request comes half a minute later.
    const options: RequestOptions = {
      host: server.host,
      port: server.port,
      method,
      path,
      headers,
      agent: false,
      signal,
      ...attemptsWithin(timeoutMs),
    };
    const outgoing = secure
      ? getSecure({ ...options, ...(ca !== undefined && { ca }) }, onResponse)
      : getPlain(options, onResponse);
    // The timeout covers the complete response, so that a trickling response ends, too.
    const timeout = setTimeout(
      () => fail(new Error(`${name} sent no complete response within ${Math.round(timeoutMs)} ms`)),
      timeoutMs,
    );
    outgoing.on("error", (error: NodeJS.ErrnoException) => {
      const why = signal.aborted ? "given up" : (error.code ?? error.message);
      fail(new Error(`cannot ask ${name}: ${why}`));
    });

    function fail(error: Error): void {
      clearTimeout(timeout);
      reject(error);
      outgoing.destroy();
    }

    function onResponse(response: IncomingMessage): void {
      if (bodyBytesMax === null) {
        resolve({ status: response.statusCode ?? 0, body: "", location: response.headers.location });
        drop(response);
      } else read(response, bodyBytesMax);
    }

    /** A short body is read to its end, because servers log a connection that is reset. */
    function drop(response: IncomingMessage): void {
      let bytes = 0;
      clearTimeout(timeout);
      response.on("data", (chunk: Buffer) => {
        bytes += chunk.length;
        if (bytes > DROPPED_BYTES_MAX) outgoing.destroy();
      });
      const linger = setTimeout(() => outgoing.destroy(), DROP_MS).unref();
      response.on("error", () => {}).on("close", () => clearTimeout(linger));
    }

    function read(response: IncomingMessage, bodyBytesMax: number): void {
      const chunks: Buffer[] = [];
      let bytes = 0;
      response.on("data", (chunk: Buffer) => {
        bytes += chunk.length;
        chunks.push(chunk);
        if (bytes > bodyBytesMax) fail(new Error(`${name} answered with more than ${bodyBytesMax} bytes`));
      });
      response.on("end", () => {
        clearTimeout(timeout);
        resolve({ status: response.statusCode ?? 0, body: Buffer.concat(chunks).toString("utf8") });
      });
      response.on("error", (error: NodeJS.ErrnoException) => {
        fail(new Error(`${name} aborted its response: ${error.code ?? error.message}`));
      });
    }
  });
}
