import { Command } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { positive } from "../framework/arguments.ts";
import { contextOf, withExamples } from "../framework/context.ts";
import { keyPath } from "../framework/http-client.ts";
import { valueText } from "./kv-command.ts";

// `starling history`: who wrote what to a key, and when.

type HistoryResponse = ResponseOf<"GET /v1/history/{bucket}/{key}">;
type Written = HistoryResponse["writes"][number]["values"][number];

/** Labels for the number in a write to a counter, which is only one node's part of the value. */
const PART_NAMES: Partial<Record<Written["type"], string>> = { counter: "subtotal", bounded: "share" };

const END: Readonly<Record<HistoryResponse["end"], string>> = {
  beginning:
    "these writes led to the present values; elements and fields that were removed, and not replaced, are left out",
  "log-cut":
    "this node's log begins here: older changes were removed (replication.history), or their bucket was dropped",
  limit: "there is more: raise --limit",
  "too-large": "there is more, but it doesn't fit into this node's memory",
};

export function historyCommand(): Command {
  const command = new Command("history")
    .description("list who wrote what to a key, when, and which values this replaced; the newest first")
    .argument("<bucket>")
    .argument("<key>")
    .option("--limit <n>", "the largest number of writes to print", "20")
    .action(async (bucket: string, key: string, { limit }: { limit: string }, self: Command) => {
      const { out, client } = contextOf(self);
      const query = { limit: String(positive(limit, "--limit", 1_000)) };
      const history = await client.get(keyPath("/v1/history", bucket, key, query));
      out.result(history, () => {
        out.table(
          ["time", "region", "author", "wrote", "dot", "in place of"],
          history.writes.map(({ time, region, node, author, reason, values, dot, replaced }) => [
            time,
            region ?? node,
            reason === undefined ? author : `${author} (${reason})`,
            values.length === 0 ? "(removed it)" : values.map(textOf).join(", "),
            dot,
            replaced.join(", "),
          ]),
        );
        if (history.writes.some(({ values }) => values.some(({ type }) => type in PART_NAMES)))
          out.note("a share or a subtotal is one node's part of a counter: `starling kv get` shows the whole value");
        out.note(END[history.end]);
      });
    });
  return withExamples(command, ["what a key was before", "history demo greeting"]);
}

function textOf({ path, type, value }: Written): string {
  const part = PART_NAMES[type];
  // A reset has no number.
  const text = part && value !== undefined ? `${part} ${valueText(value)}` : valueText(value);
  return `${path ? `${path.join(".")} = ` : ""}${text}`;
}
