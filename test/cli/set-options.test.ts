import { describe, expect, test } from "vitest";
import type { ControlState } from "../../src/core/metadata/state.ts";
import { seededRng } from "../../src/kernel/rng.ts";
import { COMMANDS } from "../e2e/commands/program.ts";
import { newestState } from "../sim/homes.ts";
import { SimTables } from "../sim/tables.ts";
import { fileWith, Operator } from "./apply/kit.ts";

// In every `set` command, an option that is left out keeps its value. The commands and their options come from the program, so a new one
// fails here until it has a row.

/** The words that set an option, and the part of the stored item that they give. `removal` leaves the item without that part. */
type Stored = readonly [words: string, part: object, removal?: string];

interface Row {
  /** The words after the command's name that address the item. */
  readonly address: () => string;
  readonly read: (state: ControlState) => object | null | undefined;
  readonly stored: Readonly<Record<string, Stored>>;
  /** The options that are no part of the item, beside those of NEVER_STORED. */
  readonly notStored?: readonly string[];
}

const NEVER_STORED = ["--reason", "--dry-run", "--yes", "--if-version"];

const ROWS: Readonly<Record<string, Row>> = {
  "issuer set": {
    address: () => "login",
    read: ({ issuers }) => issuers.get("login"),
    stored: {
      "--url": ["--url https://login.example/", { url: "https://login.example/" }],
      "--audience": ["--audience web --audience app", { audiences: ["web", "app"] }],
      "--role": ["--role reader --role admin", { roles: ["reader", "admin"] }],
      "--roles-claim": ["--roles-claim roles", { rolesClaim: "roles" }, "--roles-claim none"],
      "--keys-url": ["--keys-url https://login.example/k", { keysUrl: "https://login.example/k" }, "--keys-url none"],
      "--skew": ["--skew 5s", { skewMs: 5_000 }, "--skew none"],
    },
  },
  "limits set": {
    address: () => "reader",
    read: ({ limits }) => limits.get("reader"),
    stored: {
      "--reads": ["--reads 10/s", { reads: 10 }, "--reads none"],
      "--writes": ["--writes 20/s", { writes: 20 }, "--writes none"],
      "--bytes": ["--bytes 1KiB/s", { bytes: 1_024 }, "--bytes none"],
      "--streams": ["--streams 0", { streams: 0 }, "--streams none"],
      "--connections": ["--connections 3", { connections: 3 }, "--connections none"],
    },
  },
  "policy set": {
    address: () => "orders region-order",
    read: ({ policies }) => policies.get("orders")?.policy,
    stored: {
      "--regions": ["--regions us,eu", { regions: ["us", "eu"] }],
      "--settle": ["--settle", { settle: true }, "--no-settle"],
      "--field": ["--field seen=max", { fields: { seen: "max" } }, "--field none"],
      "--w": ["--w quorum", { w: "quorum" }, "--w none"],
      "--r": ["--r all", { r: "all" }, "--r none"],
    },
    // The prefix is a part of the address.
    notStored: ["--prefix", "--no-settle"],
  },
  "table set": {
    address: () => "orders",
    read: ({ tables }) => tables.get("orders")?.declaration,
    stored: {
      "--bucket": ["--bucket shop", { bucket: "shop" }],
      "--prefix": ["--prefix order/", { prefix: "order/" }, "--prefix none"],
      "--default": ["--default total=0", { columns: [{ defaultJson: "0" }] }, "--default none"],
      "--index": ["--index total", { indexes: [["total"]] }, "--index none"],
      "--column": ["--column total:integer=sum", { columns: [{ type: "integer", path: ["sum"] }] }, "--column none"],
    },
  },
  "bucket set": {
    address: () => "orders",
    read: ({ buckets }) => buckets.get("orders"),
    stored: {
      "--type": ["--type map", { type: "map" }, "--type none"],
      "--quota": ["--quota 1MiB", { quotaBytes: 2 ** 20 }, "--quota none"],
      "--history": ["--history 1h", { historyMs: 3_600_000 }, "--history none --yes"],
      "--ttl": ["--ttl 1m", { ttlMs: 60_000 }, "--ttl none"],
    },
  },
  "home set": {
    address: () => "eu",
    read: ({ homes }) => homes.get("eu"),
    stored: {
      "--regions": ["--regions eu=1", { regions: [{ region: "eu", copies: 1 }] }],
      "--buckets": ["--buckets eu-", { buckets: ["eu-"] }, "--buckets none --yes"],
      "--shards": ["--shards 2", { shards: 2 }],
      "--outside": ["--outside refuse", { outside: "refuse" }],
      "--together": ["--together /", { together: "/" }],
    },
    notStored: ["--no-wait"],
  },
  "config text set": {
    address: () => `access ${fileWith("{}", "access.txt")}`,
    read: ({ texts }) => texts.get("access")?.versions[0]?.content,
    stored: { "--format": ["--format json", { format: "json" }, "--format none"] },
  },
  // The arguments of these two are the whole item.
  "role set": { address: () => "", read: () => null, stored: {}, notStored: ["--expect", "--as-written"] },
  "schema set": { address: () => "", read: () => null, stored: {} },
};

const SET_COMMANDS = [...COMMANDS].filter(([, command]) => command.name() === "set");

function start(): Promise<Operator> {
  return Operator.start({ tables: () => Object.assign(new SimTables(seededRng(1), async () => []), { isOver: true }) });
}

test("each set command has a row, and each row a command", () => {
  expect(SET_COMMANDS.map(([name]) => name).sort()).toEqual(Object.keys(ROWS).sort());
});

describe.each(SET_COMMANDS)("%s", (name, { options }) => {
  const { address, read, stored = {}, notStored = [] }: Partial<Row> = ROWS[name] ?? {};
  const entries = Object.entries(stored);
  const lineOf = (...words: string[]): string => [name, address?.(), ...words].join(" ");
  const allBut = (omitted?: string): string[] =>
    entries.flatMap(([option, [words]]) => (option === omitted ? [] : [words]));
  const itemAt = ({ cluster }: Operator): unknown => read?.(newestState(cluster));

  test("each option is declared as stored or not stored", () => {
    const declared = [...Object.keys(stored), ...notStored, ...NEVER_STORED];
    expect(options.map(({ long = "" }) => long).filter((option) => !declared.includes(option))).toEqual([]);
  });

  test.each(entries)("%s keeps its value if it is left out", async (option, [, part]) => {
    const operator = await start();
    await operator.must(lineOf(...allBut()));
    expect(itemAt(operator)).toMatchObject(part);
    await operator.must(lineOf(...allBut(option)));
    for (const [, [, kept]] of entries) expect(itemAt(operator)).toMatchObject(kept);
  });

  const removable = entries.flatMap(([, [, part, removal]]) => (removal ? [{ part, removal }] : []));
  if (removable.length > 0)
    test("none removes an option", async () => {
      const operator = await start();
      await operator.must(lineOf(...allBut()));
      for (const { part, removal } of removable) {
        expect(itemAt(operator), removal).toMatchObject(part);
        await operator.must(lineOf(removal));
        expect(itemAt(operator) ?? {}, removal).not.toMatchObject(part);
      }
    });
});

const ISSUER = { url: "https://login.example/", audiences: ["web"], roles: ["reader"] };

test.each([
  ["issuer set", "--skew 5s", "/v1/issuers/login", ISSUER, { rolesClaim: "roles" }],
  ["limits set", "--reads 5", "/v1/limits/reader", { reads: 1 }, { writes: 7 }],
  ["policy set", "--r all", "/v1/policies/orders", { show: "region-order", regions: ["eu"] }, { w: "quorum" }],
  ["table set", "--index key", "/v1/tables/orders", { bucket: "shop", columns: [] }, { prefix: "order/" }],
])("%s keeps a change that is made between its read and its write", async (name, words, path, first, change) => {
  const operator = await start();
  const headers = { "content-type": "application/json", authorization: `Bearer ${operator.token}` };
  const put = (body: object): Promise<Response> => operator.request("PUT", path, JSON.stringify(body), headers);
  expect((await put(first)).status).toBe(200);
  operator.onRequest = (method) => {
    if (method !== "PUT") return undefined;
    operator.onRequest = () => {};
    return put({ ...first, ...change });
  };
  await operator.must(`${name} ${ROWS[name]?.address()} ${words}`);
  expect(ROWS[name]?.read(newestState(operator.cluster))).toMatchObject(change);
});

test("limits set keeps the limits of a user whose name is stored in another form", async () => {
  const operator = await start();
  await operator.must("issuer set login --url https://login.example/ --audience web --role reader");
  await operator.must("limits set login:zoë --reads 5");
  expect(JSON.parse(await operator.must("limits set login:zoë --writes 7 --json"))).toMatchObject({ reads: 5 });
});

test("limits set doesn't drop the default rate limit of callers without a token", async () => {
  const operator = await start();
  await expect(operator.must("limits set anonymous --streams 5")).rejects.toThrow("--reads and --writes");
  await operator.must("limits set anonymous --streams 5 --reads 10/s --writes none");
});

test("issuer set doesn't keep the URL of the keys for another provider", async () => {
  const operator = await start();
  await operator.must(
    "issuer set a --url https://a.example/ --keys-url https://a.example/k --audience x --role reader",
  );
  await expect(operator.must("issuer set a --url https://b.example/")).rejects.toThrow("--keys-url none");
  await operator.must("issuer set a --url https://b.example/ --keys-url none");
});

test("config text set accepts JSON with a byte order mark", async () => {
  const operator = await start();
  await operator.must(`config text set access ${fileWith("\ufeff{}", "access.json")}`);
  expect(await operator.must("config text get access")).toBe("{}");
});
