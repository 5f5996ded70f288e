import { useState } from "preact/hooks";
import { send, usePolled, usePolledUntilRefused, type Watched } from "../node.ts";
import { Ago, grouped, Table, Terminal, Waiting } from "../parts.tsx";
import { type Cut, cutsOf, pairName } from "../region-cuts.ts";
import type { NodeView, Status } from "../response-types.ts";
import { Cuts } from "./cuts.tsx";
import { Followers } from "./followers.tsx";
import { Labels } from "./labels.tsx";
import { LastHourOf } from "./last-hour.tsx";
import { dataOf } from "./overview.tsx";

/** The order of the states: problems come first. */
const ORDER = ["dead", "suspect", "unknown", "left", "alive"];

/** The nodes screen: each node's state and replication lag, reachability between regions, and this node's health checks. */
export function Nodes({ status }: { status: Watched<Status> }) {
  const { data } = status;
  // A build from sources without their git history has no build id. Only feature levels tell such builds apart.
  const members = usePolledUntilRefused("/cluster/upgrade", 5000).data?.nodes;
  const levelOf = (node: NodeView): number | undefined => members?.find(({ id }) => id === node.id)?.protocol.max;
  if (!data) return <Waiting problem={status.problem} />;
  const nodes = data.nodes.toSorted((a, b) => ORDER.indexOf(a.state) - ORDER.indexOf(b.state));
  return (
    <>
      <h1>
        {nodes.length === 1 ? "1 node" : `${nodes.length} nodes`},{" "}
        {nodes.filter(({ state }) => state === "alive").length} alive
      </h1>
      <Table
        heads={[
          "node",
          "region",
          "state",
          "role",
          "data",
          "to send",
          "to come",
          "round trip",
          "version",
          "maintenance",
        ]}
        numbers={["to send", "to come", "round trip"]}
        label="Nodes"
      >
        {nodes.map((node) => (
          <Row key={node.id} node={node} level={levelOf(node)} again={status.refresh} />
        ))}
      </Table>
      <p class="quiet">
        "To send" and "to come" count the writes that wait to be sent to a node, or received from it. Load balancers
        send nothing to a node in maintenance, but it still responds.
      </p>
      <Followers status={data} />
      <LastHourOf nodes={nodes.map(({ id }) => id)} />
      <Matrix cuts={cutsOf(data.nodes)} />
      {data.dev && <Cuts nodes={data.nodes} />}
      <h2>Checks of {data.node}</h2>
      <Table heads={["check", "says"]} label={`Checks of ${data.node}`}>
        {data.checks.map(({ name, ok, warning, detail }) => (
          <tr key={name}>
            <th scope="row" class={warning ? "unsure" : ok ? "good" : "bad"}>
              {warning ? "!" : ok ? "✓" : "✗"} {name}
            </th>
            <td>{detail}</td>
          </tr>
        ))}
      </Table>
      <Terminal path="/cluster/nodes" command="members" />
    </>
  );
}

function Row({ node, level, again }: { node: NodeView; level: number | undefined; again: () => void }) {
  const data = dataOf(node);
  const { id, region, state, since, accusers, lag, rttMs } = node;
  return (
    <tr>
      <th scope="row">
        {id}
        {node.self && <span class="quiet"> (this one)</span>}
        <Labels labels={node.labels} />
      </th>
      <td>{region}</td>
      <td class={state === "alive" ? "good" : "bad"}>
        {state}
        {state !== "alive" && (
          <>
            {" "}
            since <Ago at={since} />
          </>
        )}
        {accusers.length > 0 && <span class="quiet">, says {accusers.join(", ")}</span>}
      </td>
      <td>{node.leader ? "leader" : node.role}</td>
      <td class={data.tone}>
        {data.text}
        {data.asOf !== undefined && (
          <>
            {" "}
            since <Ago at={data.asOf} />
          </>
        )}
      </td>
      <td class="number">{lag?.to == null ? "–" : grouped(lag.to)}</td>
      <td class="number">{lag?.from == null ? "–" : grouped(lag.from)}</td>
      <td class="number">{node.self || rttMs === null ? "–" : `${rttMs.toFixed(1)} ms`}</td>
      <td>
        {node.version ?? "–"}
        {level !== undefined && <div class="quiet">supports level {level}</div>}
      </td>
      <td>{node.memberState !== null && <Maintenance node={node} again={again} />}</td>
    </tr>
  );
}

/** Switches maintenance on and off. Load balancers send no requests to a node in maintenance, but the node still responds. */
function Maintenance({ node, again }: { node: NodeView; again: () => void }) {
  const [problem, setProblem] = useState("");
  const isOn = node.memberState === "maintenance";
  const change = async (): Promise<void> => {
    try {
      await send(isOn ? "DELETE" : "PUT", `/cluster/nodes/${encodeURIComponent(node.id)}/maintenance`, {});
      setProblem("");
    } catch (error) {
      setProblem(error instanceof Error ? error.message : String(error));
    }
    again();
  };
  return (
    <>
      <button
        type="button"
        class="small"
        aria-label={`${isOn ? "End" : "Begin"} maintenance of ${node.id}`}
        aria-pressed={isOn}
        onClick={change}
      >
        {isOn ? "end" : "begin"}
      </button>
      {problem !== "" && <span role="alert"> {problem}</span>}
    </>
  );
}

/** Shows which regions can reach each other. A broken link that is bypassed is shown as "detour". */
function Matrix({ cuts }: { cuts: readonly Cut[] }) {
  const reach = usePolled("/cluster/reach", 2_000).data?.reach ?? [];
  const regions = [...new Set(reach.map(({ from }) => from))];
  if (regions.length < 2) return null;
  const bypassed = new Set(cuts.filter(({ ways }) => ways.length > 0).map(({ name }) => name));
  const tones: Readonly<Record<string, string>> = { reachable: "good", unreachable: "bad" };
  return (
    <>
      <h2>Which region reaches which</h2>
      <Table heads={["from ╲ to", ...regions]} label="Which region reaches which">
        {regions.map((from) => (
          <tr key={from}>
            <th scope="row">{from}</th>
            {regions.map((to) => {
              const direct = reach.find((entry) => entry.from === from && entry.to === to)?.state ?? "unknown";
              const state = bypassed.has(pairName(from, to)) ? "detour" : direct;
              return (
                <td key={to} class={tones[state] ?? "unsure"}>
                  {state === "unknown" ? "not known" : state}
                </td>
              );
            })}
          </tr>
        ))}
      </Table>
    </>
  );
}
