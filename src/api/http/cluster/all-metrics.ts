import { ProblemError } from "../../../core/kernel/problem-error.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { mergedText } from "../../metrics/merge-expositions.ts";
import { type Api, baseHeaders } from "../handler/api.ts";
import { askNode, memberIds, type NodeReply } from "./fan-out.ts";

/** Metrics that a part of `/cluster/metrics` shows, by their names. */
const PARTS = {
  replication: /^starling_(?:peer_|early_entries|catch_up_|copies_|level_not_met|ready$|clock_)/,
  storage: /^starling_(?:disk_|data_|log_|journal_|records$|damaged_|commit_|cache_|queued_writes|conflict|backup_)/,
} as const;

/** Makes the handlers of `GET /cluster/metrics`, which has the metrics of all members, and of its parts. Callers that ask at the same time
 *  share one round of questions, so that many of them cost the other nodes no more than one. */
export function makeAllMetrics(api: Api): (call: HttpRequest, part?: keyof typeof PARTS) => Promise<Response> {
  let round: Promise<ReadonlyMap<string, NodeReply>> | null = null;
  return async (call, part) => {
    checkParameters(parseQuery(call.search), []);
    round ??= askAll(api, call).finally(() => {
      round = null;
    });
    const answers = await round;
    const texts = [...answers].flatMap(([node, it]) => ("text" in it ? [[node, it.text] as const] : []));
    const wants = part && ((name: string): boolean => PARTS[part].test(name));
    return textResponse(api, call, answeredText(answers) + mergedText(new Map(texts), wants));
  };
}

async function askAll(api: Api, call: HttpRequest): Promise<ReadonlyMap<string, NodeReply>> {
  const ask = async (node: string): Promise<[string, NodeReply]> => [node, await askNode(api, call, node, "/metrics")];
  return new Map(await Promise.all(memberIds(api).map(ask)));
}

/** Says for each member whether its metrics are here, and if not, why. */
function answeredText(answers: ReadonlyMap<string, NodeReply>): string {
  const name = "starling_node_answered";
  const lines = [...answers].flatMap(([node, it]) => [
    ...("why" in it ? [`# ${node}: ${it.why.replaceAll(/\s+/g, " ")}`] : []),
    `${name}{node="${node}"} ${"text" in it ? 1 : 0}`,
  ]);
  return [`# HELP ${name} 1 if this text has the node's metrics.`, `# TYPE ${name} gauge`, ...lines, "", ""].join("\n");
}

/** `GET /cluster/metrics/nodes/{id}`: the metrics of one member, as its own `/metrics` has them. */
export async function nodeMetrics(api: Api, call: HttpRequest, id: string): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  return textResponse(api, call, await pageOf(api, call, id, "/metrics"));
}

/** A page of one member. Throws 404 if there is no such member, and 503 if it doesn't answer. */
export async function pageOf(api: Api, call: HttpRequest, id: string, target: string): Promise<string> {
  if (!memberIds(api).includes(id))
    throw new ProblemError("not-found", `no node ${JSON.stringify(id.slice(0, 80))} here: see GET /cluster/nodes`);
  const answer = await askNode(api, call, id, target);
  if ("text" in answer) return answer.text;
  const message = `${id} doesn't answer ${api.replica.node}: ${answer.why}`;
  throw new ProblemError("node-silent", message, { status: 503 });
}

function textResponse(api: Api, call: HttpRequest, text: string): Response {
  const type = "text/plain; version=0.0.4; charset=utf-8";
  return new Response(text, { headers: { ...baseHeaders(api, call), "content-type": type } });
}
