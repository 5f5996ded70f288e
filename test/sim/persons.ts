import type { TrialIssuer } from "../../src/cli/demo/trial-issuer.ts";
import { simulatedIssuer, trustIn } from "../security/oidc/persons.ts";
import type { Answer, Ask, Asker } from "./asker.ts";
import type { Violations } from "./checkers/history.ts";
import { CREWS, type Deed, mayDo, type Person, RULE_SETS, type RuleSet } from "./checkers/rules.ts";
import { bearer } from "./cluster.ts";
import { CHANGING, Crews, LASTING, type Possible } from "./crews.ts";
import { type Customer, opsPath, PROMISED, recordPath } from "./customer.ts";
import { pick } from "./workload.ts";

const ROLE = "person";
const ISSUER = "people";
/** One name begins with another. */
const PERSONS: readonly Signed[] = [
  { name: "ada", groups: ["red"] },
  { name: "adam", groups: ["red", "blue"] },
];
const KEYS = [
  ...PERSONS.flatMap(({ name }) => [`files/${name}/1`, `files/${name}/2`, `card/${name}`]),
  ...[...CHANGING, LASTING].flatMap((team) => [`team/${team}/1`, `team/${team}/2`]),
  "files/ada",
];
const THINK_MS = 900;
const FOLLOW_MS = 1_500;
const TOKEN_SECONDS = 4;
const SKEW_MS = 1_000;
/** Tokens name their times in whole seconds. */
const MARGIN_MS = SKEW_MS + 1_000;

type Signed = Omit<Person, "crews">;
type Action = "read" | "put" | "delete";

/** By what an answer is judged. */
interface Basis extends Possible {
  readonly rules: RuleSet;
}

/** What a node knows when it is asked, and by which it must decide. */
interface Known {
  readonly rules: RuleSet;
  readonly version: number;
  readonly wallMs: number;
}

/** Persons who sign in at an issuer, under rules that change, with tokens that expire, and who join and leave teams. */
export class Persons implements Customer {
  readonly #asker: Asker;
  readonly #hasSoundClocks: boolean;
  readonly #issuer: TrialIssuer;
  readonly #crews: Crews;
  readonly #devices: readonly Device[];
  readonly #wrong: (readonly [invariant: string, text: string])[] = [];
  #issuerMs = 0;

  constructor(asker: Asker, hasSoundClocks: boolean) {
    this.#asker = asker;
    this.#hasSoundClocks = hasSoundClocks;
    this.#crews = new Crews(asker);
    this.#issuer = simulatedIssuer(asker.cluster.kernel, () => this.#issuerMs);
    this.#devices = PERSONS.map((person) => ({ person, jwt: "", madeMs: 0, since: null, copy: new Set() }));
  }

  async prepare(): Promise<void> {
    const { cluster, nodes, rng, untilMs } = this.#asker;
    const asks: Ask[] = [
      { method: "PUT", path: `/v1/roles/${ROLE}`, body: { grants: RULE_SETS[0]?.grants } },
      { method: "PUT", path: `/v1/issuers/${ISSUER}`, body: { ...trustIn(this.#issuer, ROLE), skewMs: SKEW_MS } },
    ];
    for (const ask of asks)
      while ((await this.#asker.once(pick(nodes, rng), ask))?.status !== 200) {
        if (cluster.kernel.nowMs >= untilMs) throw new Error(`no node took ${ask.path}`);
        await cluster.kernel.sleep(200);
      }
    await this.#crews.prepare();
    // A short run may end before the first change.
    await this.#setRules();
  }

  async work(untilMs: number): Promise<void> {
    const names = PERSONS.map(({ name }) => name);
    const uses = this.#devices.map((device) => this.#use(device, untilMs));
    await Promise.all([this.#changeRules(untilMs), this.#crews.change(names, untilMs), ...uses]);
  }

  async #changeRules(untilMs: number): Promise<void> {
    const { cluster, rng } = this.#asker;
    const { kernel } = cluster;
    for (const spanMs = untilMs - kernel.nowMs; kernel.nowMs + spanMs / 4 < untilMs;) {
      await kernel.sleep(1 + (rng.unit() * spanMs) / 4);
      await this.#setRules();
    }
  }

  async #setRules(): Promise<void> {
    const { nodes, rng } = this.#asker;
    const body = { grants: pick(RULE_SETS, rng).grants };
    await this.#asker.once(pick(nodes, rng), { method: "PUT", path: `/v1/roles/${ROLE}`, body });
  }

  async #use(device: Device, untilMs: number): Promise<void> {
    const { cluster, rng } = this.#asker;
    while (cluster.kernel.nowMs < untilMs) {
      await cluster.kernel.sleep(1 + rng.below(THINK_MS));
      const [node, key, what] = [pick(this.#asker.nodes, rng), pick(KEYS, rng), rng.below(9)];
      if (device.jwt === "") this.#signIn(device, node);
      if (what < 4) await this.#one(device, node, key, pick(["GET", "PUT", "PUT", "PUT", "DELETE"], rng));
      else if (what === 4) await this.#batch(device, node, key);
      else if (what === 5) await this.#many(device, node, pick(LISTS, rng));
      else if (what === 6) await this.#changeCrew(device, node);
      else await this.#follow(device, node, rng.below(FOLLOW_MS));
    }
  }

  /** By that node's clock, so that persons can work when clocks are wrong too. */
  #signIn(device: Device, node: string): void {
    this.#issuerMs = this.#asker.cluster.member(node).node?.clock.wallMs() ?? 0;
    const { name, groups } = device.person;
    device.jwt = this.#issuer.token(name, { groups, exp: Math.floor(this.#issuerMs / 1_000) + TOKEN_SECONDS });
    device.madeMs = this.#issuerMs;
  }

  /** Null if the node is down, or has not heard of the issuer. */
  #knownAt(node: string): Known | null {
    const member = this.#asker.cluster.member(node);
    const state = member.running?.plane.state;
    const role = state?.roles.get(ROLE);
    const textOf = (grants: RuleSet["grants"] = []): string =>
      grants.map(({ verb, keyPattern }) => verb + keyPattern).join();
    const rules = RULE_SETS.find(({ grants }) => textOf(grants) === textOf(role?.grants));
    if (!rules || !member.node || !state?.issuers.has(ISSUER)) return null;
    return { rules, version: role?.set?.version ?? 0, wallMs: member.node.clock.wallMs() };
  }

  /** Judges whether the token was taken. Returns the rules that decided the answer; null if that can't be said, or if none did. */
  #rulesOf(device: Device, node: string, before: Known | null, status: number): RuleSet | null {
    const { madeMs, person } = device;
    const after = this.#knownAt(node);
    if (status === 401) device.jwt = "";
    if (!before || !after || before.version !== after.version || status >= 500 || status === 429) return null;
    const endMs = madeMs + 1_000 * TOKEN_SECONDS;
    const isWrong =
      status === 401 ? before.wallMs >= madeMs && after.wallMs < endMs - 1_000 : before.wallMs > endMs + MARGIN_MS;
    if (isWrong && this.#hasSoundClocks)
      this.#note(
        "tokens last as long as they say",
        `${node} answered ${status} to ${person.name}, ${before.wallMs - madeMs} ms after the sign-in`,
      );
    return status === 401 ? null : before.rules;
  }

  async #ask(device: Device, node: string, ask: Ask, key = CREWS): Promise<(Answer & Basis) | null> {
    const watched = await this.#crews.watch(node, device.person.name, key);
    const before = this.#knownAt(node);
    const answer = await this.#asker.once(node, { ...ask, headers: bearer(device.jwt) });
    const possible = watched();
    const rules = answer && this.#rulesOf(device, node, before, answer.status);
    return answer && rules && { ...answer, ...possible, rules };
  }

  #note(invariant: string, text: string): void {
    this.#wrong.push([invariant, `${text}, at ${Math.round(this.#asker.cluster.kernel.nowMs)} ms`]);
  }

  #judge({ person }: Device, { rules, crews, isPresent }: Basis, verb: Action, key: string, status: number): void {
    const deeds = isPresent.map((is): Deed => (verb !== "put" ? verb : is ? "update" : "create"));
    const verdicts = crews.flatMap((own) => deeds.map((deed) => mayDo(rules, { ...person, crews: own }, deed, key)));
    if (status < 500 && !verdicts.includes(status !== 403))
      this.#note(
        "rules decide",
        `${person.name} got ${status} to ${verb} ${key} under rules ${RULE_SETS.indexOf(rules)}, in crews ${crews.join(" or ")}`,
      );
  }

  async #one(device: Device, node: string, key: string, method: string): Promise<void> {
    const body = method === "PUT" ? { body: device.person.name } : {};
    const answer = await this.#ask(device, node, { method, path: recordPath(key), ...body }, key);
    const verb = method === "GET" ? "read" : method === "PUT" ? "put" : "delete";
    if (answer) this.#judge(device, answer, verb, key, answer.status);
  }

  /** A person invites or removes somebody, or leaves. No rule set tells the verbs apart on the sets. */
  async #changeCrew(device: Device, node: string): Promise<void> {
    const { rng } = this.#asker;
    const key = CREWS + pick(CHANGING, rng);
    const body = { ops: [{ op: pick(["add", "remove"], rng), elements: [pick(PERSONS, rng).name] }] };
    const answer = await this.#ask(device, node, { method: "POST", path: opsPath(key), body }, key);
    if (answer) this.#judge(device, answer, "put", key, answer.status);
  }

  async #batch(device: Device, node: string, key: string): Promise<void> {
    const other = pick(KEYS, this.#asker.rng);
    const items = [
      { action: "put", bucket: PROMISED, key, value: 1 },
      { action: "get", bucket: PROMISED, key: other },
    ];
    const answer = await this.#ask(device, node, { method: "POST", path: "/v1/batch", body: { items } }, key);
    if (answer?.status !== 200) return;
    const [put, get] = JSON.parse(answer.text).results;
    this.#judge(device, answer, "put", key, put.status);
    this.#judge(device, answer, "read", other, get.status);
  }

  /** Returns the keys that the answer names; null if there was none. */
  async #many(device: Device, node: string, path: string): Promise<string[] | null> {
    const answer = await this.#ask(device, node, { method: "GET", path });
    if (answer?.status === 403) this.#note("rules decide", `${device.person.name} got 403 for ${path}`);
    if (answer?.status !== 200) return null;
    const keys = keysIn(answer.text);
    this.#mustBeOwn(device, answer, keys, path);
    return keys;
  }

  #mustBeOwn({ person }: Device, { rules, crews }: Basis, keys: Iterable<string>, where: string): void {
    for (const key of keys)
      if (!crews.some((own) => mayDo(rules, { ...person, crews: own }, "read", key)))
        this.#note(
          "rules hide records",
          `${where} shows ${key} to ${person.name} under rules ${RULE_SETS.indexOf(rules)}`,
        );
  }

  /** Goes on with the device's copy, whatever the rules were when it last did. False if the node didn't take it. */
  async #follow(device: Device, node: string, ms: number): Promise<boolean> {
    const { cluster } = this.#asker;
    const watched = await this.#crews.watch(node, device.person.name, CREWS);
    const before = this.#knownAt(node);
    const path = `/v1/changes?bucket=${PROMISED}${device.since === null ? "" : `&since=${device.since}`}`;
    const headers = { accept: "application/x-ndjson", ...bearer(device.jwt) };
    const response = await cluster
      .request(node, { method: "GET", path, headers }, { timeoutMs: 5_000 })
      .catch(() => null);
    const possible = watched();
    const rules = response && this.#rulesOf(device, node, before, response.status);
    const reader = response?.body?.getReader();
    const over = cluster.kernel.sleep(ms).then(() => null);
    const isTaken = rules !== null && response?.status === 200;
    for (let text = ""; isTaken && reader;) {
      const next = await Promise.race([reader.read().catch(() => null), over]);
      if (next === null || next.done) break;
      const lines = (text + Buffer.from(next.value).toString()).split("\n");
      text = lines.pop() ?? "";
      for (const line of lines) if (line !== "") this.#take(device, { ...possible, rules }, line);
    }
    void reader?.cancel().catch(() => {}); // it may be broken already
    return isTaken;
  }

  #take(device: Device, basis: Basis, line: string): void {
    const { kind, token, data } = JSON.parse(line);
    if (kind === "snapshot") device.copy.clear();
    if (kind === "snapshot" || kind === "token") device.since = token ?? null;
    if (kind === "record") device.copy.add(data.key);
    if (kind === "deleted") device.copy.delete(data.key);
    this.#mustBeOwn(device, basis, kind === "token" ? device.copy : keysIn(line), "a stream of changes");
  }

  /** All nodes have the same: each person must now find all records that the rules cover. */
  async check(violations: Violations): Promise<void> {
    const { cluster, nodes, rng } = this.#asker;
    for (const device of this.#devices) {
      const node = pick(nodes, rng);
      const known = this.#knownAt(node);
      const { items } = (await cluster.getJson(node, ALL)) as { items: { key: string }[] };
      const person = { ...device.person, crews: await this.#crews.of(node, device.person.name) };
      const own = items.map(({ key }) => key).filter((key) => known && mayDo(known.rules, person, "read", key));
      this.#signIn(device, node);
      const listed = await this.#many(device, node, ALL);
      this.#signIn(device, node);
      const copied = (await this.#follow(device, node, FOLLOW_MS)) ? [...device.copy].sort() : null;
      if (this.#knownAt(node)?.version !== known?.version) continue;
      for (const [what, keys] of Object.entries({ listed, copied }))
        if (keys && keys.join() !== own.join())
          this.#note(
            "rules show all that they cover",
            `${device.person.name} has ${what} ${keys} at ${node}, not ${own}`,
          );
    }
    for (const [invariant, text] of this.#wrong) violations.add(invariant, text);
  }
}

interface Device {
  readonly person: Signed;
  /** Empty once a node has refused it. */
  jwt: string;
  madeMs: number;
  /** The keys that streams of changes have told, and the token from which they go on. */
  readonly copy: Set<string>;
  since: string | null;
}

const ALL = `/v1/kv/${PROMISED}?limit=1000`;
const LISTS = [
  ALL,
  `/v1/kv/${PROMISED}?prefix=files/&limit=2&values`,
  `/v1/export?bucket=${PROMISED}`,
  "/v1/conflicts",
];

function keysIn(text: string): string[] {
  return [...text.matchAll(/"key":"([^"]*)"/g)].map(([, key = ""]) => key);
}
