import { Agent, request } from "node:http";

const agent = new Agent({ keepAlive: true, timeout: 4_000 });

/** A `fetch` for the client library's writes. Node's own takes as much processor time as the nodes that it asks, and they share the machine. */
export const leanFetch: typeof fetch = (url, { method = "GET", headers, body, signal } = {}) =>
  new Promise((resolve, reject) => {
    const options = {
      method,
      agent,
      headers: Object.fromEntries(headers as [string, string][]),
      signal: signal ?? undefined,
    };
    request(String(url), options, (answer) => {
      let whole = "";
      const status = answer.statusCode ?? 0;
      answer.setEncoding("utf8").on("data", (part) => {
        whole += part;
      });
      answer.on("error", reject).on("end", () => {
        resolve(new Response(whole || null, { status, headers: answer.headers as Record<string, string> }));
      });
    })
      .on("error", reject)
      .end(body);
  });
