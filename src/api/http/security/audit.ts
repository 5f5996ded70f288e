import { utf8 } from "../../../kernel/bytes.ts";
import { parseTimeMs, withPlusSign } from "../../../kernel/parse-time.ts";
import { type ReadLine, readLine } from "../../../security/audit/line.ts";
import { checkParameters, type HttpRequest, integerOf, parseQuery, type Query } from "../../listener/request.ts";
import { type Api, baseHeaders } from "../handler/api.ts";

/** The maximum number of lines in one response. Use `since` to read more. */
const LIMIT_MAX = 10_000;

/** `GET /v1/audit`: the lines of this node's audit log as they were written, the oldest first. */
export function readAudit(api: Api, call: HttpRequest): Response {
  const query = parseQuery(call.search);
  checkParameters(query, ["since", "who", "what", "limit"]);
  const matches = filterOf(api, query);
  const limit = query.has("limit") ? integerOf(query, "limit", { min: 1, max: LIMIT_MAX, otherwise: 1 }) : null;
  const pages = limit === null ? matching(api, matches) : newest(api, matches, limit);
  const body = new ReadableStream<Uint8Array>(
    {
      async pull(controller) {
        const { done, value } = await pages.next();
        if (done) controller.close();
        else controller.enqueue(utf8(value.map((line) => `${line}\n`).join("")));
      },
      async cancel() {
        await pages.return();
      },
    },
    { highWaterMark: 0 },
  );
  return new Response(body, { headers: { ...baseHeaders(api, call), "content-type": "application/x-ndjson" } });
}

type Filter = ((line: string) => boolean) | null;

/** Null means: all lines, whatever they contain. */
function filterOf({ env }: Api, query: Query): Filter {
  const [since, who, what] = ["since", "who", "what"].map((name) => query.get(name));
  if ((since ?? who ?? what) === undefined) return null;
  const fromMs = since === undefined ? null : parseTimeMs(withPlusSign(since), "date", "since", "bad-parameter");
  const from = fromMs === null ? "" : new Date(fromMs).toISOString();
  const matches = (line: ReadLine): boolean =>
    line.at >= from &&
    (who === undefined || line.by === who) &&
    (what === undefined || line.what === what || line.what.startsWith(`${what}.`));
  return (text) => {
    const line = readLine(env.sha256, text);
    return line === null || matches(line); // somebody may have edited the file, so a line can contain anything
  };
}

async function* matching({ audit }: Api, matches: Filter): AsyncGenerator<readonly string[], void> {
  for await (const lines of audit.read()) {
    const selected = matches ? lines.filter(matches) : lines;
    if (selected.length > 0) yield selected;
  }
}

async function* newest({ audit }: Api, matches: Filter, limit: number): AsyncGenerator<readonly string[], void> {
  let selected: string[] = [];
  for await (const lines of audit.read("newest")) {
    selected = [...(matches ? lines.filter(matches) : lines).slice(selected.length - limit), ...selected];
    if (selected.length >= limit) break;
  }
  if (selected.length > 0) yield selected;
}
