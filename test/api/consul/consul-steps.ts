// Requests that a real Consul has answered (test/e2e/record-consul.child.ts), for a node `eu` in the datacenter `eu`.

/** A request as `GET /path`, and its body. */
export type Step = readonly [request: string, body?: object];

export interface Recording {
  readonly version: string;
  /** In the order of the steps. Bodies that are no JSON are left out. */
  readonly answers: readonly { readonly request: string; readonly status: number; readonly body?: unknown }[];
}

/** From the root of the project. */
export const RECORDING = "test/api/consul/consul-recorded.json";

const REGISTER = "PUT /v1/agent/service/register";
const get = (...paths: string[]): Step[] => paths.map((path) => [`GET /v1/${path}`]);
const put = (...paths: string[]): Step[] => paths.map((path) => [`PUT /v1/agent/${path}`]);

export const STEPS: readonly Step[] = [
  [
    REGISTER,
    {
      Name: "web",
      ID: "web-1",
      Address: "10.9.0.1",
      Port: 80,
      Tags: ["blue", "v1"],
      Meta: { v: "1" },
      Weights: { Passing: 5, Warning: 2 },
      EnableTagOverride: true,
      Check: { TTL: "1h", Status: "passing", Notes: "a note" },
    },
  ],
  [
    REGISTER,
    {
      Name: "web",
      ID: "web-2",
      Address: "fd00::2",
      Port: 81,
      TaggedAddresses: { wan: { Address: "192.0.2.1", Port: 443 } },
      Checks: [
        { TTL: "1h", Name: "first" },
        { TTL: "1h", CheckID: "own", Status: "warning" },
      ],
    },
  ],
  [REGISTER, { Name: "db" }],
  [REGISTER, { Name: "a/b:c", Address: "db.example.org", Weights: { Passing: 3 }, Tags: ["t".repeat(300)] }],
  ...put("check/warn/service:web-2:1?note=slow"),
  ["PUT /v1/agent/check/update/own", { Status: "critical", Output: "broken" }],
  ...get("health/service/web", "health/service/web?passing", "health/service/web?tag=blue&tag=v1"),
  ...get("health/service/a/b:c", "health/service/nobody", "health/checks/web", "health/checks/db"),
  ...get(...["any", "passing", "warning", "critical", "odd"].map((state) => `health/state/${state}`)),
  ...get("health/node/eu", "health/node/nobody", "catalog/service/web", "catalog/service/db", "catalog/services"),
  ...get("catalog/nodes", "catalog/node/eu", "catalog/node/nobody", "catalog/node-services/eu", "catalog/datacenters"),
  ...get(
    "agent/services",
    "agent/service/web-1",
    "agent/service/nobody",
    "agent/checks",
    "agent/members",
    "agent/self",
  ),
  ...put("service/maintenance/db?enable=true&reason=upgrade", "service/maintenance/web-1?enable=true&reason=upgrade"),
  ...put("service/maintenance/db", "service/maintenance/nobody?enable=true"),
  [REGISTER, { Name: "db", Port: 5 }],
  ...get("health/checks/db", "health/service/web?passing"),
  [`${REGISTER}?replace-existing-checks=true`, { Name: "db", Port: 6 }],
  ...put("service/maintenance/web-1?enable=false"),
  [REGISTER, { Name: "web", ID: "web-2", Port: 81 }],
  ...get("health/checks/db", "health/checks/web"),
  ...put("service/deregister/web-2"),
  ...get("health/checks/web"),
  [REGISTER, { Name: "x", Check: { Name: "neither a TTL nor a target" } }],
  [REGISTER, { Name: "x", Address: "0.0.0.0" }],
  [REGISTER, { Name: "x", Chek: { TTL: "1h" } }],
  [REGISTER, { Name: "x", Tags: Array.from({ length: 70 }, (_, n) => `t${n}`) }],
  [REGISTER, { Name: "x", Check: { TCP: ":8500", Interval: "1h" } }],
  [REGISTER, { Name: "x", Check: { HTTP: "http://127.0.0.1:8500/", Method: "HEAD", Interval: "1h" } }],
];
