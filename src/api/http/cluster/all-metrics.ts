import { ProblemError } from "../../../kernel/problem-error.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { mergedText } from "../../metrics/merge-expositions.ts";
import { type Api, baseHeaders } from "../handler/api.ts";
import { askNode, memberIds, type NodeReply } from "./fan-out.ts";

/** Name patterns for the subsets of `/cluster/metrics`. */
const PARTS = {
  replication: /^starling_(?:peer_|early_entries|catch_up_|copies_|level_not_met|ready$|clock_)/,
  storage: /^starling_(?:disk_|data_|log_|journal_|records$|damaged_|commit_|cache_|queued_writes|conflict|backup_)/,
} as const;

/** Makes the handlers of `GET /cluster/metrics`, which has the metrics of all members, and of its subsets. Concurrent callers share one
 *  round of requests, so that many callers cost the other nodes no more than one. */
export function makeAllMetrics(api: Api): (call: HttpRequest, part?: keyof typeof PARTS) => Promise<Response> {
  let round: Promise<ReadonlyMap<string, NodeReply>> | null = null;
  return async (call, part) => {
    checkParameters(parseQuery(call.search), []);
    round ??= fetchAll(api, call).finally(() => {
      round = null;
    });
    const replies = await round;
    const texts = [...replies].flatMap(([node, reply]) => ("text" in reply ? [[node, reply.text] as const] : []));
    const wants = part && ((name: string): boolean => PARTS[part].test(name));
    return textResponse(api, call, answeredText(replies) + mergedText(new Map(texts), wants));
  };
}

async function fetchAll(api: Api, call: HttpRequest): Promise<ReadonlyMap<string, NodeReply>> {
  const fetchOne = async (node: string): Promise<[string, NodeReply]> => [
    node,
    await askNode(api, call, node, "/metrics"),
  ];
  return new Map(await Promise.all(memberIds(api).map(fetchOne)));
}

/** A metric that says for each member whether its metrics are included, with a comment giving the reason if they are not. */
function answeredText(replies: ReadonlyMap<string, NodeReply>): string {
  const name = "starling_node_answered";
  const lines = [...replies].flatMap(([node, reply]) => [
    ...("why" in reply ? [`# ${node}: ${reply.why.replaceAll(/\s+/g, " ")}`] : []),
    `${name}{node="${node}"} ${"text" in reply ? 1 : 0}`,
  ]);
  return [`# HELP ${name} 1 if this text has the node's metrics.`, `# TYPE ${name} gauge`, ...lines, "", ""].join("\n");
}

/** `GET /cluster/metrics/nodes/{id}`: the metrics of one member, as its own `/metrics` has them. */
export async function nodeMetrics(api: Api, call: HttpRequest, id: string): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  return textResponse(api, call, await pageOf(api, call, id, "/metrics"));
}

/** Fetches a page of one member. Throws 404 if there is no such member, and 503 if it doesn't respond. */
export async function pageOf(api: Api, call: HttpRequest, id: string, target: string): Promise<string> {
  if (!memberIds(api).includes(id))
    throw new ProblemError("not-found", `no node ${JSON.stringify(id.slice(0, 80))} here: see GET /cluster/nodes`);
  const reply = await askNode(api, call, id, target);
  if ("text" in reply) return reply.text;
  const message = `${id} doesn't answer ${api.replica.node}: ${reply.why}`;
  throw new ProblemError("node-silent", message, { status: 503 });
}

function textResponse(api: Api, call: HttpRequest, text: string): Response {
  const type = "text/plain; version=0.0.4; charset=utf-8";
  return new Response(text, { headers: { ...baseHeaders(api, call), "content-type": type } });
}
