import { parseSeed } from "../../../gossip/discovery/notation.ts";
import { parseAesKey } from "../../kernel/aead.ts";
import { InputError } from "../../kernel/assert.ts";
import { fromHex } from "../../kernel/bytes.ts";
import { COUNTING_LEVELS, levelName, levelOf, PLAIN_LEVELS } from "../../kernel/consistency-levels.ts";
import { splitHostPort } from "../../kernel/host-port.ts";
import type { NodeId, Region } from "../../kernel/ids.ts";
import { parseNodeId, parseRegion } from "../../kernel/ids.ts";
import type { Address } from "../env/env.ts";
import { formatAddress } from "../env/env.ts";
import { type Network, parseNetwork } from "./networks.ts";
import { formatDuration, formatSize, parseDurationMs, parseSizeBytes } from "./units.ts";

// The parsers of the settings' value types, shared by TOML, environment variables and flags.

/** A type of setting. `parse` takes a TOML value, or the text of an environment variable or flag. It throws InputError with a
 *  sentence that says what was expected. `show` returns the text that users see, without secrets. */
export interface ValueParser<T> {
  parse(raw: unknown): T;
  show(value: T): string;
  /** Present if the setting can be a path. True if this text is one, and not empty or a URL. */
  isPath?(raw: string): boolean;
}

export interface Owner {
  readonly id: NodeId;
  readonly region: Region;
  readonly peer?: Address;
}

function expected(what: string): InputError {
  return new InputError("bad-setting", `expected ${what}`);
}

function asText(raw: unknown, what: string): string {
  if (typeof raw !== "string") throw expected(what);
  return raw;
}

/** Any text without control characters, at most `maxBytes` of UTF-8. */
export function text(maxBytes: number): ValueParser<string> {
  return {
    parse(raw) {
      const value = asText(raw, "text");
      // biome-ignore lint/suspicious/noControlCharactersInRegex: they are what is refused
      if (/[\u0000-\u001f\u007f]/.test(value)) throw expected("text without control characters");
      // Node decodes invalid UTF-8 in variables and flags as U+FFFD.
      if (value.includes("\ufffd")) throw expected("text in UTF-8: a character of this one was lost");
      if (new TextEncoder().encode(value).length > maxBytes) throw expected(`at most ${maxBytes} bytes`);
      return value;
    },
    show: (value) => value,
  };
}

/** A file or a directory. Empty: none. */
export const path: ValueParser<string> = { ...text(4096), isPath: (raw) => raw !== "" };

/** A directory, or a URL. The backup target decides what a leading `~` means. */
export const pathOrUrl: ValueParser<string> = {
  ...path,
  isPath: (raw) => !/^(?:$|[a-z][a-z0-9+.-]*:|~(?:\/|$))/i.test(raw),
};

export const nodeId: ValueParser<NodeId> = {
  parse: (raw) => parseNodeId(asText(raw, "a node's name: a-z, 0-9 and -, at most 32")),
  show: (value) => value,
};

export const region: ValueParser<Region> = {
  parse: (raw) => parseRegion(asText(raw, "a region's name: a-z, 0-9 and -, at most 32")),
  show: (value) => value,
};

/** Short enough for the suffix of the last database, `-db15`. */
export const redisBucket: ValueParser<string> = {
  parse(raw) {
    const what = "a bucket's name: a-z, 0-9, '.', '_' and '-', at most 59";
    const name = asText(raw, what);
    if (!/^[a-z0-9._-]{1,59}$/.test(name)) throw expected(what);
    return name;
  },
  show: (value) => value,
};

/** `host:port` or `[v6]:port`. Port 0 means any free port. */
export const address: ValueParser<Address> = {
  parse: (raw) => parseAddress(asText(raw, "host:port, such as 127.0.0.1:7001")),
  show: formatAddress,
};

function parseAddress(text: string): Address {
  const parsed = splitHostPort(text);
  if (!parsed) throw expected(`host:port, such as 127.0.0.1:7001 or [::1]:7001, not ${JSON.stringify(text)}`);
  return parsed;
}

/** Timers count in 32 bits: a longer one would fire at once. */
const DURATION_MS_MAX = 2 ** 31 - 1;

/** A duration in milliseconds, at least `minMs`. */
export function duration(minMs: number, maxMs: number = DURATION_MS_MAX): ValueParser<number> {
  return {
    parse(raw) {
      if (typeof raw === "number") throw expected(`a unit: "${raw}ms" or "${raw}s"?`);
      const ms = parseDurationMs(asText(raw, 'a duration such as "500ms"'));
      if (ms < minMs) throw expected(`at least ${formatDuration(minMs)}`);
      if (ms > maxMs) throw expected(`at most ${formatDuration(maxMs)}`);
      return ms;
    },
    show: formatDuration,
  };
}

export function size(minBytes: number, maxBytes: number): ValueParser<number> {
  return {
    parse(raw) {
      if (typeof raw === "number") throw expected(`a unit: "${raw}B" or "${raw}KiB"?`);
      const bytes = parseSizeBytes(asText(raw, 'a size such as "64MiB"'));
      if (bytes < minBytes || bytes > maxBytes)
        throw expected(`${formatSize(minBytes)} to ${formatSize(maxBytes)}, got ${formatSize(bytes)}`);
      return bytes;
    },
    show: formatSize,
  };
}

export function integer(min: number, max: number): ValueParser<number> {
  return {
    parse(raw) {
      const value = typeof raw === "string" && /^\d+$/.test(raw) ? Number(raw) : raw;
      if (typeof value !== "number" || !Number.isInteger(value) || value < min || value > max)
        throw expected(`a whole number from ${min} to ${max}`);
      return value;
    },
    show: String,
  };
}

/** From 0 to 1. */
export const share: ValueParser<number> = {
  parse(raw) {
    const value = typeof raw === "string" && /^\d*\.?\d+$/.test(raw) ? Number(raw) : raw;
    if (typeof value !== "number" || !(value >= 0 && value <= 1)) throw expected("a number from 0 to 1, such as 0.01");
    return value;
  },
  show: String,
};

/** Empty: none. A URL with a name and password would show these in the log. */
export const webAddress: ValueParser<string> = {
  parse(raw) {
    const value = asText(raw, "a URL, such as http://127.0.0.1:4318");
    const url = URL.canParse(value) ? new URL(value) : null;
    const isGood = url !== null && /^https?:$/.test(url.protocol) && url.username + url.password + url.search === "";
    if (value !== "" && !isGood) throw expected("a URL such as http://127.0.0.1:4318, without a password or a query");
    return value.replace(/\/+$/, "");
  },
  show: (value) => value,
};

export const boolean: ValueParser<boolean> = {
  parse(raw) {
    if (raw === true || raw === "true") return true;
    if (raw === false || raw === "false") return false;
    throw expected("true or false");
  },
  show: String,
};

export function oneOf<const T extends string>(...names: T[]): ValueParser<T> {
  return {
    parse(raw) {
      const parsed = names.find((name) => name === raw);
      if (parsed === undefined) throw expected(`one of ${names.join(", ")}`);
      return parsed;
    },
    show: (value) => value,
  };
}

/** The name of a consistency level, as requests give it in `w` or `r`. */
export function level(parameter: "w" | "r"): ValueParser<string> {
  return {
    parse(raw) {
      const name = levelName(asText(raw, "a level, such as quorum"));
      const plain = PLAIN_LEVELS[parameter];
      if (!plain.includes(name) && levelOf(name) === null)
        throw expected(`a level (${plain.join(", ")}, ${COUNTING_LEVELS}), not ${JSON.stringify(raw)}`);
      return name;
    },
    show: (value) => value,
  };
}

export const SECRET_BYTES_MIN = 16;

/** At least 16 bytes, written in hex. */
export const secret: ValueParser<Uint8Array> = {
  parse(raw) {
    const bytes = fromHex(asText(raw, "hex digits"));
    if (bytes.length < SECRET_BYTES_MIN || bytes.length > 64)
      throw expected("16 to 64 bytes, written as 32 to 128 hex digits");
    return bytes;
  },
  show: () => "(secret)",
};

/** A list separated by commas, or an array in TOML. */
export const gossipKeys: ValueParser<readonly Uint8Array[]> = {
  parse: (raw) => asList(raw, "gossip keys").map((item) => parseAesKey(asText(item, "a gossip key"))),
  show: (value) => value.map(() => "(secret)").join(","),
};

/** A list separated by commas, or an array in TOML. */
export const seeds: ValueParser<readonly string[]> = {
  parse: (raw) => asList(raw, "seeds").map((item) => parseSeed(asText(item, "host:port")).text),
  show: (value) => value.join(","),
};

/** Names of machines, without ports. A list separated by commas, or an array in TOML. */
export const hostNames: ValueParser<readonly string[]> = {
  parse: (raw) =>
    asList(raw, "names").map((item) => {
      const name = asText(item, "a name, such as db.example.com").toLowerCase();
      if (!/^[a-z0-9_.-]{1,253}$/.test(name)) throw expected(`a name without a port, not ${JSON.stringify(item)}`);
      return name;
    }),
  show: (value) => value.join(","),
};

/** Accepts a leading dot, as in cookie domains, and a trailing dot, as in DNS. */
export const domainNames: ValueParser<readonly string[]> = {
  ...hostNames,
  parse: (raw) => hostNames.parse(raw).map((name) => name.replace(/^\.|\.$/g, "")),
};

/** A list separated by commas, or an array in TOML. */
export const networks: ValueParser<readonly Network[]> = {
  parse: (raw) =>
    asList(raw, "addresses").map((item) => {
      const network = parseNetwork(asText(item, "an address, such as 10.0.0.1 or 10.0.0.0/8"));
      if (!network) throw expected(`an address, such as 10.0.0.1 or 10.0.0.0/8, not ${JSON.stringify(item)}`);
      return network;
    }),
  show: (value) => value.map(({ text }) => text).join(","),
};

/** Origins as browsers write them. A list separated by commas, or an array in TOML. */
export const origins: ValueParser<readonly string[]> = {
  parse: (raw) =>
    asList(raw, "origins").map((item) => {
      const origin = asText(item, "an origin, such as https://app.example.com");
      if (origin === "*" || (/^https?:/.test(origin) && URL.canParse(origin) && new URL(origin).origin === origin))
        return origin;
      throw expected(`an origin (scheme, name and port, and nothing behind), not ${JSON.stringify(item)}`);
    }),
  show: (value) => value.join(","),
};

/** An address with a literal IP, for servers that can't be found by name. */
export const literalAddress: ValueParser<Address> = {
  parse(raw) {
    const source = parseSeed(asText(raw, "an IP address and a port, such as 10.0.0.2:53"));
    if (source.kind !== "static") throw expected("an IP address and a port, such as 10.0.0.2:53");
    return source.address;
  },
  show: formatAddress,
};

/** A text that is valid in an HTTP header. */
export const token: ValueParser<string> = {
  parse(raw) {
    const value = asText(raw, "a token");
    if (!/^[\x21-\x7e]{0,4096}$/.test(value))
      throw expected("a token: letters, digits and punctuation, without spaces");
    return value;
  },
  show: (value) => (value === "" ? "" : "(secret)"),
};

/** A list of `region=host:port`: the addresses that are advertised to members of those regions. */
export const regionAddresses: ValueParser<ReadonlyMap<Region, Address>> = addressesBy("region", region);

/** A node and its address. If the name is null, it is requested from the node. */
export interface NodeAddress {
  readonly name: string | null;
  readonly address: Address;
}

/** An ordered list of `node=host:port` or `host:port`. */
export const nodeAddresses: ValueParser<readonly NodeAddress[]> = {
  parse(raw) {
    const parsed = asList(raw, "addresses by node").map((item): NodeAddress => {
      const [first = "", at] = asText(item, "node=host:port").split("=");
      return { name: at === undefined ? null : nodeId.parse(first), address: parseAddress(at ?? first) };
    });
    if (new Set(parsed.map((node) => node.name ?? formatAddress(node.address))).size < parsed.length)
      throw expected("each node once");
    return parsed;
  },
  show: (value) =>
    value.map((node) => (node.name === null ? "" : `${node.name}=`) + formatAddress(node.address)).join(","),
};

function addressesBy<N extends string>(what: string, kind: ValueParser<N>): ValueParser<ReadonlyMap<N, Address>> {
  return {
    parse(raw) {
      const parsed = asList(raw, `addresses by ${what}`).map((item): [N, Address] => {
        const [name = "", at] = asText(item, `${what}=host:port`).split("=");
        if (at === undefined)
          throw expected(`${what}=host:port, such as us=203.0.113.7:7002, not ${JSON.stringify(item)}`);
        return [kind.parse(name), parseAddress(at)];
      });
      if (new Set(parsed.map(([name]) => name)).size < parsed.length) throw expected(`each ${what} once`);
      return new Map(parsed);
    },
    show: (value) => [...value].map(([name, at]) => `${name}=${formatAddress(at)}`).join(","),
  };
}

/** Tables `{ id, region, peer }` in TOML; elsewhere `id/region@host:port`, separated by commas. */
export const owners: ValueParser<readonly Owner[]> = {
  parse(raw) {
    const parsed = asList(raw, "owners").map(parseOwner);
    const twice = parsed.find((owner, at) => parsed.findIndex(({ id }) => id === owner.id) !== at);
    if (twice) throw expected(`each owner once: ${twice.id} is there twice`);
    return parsed;
  },
  show: (value) =>
    value.map(({ id, region, peer }) => `${id}/${region}${peer ? `@${formatAddress(peer)}` : ""}`).join(","),
};

/** Longest list. More owners are a mistake, because each of them holds all data. More seeds are useless. */
const MAX_LIST = 64;

function asList(raw: unknown, what: string): unknown[] {
  const list = typeof raw === "string" ? raw.split(",").filter((item) => item !== "") : raw;
  if (!Array.isArray(list)) throw expected(`a list of ${what}`);
  if (list.length > MAX_LIST) throw expected(`at most ${MAX_LIST} ${what}`);
  return list;
}

const OWNER_FIELDS = ["id", "region", "peer"];

function parseOwner(raw: unknown): Owner {
  if (typeof raw === "string") {
    const match = /^([^/@]+)\/([^/@]+)(?:@(.+))?$/.exec(raw);
    if (!match)
      throw expected(`an owner as ID/REGION@PEER_ADDRESS, such as n1/eu@127.0.0.1:7003, not ${JSON.stringify(raw)}`);
    return makeOwner(match[1], match[2], match[3]);
  }
  if (typeof raw !== "object" || raw === null) throw expected('an owner such as { id = "eu", region = "eu" }');
  const unknown = Object.keys(raw).find((key) => !OWNER_FIELDS.includes(key));
  if (unknown !== undefined) throw expected(`only id, region and peer in an owner, not ${unknown}`);
  const fields = new Map<string, unknown>(Object.entries(raw));
  return makeOwner(fields.get("id"), fields.get("region"), fields.get("peer"));
}

function makeOwner(id: unknown, regionName: unknown, peer: unknown): Owner {
  return {
    id: nodeId.parse(id),
    region: region.parse(regionName),
    ...(peer === undefined ? {} : { peer: address.parse(peer) }),
  };
}
