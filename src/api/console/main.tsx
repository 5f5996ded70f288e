import { type RefObject, render } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { hrefOf, useHashRoute } from "./hash-route.ts";
import { usePolled, type Watched } from "./node.ts";
import type { CurrentUser, Status, Summary } from "./response-types.ts";
import { Activity } from "./screens/activity.tsx";
import { Backups } from "./screens/backups.tsx";
import { Bucket } from "./screens/bucket.tsx";
import { Buckets } from "./screens/buckets.tsx";
import { Conflict } from "./screens/conflict.tsx";
import { Conflicts } from "./screens/conflicts.tsx";
import { Data, Folder } from "./screens/data.tsx";
import { Homes } from "./screens/homes.tsx";
import { Login, logOut } from "./screens/login.tsx";
import { Nodes } from "./screens/nodes.tsx";
import { Overview } from "./screens/overview.tsx";
import { Policies } from "./screens/policies.tsx";
import { Query } from "./screens/query.tsx";
import { RolesAndSchemas } from "./screens/roles.tsx";
import { Services } from "./screens/services.tsx";

// The entry point of the console, the web page for operators: the login check, the navigation, and the choice of a screen by the URL.

const SCREENS = [
  ["", "Overview"],
  ["nodes", "Nodes"],
  ["homes", "Homes"],
  ["buckets", "Buckets"],
  ["backups", "Backups"],
  ["conflicts", "Conflicts"],
  ["policies", "Conflict policies"],
  ["data", "Data"],
  ["query", "Query"],
  ["roles", "Roles & schemas"],
  ["services", "Services"],
  ["activity", "Activity"],
] as const;

const STATUS_MS = 2_000;
/** How often the console checks whether its token is still valid, because a token may expire while the page is open. */
const LOGIN_CHECK_MS = 5_000;
/** After this time without a response, the data is shown as stale: two requests in a row have failed. */
const STALE_MS = 4_000;

function App() {
  const asker = usePolled("/v1/login", LOGIN_CHECK_MS);
  return asker.problem?.type === "unauthorized" ? <Login /> : <Console asker={asker} />;
}

function Console({ asker }: { asker: Watched<CurrentUser> }) {
  const [screen = "", ...rest] = useHashRoute();
  // The names of a key and a folder can look the same, so folders have separate addresses.
  const current = screen === "folder" ? "data" : screen;
  const status = usePolled("/cluster/status", STATUS_MS);
  // The summary is requested only here: for a hundred thousand conflicts, it costs the node more than a page of their list.
  const summary = usePolled("/v1/conflicts/summary", STATUS_MS).data;
  const main = useFocusOnNavigation([screen, ...rest].join("/"));
  const name = SCREENS.find(([route]) => route === current)?.[1] ?? "Nothing here";
  useEffect(() => {
    document.title = `${name} · ${status.data?.cluster.name ?? "Starling"}`;
  }, [name, status.data?.cluster.name]);
  const isStale = status.problem !== undefined && Date.now() - status.atMs > STALE_MS;
  return (
    <>
      <header>
        <a class="name" href="#/">
          <img src="/console/icon.svg" alt="" width="26" height="26" /> {status.data?.cluster.name ?? "Starling"}
        </a>
        <nav aria-label="Screens">
          {SCREENS.map(([route, label]) => (
            <a key={route} href={hrefOf(route)} aria-current={route === current ? "page" : undefined}>
              {label}
              {route === "conflicts" && !!summary?.open && <span class="count">{summary.open}</span>}
            </a>
          ))}
        </nav>
        {status.data && (
          <span class="quiet">
            as {status.data.node} sees it, {new Date(status.atMs).toLocaleTimeString()}
          </span>
        )}
        {asker.data?.clients === "tokens" && (
          <button type="button" class="small" onClick={() => void logOut()}>
            Log out ({asker.data.name})
          </button>
        )}
      </header>
      <div role="status">
        {isStale && (
          <p class="silent">
            {status.atMs === 0
              ? "This node doesn't respond."
              : `This node hasn't responded since ${new Date(status.atMs).toLocaleTimeString()}. The data below is from that time.`}
          </p>
        )}
      </div>
      <main class={isStale ? "old" : undefined} ref={main} tabIndex={-1}>
        <Screen screen={screen} rest={rest} status={status} summary={summary} />
      </main>
    </>
  );
}

/** Scrolls to the top of a new screen, and moves the focus there for keyboard users. */
function useFocusOnNavigation(route: string): RefObject<HTMLElement | null> {
  const main = useRef<HTMLElement>(null);
  const last = useRef(route);
  useEffect(() => {
    if (last.current === route) return;
    last.current = route;
    main.current?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [route]);
  return main;
}

interface ScreenProps {
  readonly screen: string;
  readonly rest: readonly string[];
  readonly status: Watched<Status>;
  readonly summary: Summary | undefined;
}

function Screen({ screen, rest, status, summary }: ScreenProps) {
  const [first, ...others] = rest;
  switch (screen) {
    case "":
      return <Overview status={status} summary={summary} />;
    case "nodes":
      return <Nodes status={status} />;
    case "homes":
      return <Homes status={status} />;
    case "buckets":
      return first ? <Bucket bucket={first} key={first} /> : <Buckets />;
    case "backups":
      return <Backups />;
    case "conflicts":
      return first ? <Conflict id={first} key={first} /> : <Conflicts summary={summary} />;
    case "policies":
      return <Policies />;
    case "data":
      return <Data bucket={first} recordKey={others.length > 0 ? others.join("/") : undefined} />;
    case "folder":
      return <Folder bucket={first ?? ""} within={others.join("/")} key={rest.join("/")} />;
    case "query":
      return <Query />;
    case "roles":
      return <RolesAndSchemas />;
    case "services":
      return <Services service={first} key={first} />;
    case "activity":
      return <Activity status={status} />;
    default:
      return <h1>There is no such screen</h1>;
  }
}

const root = document.getElementById("console");
if (root) render(<App />, root);
