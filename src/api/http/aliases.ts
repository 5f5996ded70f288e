import { InputError, present } from "../../kernel/assert.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { BODIES, CALLS, METRICS } from "../../runtime/config/aliases.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../listener/request.ts";
import { type Method, nameOf, type Route } from "./handler/route.ts";

// Route aliases: the paths that users know from other systems (src/runtime/config/aliases.ts).

/** A route for each call of other systems. It behaves like Starling's equivalent, or says what to use instead. */
export function routesElsewhere(routes: readonly Route[]): Route[] {
  const own = new Map(routes.map((route) => [nameOf(route), route]));
  return Object.entries(CALLS).map(([name, alias]): Route => {
    const [method, path] = name.split(" ") as [Method, string];
    const id = aliasIdOf(name);
    if ("instead" in alias) {
      const handle = (): never => {
        throw new ProblemError("not-found", alias.instead);
      };
      return {
        method,
        path,
        id,
        right: "known",
        summary: `There is no such thing: ${alias.instead}`,
        answers: { 404: alias.instead },
        handle,
      };
    }
    const route = present(own.get(alias.as), `${alias.as} is a call of ours`);
    const summary = `The same as ${route.method.toUpperCase()} ${route.path}`;
    const isNamed = route.path.includes("{id}") && !path.includes("{id}");
    return { ...route, method, path, id, summary, ...(isNamed && withNode(route)) };
  });
}

/** `get /cluster/maintenance/status` → `getClusterMaintenanceStatusElsewhere`. */
function aliasIdOf(name: string): string {
  const words = name.replaceAll(/[{}]/g, "").split(/[ /]+/);
  return `${words.map((word, i) => (i === 0 ? word : `${word.charAt(0).toUpperCase()}${word.slice(1)}`)).join("")}Elsewhere`;
}

/** Adds `?node=` to a call whose path names no node. Behind a load balancer the receiving node is arbitrary, so the caller must choose. */
function withNode(route: Route): Pick<Route, "query" | "required" | "handle"> {
  const query = ["node", ...(route.query ?? [])];
  const handle = (call: HttpRequest): ReturnType<Route["handle"]> => {
    const given = parseQuery(call.search);
    checkParameters(given, query);
    const node = given.get("node");
    if (node === undefined) throw new InputError("bad-node-id", "name the node: ?node=us");
    const search = call.search
      .split("&")
      .filter((pair) => !pair.startsWith("node="))
      .join("&");
    return route.handle({ ...call, search }, node);
  };
  return { query, required: ["node", ...(route.required ?? [])], handle };
}

const BODY_ERROR_SLUGS = ["bad-join", "bad-leave", "bad-removal"];

/** For calls that other systems also have, appends a hint about the expected body to errors about the body. */
export function withHints(routes: readonly Route[]): Route[] {
  return routes.map((route) => {
    const hint = BODIES[nameOf(route)];
    if (hint === undefined) return route;
    const handle = async (call: HttpRequest, id: string): Promise<Response> => {
      try {
        return await route.handle(call, id);
      } catch (error) {
        if (!(error instanceof InputError && BODY_ERROR_SLUGS.includes(error.slug))) throw error;
        throw new InputError(error.slug, `${error.message}; ${hint}`);
      }
    };
    return { ...route, handle };
  });
}

/** Comments at the end of /metrics, for users who search it for a metric name from another system. */
export const METRICS_ELSEWHERE: string = [
  "# Names of metrics in other systems, and here:",
  ...Object.entries(METRICS).map(([name, here]) => `# ${name}: ${here}`),
  "",
].join("\n");
