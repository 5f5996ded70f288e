import { type ChildProcess, execFile, spawn } from "node:child_process";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { ClientRecord } from "./client-record.ts";
import { ANSWER_MS, freePorts, RealCluster, until } from "./cluster.ts";
import { missing } from "./faults.ts";
import { FOLDER, NPM_NEEDS, redisClient } from "./redis/libraries.ts";

// Libraries for sessions, caches, rate limits, locks and broadcasts run the same script at a real node and at a real Valkey.

/** For each check: its name in docs/protocols/clients.md, and the result that both servers must give. */
const CHECKS = {
  signIn: ["sign-in", "Zoë"],
  change: ["changes to a session", ["tea", "cake"]],
  renew: ["renews the expiry time", true],
  rotate: ["a new session id", [null, "Zoë"]],
  signOut: ["sign-out", null],
  list: ["lists and clears sessions", [["Zoë", "Zoë"], 0]],
  values: ["objects and binary values", [{ name: "Zoë", cart: ["tea"] }, true]],
  many: ["many keys at once", [1, null, "two"]],
  add: ["writes only if absent", [true, false, "ada"]],
  count: ["counters", [8, 7, 7, true]],
  delete: ["deletes", [true, false, false]],
  touch: ["`touch`", [true, false, true]],
  expiry: ["expiry", [null, "two"]],
  patterns: ["deletes by pattern", [null, null, 3]],
  iterate: ["iterates over keys", ["b", "page", "user"]],
  clear: ["`clear`", [null, null]],
  throttle: ["throttles", [200, 200, 200, 429, 200]],
  throttleInRails: ["throttles through Rails' cache", [200, 200, 200, 429, 200]],
  ban: ["Fail2Ban", [403, 200, 403, 403]],
  reset: ["`reset!`", [200, 200]],
  concurrentIncrements: ["concurrent increments", 40],
  simultaneous: ["exactly the limit of simultaneous requests passes", [3, 17]],
  window: ["a new window", [429, 200]],
  points: ["`penalty` and `reward`", 2],
  block: ["`block`", [429, true]],
  resetUser: ["resets a user", 200],
  exclude: ["one of many clients at a node gets a lock", 1],
  extend: ["extends a lock", true],
  unlock: ["releases a lock", true],
  refresh: ["refreshes a session once for simultaneous requests", [[202, 202, 202, 202], 1]],
  broadcast: ["broadcasts to all and to rooms", ["for bob", [0xff, 0]]],
  acknowledge: ["acknowledgements", ["ada", "bob"]],
  fetchSockets: ["`fetchSockets`", ["ada", "bob"]],
} as const;
type Check = keyof typeof CHECKS;

/** Results that make a library behave differently at Starling, and what the page says about them. */
const DIFFERENCES = {
  movingWindow: {
    valkey: 200,
    starling: expect.stringContaining("doesn't support LINDEX"),
    text: "the strategy `moving-window` fails, because it needs lists",
  },
  savesUnchanged: {
    valkey: true,
    starling: true,
    text: "it saves unchanged sessions too, so any concurrent request undoes a sign-out, also from the other side of a partition",
  },
} as const;
type Difference = keyof typeof DIFFERENCES;

interface Got {
  readonly version: string;
  readonly got: Readonly<Partial<Record<Check | Difference, unknown>>>;
}

interface Library {
  readonly name: string;
  /** Programs and files, with the Debian package or the command that installs them. */
  readonly needs: Readonly<Record<string, string>>;
  /** The port is added as the last argument. */
  readonly command: readonly [string, ...string[]];
  readonly checks: readonly Check[];
  readonly differences?: readonly Difference[];
}

const debian = (...names: string[]): Library["needs"] =>
  Object.fromEntries(names.map((name) => [`/var/lib/dpkg/info/${name}.list`, name]));
/** Django has a backend for Redis since 4.0. Debian 12 has such a version in its backports. */
const DJANGO = {
  "/usr/lib/python3/dist-packages/django/core/cache/backends/redis.py": "python3-django 4",
  ...debian("python3-redis"),
};

const SESSIONS = ["signIn", "change", "renew", "signOut"] as const;
const CACHE = ["values", "many", "delete", "expiry", "clear"] as const;
const LIMITER = ["throttle", "simultaneous", "window"] as const;

const npm = (name: string, checks: readonly Check[]): Library => ({
  name,
  needs: NPM_NEEDS,
  command: [process.execPath, "ask.mjs", name],
  checks,
});

const LIBRARIES: readonly Library[] = [
  // First, because without a namespace it iterates over all keys.
  npm("@keyv/redis", [...CACHE, "iterate"]),
  npm("connect-redis", [...SESSIONS, "rotate", "list"]),
  npm("rate-limiter-flexible", [...LIMITER, "points", "block", "resetUser"]),
  npm("rate-limit-redis", [...LIMITER, "resetUser"]),
  npm("@fastify/rate-limit", LIMITER),
  npm("@nest-lab/throttler-storage-redis", LIMITER),
  npm("redlock", ["exclude", "extend", "unlock"]),
  npm("@socket.io/redis-adapter", ["broadcast", "acknowledge", "fetchSockets"]),
  {
    name: "oauth2-proxy",
    needs: { "oauth2-proxy": "oauth2-proxy of conda-forge" },
    command: [process.execPath, "oauth2-proxy.mjs"],
    checks: ["signIn", "refresh", "signOut"],
  },
  {
    name: "Flask-Limiter",
    needs: debian("python3-flask-limiter", "python3-redis"),
    command: ["/usr/bin/python3", "ask.py", "flask_limiter"],
    checks: LIMITER,
    differences: ["movingWindow"],
  },
  {
    name: "PHP sessions (phpredis)",
    needs: { php: "php-cli", ...debian("php-redis") },
    command: ["php", "ask.php"],
    checks: [...SESSIONS, "rotate"],
  },
  {
    name: "Flask-Session",
    needs: debian("python3-flask-session", "python3-redis"),
    command: ["/usr/bin/python3", "ask.py", "flask_session"],
    checks: SESSIONS,
    differences: ["savesUnchanged"],
  },
  {
    name: "Django sessions",
    needs: DJANGO,
    command: ["/usr/bin/python3", "ask.py", "django_sessions"],
    checks: [...SESSIONS, "rotate"],
  },
  {
    name: "Django cache",
    needs: DJANGO,
    command: ["/usr/bin/python3", "ask.py", "django_cache"],
    checks: [...CACHE, "add", "count", "touch"],
  },
  {
    name: "django-redis",
    needs: debian("python3-django-redis"),
    command: ["/usr/bin/python3", "ask.py", "django_redis"],
    checks: [...CACHE, "add", "count", "touch", "patterns", "concurrentIncrements", "extend", "unlock"],
  },
  {
    name: "Rails cache",
    needs: debian("ruby-activesupport", "ruby-redis"),
    command: ["/usr/bin/ruby", "ask.rb", "rails_cache"],
    checks: [...CACHE, "add", "count", "patterns"],
  },
  {
    name: "Rack::Attack",
    needs: debian("ruby-activesupport", "ruby-redis", "ruby-rack-attack"),
    command: ["/usr/bin/ruby", "ask.rb", "rack_attack"],
    checks: ["throttle", "throttleInRails", "ban", "reset"],
  },
];

const VALKEY = { "valkey-server": "valkey-server of conda-forge" };
const run = promisify(execFile);

let cluster: RealCluster;
let valkey: ChildProcess;
let ports: number[] = [];

beforeAll(async () => {
  cluster = await RealCluster.make(["eu"], { secured: false });
  ports = await freePorts(2);
  const [starlingPort, valkeyPort] = ports;
  valkey = spawn("valkey-server", ["--bind", "127.0.0.1", "--port", String(valkeyPort), "--save", ""], {
    cwd: cluster.dir,
  });
  let log = "";
  valkey.stdout?.on("data", (bytes: Buffer) => {
    log += bytes.toString();
  });
  await cluster.startAll({ STARLING_REDIS_BIND: `127.0.0.1:${starlingPort}` });
  await cluster.founded();
  await until("Valkey listens", async () => log.includes("Ready to accept connections"), ANSWER_MS);
});
afterAll(async () => {
  valkey?.kill("SIGKILL");
  await cluster?.stopAll();
});

for (const { name, needs: own, command, checks, differences = [] } of LIBRARIES) {
  const needs = { ...own, ...VALKEY };
  const lacking = missing(...Object.keys(needs));
  if (lacking) console.warn(`${name} is skipped: ${lacking} missing (install: ${Object.values(needs).join(", ")})`);
  const record = new ClientRecord(redisClient(name));
  const [program, ...args] = command;
  const ask = async (port: number): Promise<Got> =>
    JSON.parse((await run(program, [...args, String(port)], { cwd: FOLDER, timeout: 3 * ANSWER_MS })).stdout) as Got;

  describe.skipIf(lacking !== "")(name, () => {
    let results: Got[] = [];
    const resultsOf = (check: Check | Difference): object => ({
      starling: results[0]?.got[check],
      valkey: results[1]?.got[check],
    });
    beforeAll(async () => {
      results = await Promise.all(ports.map(ask));
      record.version = results[0]?.version ?? null;
    });
    it.each(checks)("%s", (check) => {
      const [text, expected] = CHECKS[check];
      expect(resultsOf(check)).toEqual({ starling: expected, valkey: expected });
      record.works(text);
    });
    for (const difference of differences)
      it(`differs in ${difference}`, () => {
        const { text, ...expected } = DIFFERENCES[difference];
        expect(resultsOf(difference)).toEqual(expected);
        record.differs(text);
      });
  });
}
