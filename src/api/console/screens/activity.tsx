import { useEffect, useState } from "preact/hooks";
import { hrefOf } from "../hash-route.ts";
import type { Json } from "../json.ts";
import { nodeNowMs, type Watched } from "../node.ts";
import { Ago, Table, Terminal } from "../parts.tsx";
import type { Status } from "../response-types.ts";

interface News {
  readonly at: string;
  readonly kind: string;
  readonly text: string;
  /** The address of the page with more about the event. */
  readonly place?: string;
}

type Event = { readonly [name: string]: Json };

const NEWS_MAX = 500;
/** A browser has only six connections to a node. The stream takes one of them, so it is open only while the page is visible. */
const EVENTS = "/cluster/events";

const TOLD: Readonly<Record<string, (event: Event) => Omit<News, "at" | "kind">>> = {
  member: ({ id, change, by }) => ({
    text: `${id}: ${change}${by ? `, says ${by}` : ""}`,
    place: hrefOf("nodes"),
  }),
  link: ({ peer, state, reason }) => ({ text: `link to ${peer}: ${state}${reason ? ` (${reason})` : ""}` }),
  leader: ({ leader, term }) => ({ text: leader === null ? "no leader is known" : `${leader} leads in term ${term}` }),
  config: ({ version, kind, by, reason }) => ({
    text: `version ${version}: ${kind}${by ? ` by ${by}` : ""}${reason ? ` (${reason})` : ""}`,
  }),
  conflict: ({ bucket, key, open, by }) => ({
    text: `${bucket}/${key} ${open ? "is in conflict" : "is settled"}${by ? `, by what ${by} wrote` : ""}`,
    place: hrefOf("data", String(bucket), String(key)),
  }),
  damage: ({ partition, leaf, healed }) => ({
    text: `leaf ${leaf} of partition ${partition} ${healed ? "is healed" : "is damaged"}`,
  }),
  failed: ({ reason }) => ({ text: String(reason) }),
  dropped: ({ events }) => ({ text: `${events} events were too many to tell` }),
};

/** These values stay while the page is open, also on other screens. */
let all: readonly News[] = [];

/** The screen with the events that this node sees, as they happen. */
export function Activity({ status }: { status: Watched<Status> }) {
  const [news, setNews] = useState(all);
  const [kind, setKind] = useState("");
  useEffect(() => {
    const source = new EventSource(EVENTS);
    for (const [name, tell] of Object.entries(TOLD))
      source.addEventListener(name, ({ data }: MessageEvent<string>) => {
        const one = { at: new Date(nodeNowMs()).toISOString(), kind: name, ...tell(JSON.parse(data)) };
        all = [one, ...all].slice(0, NEWS_MAX);
        setNews(all);
      });
    return () => source.close();
  }, []);
  const shown = news.filter((one) => kind === "" || one.kind === kind);
  return (
    <>
      <h1>What {status.data?.node ?? "this node"} hears</h1>
      <label class="filter">
        Show
        <select value={kind} onChange={(event) => setKind(event.currentTarget.value)}>
          <option value="">everything</option>
          {Object.keys(TOLD).map((name) => (
            <option key={name}>{name}</option>
          ))}
        </select>
      </label>
      <p class="quiet">
        Only while this screen is open. What happened before says <code>starling audit ls</code>, and of a record its
        own page.
      </p>
      <Table heads={["when", "kind", "what"]} label="Events">
        {shown.map(({ at, kind: name, text, place }) => (
          <tr key={`${at} ${text}`}>
            <td>
              <Ago at={at} />
            </td>
            <td>{name}</td>
            <td>{place === undefined ? <bdi>{text}</bdi> : <a href={place}>{<bdi>{text}</bdi>}</a>}</td>
          </tr>
        ))}
      </Table>
      <Terminal path={EVENTS} />
    </>
  );
}
