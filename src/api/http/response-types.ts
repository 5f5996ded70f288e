import type { z } from "@hono/zod-openapi";
import type { ResponseNames } from "./response-names.ts";
import type { SchemaNamed } from "./response-schemas.ts";

// The types of responses for the CLI and the console, inferred from the schemas that the routes declare. So a renamed field, or a path
// that no route has, breaks their build.

/** A route that responds with JSON, such as `GET /cluster/nodes/{id}`. */
export type RouteName = keyof ResponseNames;

/** The JSON of a schema, read-only. `Any` is used where the schema allows any value. */
export type BodyOf<Name, Any = unknown> = Frozen<z.output<SchemaNamed<Name>>, Any>;

type Frozen<T, Any> = unknown extends T
  ? Any
  : T extends object
    ? { readonly [K in keyof T]: Frozen<Exclude<T[K], undefined>, Any> }
    : T;

type Bodies<R, Any> = R extends RouteName ? BodyOf<ResponseNames[R], Any> : never;
type OrElse<T, Otherwise> = [T] extends [never] ? Otherwise : T;
type DryRuns<T> = T extends unknown ? ("dryRun" extends keyof T ? T : never) : never;

/** The response of a route, unless the request is a dry run. */
export type ResponseOf<R extends RouteName, Any = unknown> = OrElse<
  Exclude<Bodies<R, Any>, { readonly dryRun: boolean }>,
  Bodies<R, Any>
>;

/** The response of a route to a dry run. */
export type TrialOf<R extends RouteName, Any = unknown> = OrElse<DryRuns<Bodies<R, Any>>, Bodies<R, Any>>;

/** Both `{id}` in a route and `${string}` in the type of a path become `*`. */
type Segment<S extends string> = string extends S ? "*" : S extends `{${string}}` ? "*" : S;
type Shape<P extends string> = P extends `${infer First}/${infer Rest}`
  ? `${Segment<First>}/${Shape<Rest>}`
  : Segment<P>;
type WithoutQuery<P extends string> = P extends `${infer Path}?${string}` ? Path : P;
type RoutesByShape = { [R in RouteName as Shape<R>]: R };

/** The response type of a request, from the types of its method, path and body. Write the path as a template in the call, or with
 *  `as const`; for a mere `string`, as for a path that no route has, this is `unknown`. A request counts as a dry run if the type of its
 *  path or body says `dryRun`. */
export type ResponseAt<
  Method extends string,
  Path extends string,
  Data = undefined,
  Any = unknown,
> = Path extends unknown
  ? ResponseFor<
      `${Method} ${Shape<WithoutQuery<Path>>}`,
      Path extends `${string}dryRun${string}` ? true : Data extends { readonly dryRun: true } ? true : false,
      Any
    >
  : never;

type ResponseFor<Request, IsDryRun, Any> = Request extends keyof RoutesByShape
  ? IsDryRun extends true
    ? TrialOf<RoutesByShape[Request], Any>
    : ResponseOf<RoutesByShape[Request], Any>
  : unknown;
