import { InputError } from "../../core/kernel/assert.ts";
import { compareText } from "../../core/kernel/bytes.ts";
import { LruMap } from "../../core/kernel/lru-map.ts";
import { ProblemError } from "../../core/kernel/problem-error.ts";
import { clientAddressOf, type PlainChange, REMOVE_ALL, type Writer } from "../../db/api.ts";
import { Mutex, Semaphore } from "../../storage/mutex.ts";
import type { GatewayParts } from "../gateway/gateway.ts";
import type { CatalogSync } from "./catalog-sync.ts";
import {
  addressOf,
  BUCKET,
  CHECKS_MAX,
  type Check,
  type Instance,
  identityOf,
  isMaintenance,
  keyOf,
  maintenanceOf,
  opsToStore,
} from "./instance.ts";
import type { Result } from "./probes.ts";
import type { Registration } from "./registration.ts";

export const OWNED_MAX = 2_000;
/** An output that changes alone is written at most this often. */
const OUTPUT_EVERY_MS = 300_000;

/** Writes that wait for the disk together are planned and taken into the catalog in one turn, and each may have 64 KiB. */
const COMMITS_MAX = 16;

const NAMESAKES_MAX = 10_000;

/** What the owner knows of a check and doesn't write. Times are monotonic. */
export interface CheckRuntime {
  /** When the time to live ends, or the next probe begins. */
  dueMs: number;
  writtenMs: number;
  criticalSinceMs: number | null;
  /** Since when a probe that is due has no place. */
  waitingSinceMs: number | null;
  isSlow: boolean;
  isBusy: boolean;
}

export interface RegisterOptions {
  /** The address of the client that registers. */
  readonly host: string | undefined;
  /** Without it, checks of the instance that the registration doesn't name stay, as with Consul. */
  readonly replacesChecks: boolean;
}

const removalOf = (instance: Instance, reason: string): PlainChange => ({
  bucket: BUCKET,
  key: keyOf(instance),
  ops: REMOVE_ALL,
  reason,
});

const isSameCheck = (a: Check, b: Check): boolean => a.id === b.id && a.kind === b.kind && a.target === b.target;

/** Writes the instances that this node owns. Changes of one id take turns, so that no result of a check undoes a deregistration. */
export class Agent {
  readonly #parts: GatewayParts;
  readonly #directory: CatalogSync;
  readonly #turns = new Map<string, { readonly turns: Mutex; users: number }>();
  readonly #commits = new Semaphore(COMMITS_MAX);
  /** By the instance's id, then the check's. */
  readonly #pulses = new Map<string, Map<string, CheckRuntime>>();
  /** The ids of new instances that are being written. */
  readonly #arriving = new Set<string>();
  /** The identities of other hosts' instances that had the same id as one that was removed here. */
  readonly #namesakes = new LruMap<string, true>(NAMESAKES_MAX);

  constructor(parts: GatewayParts, directory: CatalogSync) {
    this.#parts = parts;
    this.#directory = directory;
  }

  get node(): string {
    return this.#parts.replica.node;
  }

  get address(): string {
    const { config } = this.#parts;
    return clientAddressOf(this.#parts, this.node)?.host ?? config.client.advertise.host;
  }

  /** A node with old data would bring back instances that are gone. */
  async ready(): Promise<void> {
    await this.#parts.db.rows.everywhere.mustBeReadable();
    await this.#directory.loaded();
  }

  async #inTurn<T>(id: string, work: () => Promise<T>): Promise<T> {
    const line = this.#turns.get(id) ?? { turns: new Mutex(), users: 0 };
    this.#turns.set(id, line);
    line.users += 1;
    try {
      // A catalog that has lost its feed may lack what the last turn has written.
      return await line.turns.run(() => this.#directory.loaded().then(work));
    } finally {
      if (--line.users === 0) this.#turns.delete(id);
    }
  }

  async #write(writer: Writer, changes: readonly PlainChange[]): Promise<void> {
    await this.#directory.mirror.write(writer, changes, this.#commits);
  }

  /** After a start, the stored status of a check holds for one time to live. */
  pulseOf({ id }: Instance, check: Check): CheckRuntime {
    const pulses = this.#pulses.get(id) ?? new Map<string, CheckRuntime>();
    let pulse = pulses.get(check.id);
    if (pulse) return pulse;
    const nowMs = this.#parts.env.clock.monotonicMs();
    const dueMs = nowMs + (check.kind === "ttl" ? check.everyMs : 0);
    pulse = { dueMs, writtenMs: nowMs, criticalSinceMs: null, waitingSinceMs: null, isSlow: false, isBusy: false };
    this.#pulses.set(id, pulses.set(check.id, pulse));
    return pulse;
  }

  /** Forgets the checks of instances that this node no longer owns. */
  keepOnly(owned: readonly Instance[]): void {
    if (this.#pulses.size === 0) return;
    const ids = new Set(owned.map(({ id }) => id));
    for (const id of this.#pulses.keys()) if (!ids.has(id)) this.#pulses.delete(id);
  }

  /** Replaces this node's instance with the same id, and the same instance at other nodes. A check that stays the same keeps its status. */
  register(writer: Writer, registration: Registration, { host, replacesChecks }: RegisterOptions): Promise<void> {
    return this.#inTurn(registration.id, async () => {
      const { env } = this.#parts;
      const asked: Instance = { layout: 1, ...registration, ...this.#site, host, registeredMs: 0 };
      const identity = identityOf(asked);
      const old = this.#directory.catalog
        .withId(asked.id)
        .filter((one) => one.node === this.node || identityOf(one) === identity);
      const mine = old.find(({ node }) => node === this.node);
      const checks = checksAfter(asked, old, replacesChecks);
      // Clients register again and again, in case that their node has forgotten them.
      const { registeredMs: lastMs = 0, createdMs: firstMs } = mine ?? {};
      if (mine && old.length === 1 && isEqual({ ...asked, checks, registeredMs: lastMs, createdMs: firstMs }, mine))
        return;
      const registeredMs = Math.max(env.clock.wallMs(), ...old.map((one) => one.registeredMs + 1));
      const createdMs = old.length > 0 ? Math.min(...old.map((one) => one.createdMs ?? one.registeredMs)) : undefined;
      const key = keyOf(asked);
      const removals = old
        .filter((one) => keyOf(one) !== key)
        .map((one) => removalOf(one, `registered at ${this.node}`));
      this.#mustBeFree(asked);
      if (!mine) this.#takePlace(asked.id);
      try {
        const ops = opsToStore({ ...asked, checks, registeredMs, createdMs });
        await this.#write(writer, [{ bucket: BUCKET, key, ops }, ...removals]);
      } finally {
        this.#arriving.delete(asked.id);
      }
      this.#pulses.delete(asked.id);
      this.#namesakes.delete(identity);
    });
  }

  get #site(): Pick<Instance, "node" | "nodeAddress" | "datacenter"> {
    return { node: this.node, nodeAddress: this.address, datacenter: this.#parts.replica.region };
  }

  /** Names and ids may have slashes, so two instances can spell one key. */
  #mustBeFree(asked: Instance): void {
    const other = this.#directory.catalog.at(keyOf(asked));
    if (other && other.id !== asked.id)
      throw new InputError("key-in-use", `an instance of ${other.name} has the key ${keyOf(other)}: choose another id`);
  }

  #takePlace(id: string): void {
    const { catalog } = this.#directory;
    const free = OWNED_MAX - catalog.countOwnedBy(this.node);
    // A write that waits for other nodes is in the catalog already.
    const isCounted = (one: string): boolean => catalog.withId(one).some(({ node }) => node === this.node);
    if (this.#arriving.size >= free && [...this.#arriving].filter((one) => !isCounted(one)).length >= free)
      throw new InputError(
        "too-large",
        `a node owns at most ${OWNED_MAX} instances of services: register at another node`,
      );
    this.#arriving.add(id);
  }

  /** Makes this node the owner of an instance whose owner can't be reached. Returns the instance as this node has it. */
  async takeOver(writer: Writer, instance: Instance): Promise<Instance> {
    await this.register(
      writer,
      { ...instance, address: addressOf(instance) },
      { host: instance.host, replacesChecks: true },
    );
    return { ...instance, node: this.node };
  }

  /** Those of this node's instances that name an address or a region which it no longer has. */
  misplaced(owned: readonly Instance[]): Instance[] {
    if (owned.length === 0) return [];
    const { nodeAddress, datacenter } = this.#site;
    return owned.filter(
      (one) =>
        (one.nodeAddress !== nodeAddress || one.datacenter !== datacenter) && !this.#directory.catalog.isReplaced(one),
    );
  }

  /** Writes this node's address and region into one of its instances. */
  move(instance: Instance): Promise<void> {
    return this.#change(null, instance, (now) => {
      if (this.misplaced([now]).length === 0) return null;
      const { registeredMs, createdMs = registeredMs } = now;
      const host = now.host === now.nodeAddress ? this.address : now.host;
      return { ...now, ...this.#site, host, createdMs, registeredMs: registeredMs + 1 };
    });
  }

  /** @param reason null ends the maintenance */
  maintain(writer: Writer, instance: Instance, reason: string | null): Promise<void> {
    return this.#change(writer, instance, (now) => {
      if (now.checks.some(isMaintenance) === (reason !== null)) return null;
      if (reason === null) return { ...now, checks: now.checks.filter((check) => !isMaintenance(check)) };
      if (now.checks.length >= CHECKS_MAX)
        throw new InputError(
          "bad-service",
          `maintenance counts as a check, and the instance has ${CHECKS_MAX} already`,
        );
      const changedMs = this.#parts.env.clock.wallMs();
      return { ...now, checks: [...now.checks, { ...maintenanceOf(now, reason), changedMs }] };
    });
  }

  /** @param after asked in the instance's turn, with the instance as it is then; null if nothing is to be written */
  #change(writer: Writer, instance: Instance, after: (now: Instance) => Instance | null): Promise<void> {
    return this.#inTurn(instance.id, async () => {
      const now = this.#directory.catalog.at(keyOf(instance));
      if (!now && writer) throw new InputError("not-found", `Unknown service ID ${JSON.stringify(instance.id)}`);
      const changed = now && after(now);
      if (changed) await this.#write(writer, [{ bucket: BUCKET, key: keyOf(changed), ops: opsToStore(changed) }]);
    });
  }

  /** True for another host's instance, which a repeated order for a removed instance of this node must not reach. */
  isNamesake(instance: Instance): boolean {
    return this.#namesakes.has(identityOf(instance));
  }

  /** @param isDue asked in the instance's turn, with the instance as it is then */
  remove(writer: Writer, instance: Instance, reason: string, isDue = (_: Instance): boolean => true): Promise<void> {
    return this.#inTurn(instance.id, async () => {
      const { catalog } = this.#directory;
      const now = catalog.at(keyOf(instance));
      if (!now || !isDue(now)) return;
      const others = now.node === this.node ? catalog.withId(now.id).map(identityOf) : [];
      for (const other of others) if (other !== identityOf(now)) this.#namesakes.set(other, true, 1);
      await this.#write(writer, [removalOf(now, reason)]);
    });
  }

  /** A heartbeat is no write, unless it changes the status. */
  beat(writer: Writer, instance: Instance, checkId: string, result: Result): Promise<void> {
    const check = instance.checks.find(({ id }) => id === checkId);
    if (check?.kind !== "ttl" || isMaintenance(check))
      throw new ProblemError("not-ttl", `check ${JSON.stringify(checkId)} has no TTL: its node runs it`);
    this.pulseOf(instance, check).dueMs = this.#parts.env.clock.monotonicMs() + check.everyMs;
    return this.note(writer, instance, check, () => result);
  }

  /** @param resultOf asked in the instance's turn; null if there is nothing to note any more */
  note(
    writer: Writer,
    instance: Instance,
    check: Check,
    resultOf: (pulse: CheckRuntime) => Result | null,
  ): Promise<void> {
    return this.#inTurn(instance.id, async () => {
      const now = this.#directory.catalog.at(keyOf(instance));
      const stored = now?.checks.find((one) => isSameCheck(one, check));
      if (!now || !stored) return;
      const pulse = this.pulseOf(now, stored);
      const result = resultOf(pulse);
      const nowMs = this.#parts.env.clock.monotonicMs();
      if (!result) return;
      // A check begins as critical, so the reason of its first failure comes without a change of its status.
      const isFirstReason = stored.output === "" && result.status !== "passing";
      const isOutputDue =
        result.output !== stored.output && (isFirstReason || nowMs - pulse.writtenMs >= OUTPUT_EVERY_MS);
      if (result.status === stored.status && !isOutputDue) return;
      const changedMs = Math.max(this.#parts.env.clock.wallMs(), (stored.changedMs ?? 0) + 1, now.registeredMs + 1);
      const checks = now.checks.map((one) => (one === stored ? { ...one, ...result, changedMs } : one));
      await this.#write(writer, [{ bucket: BUCKET, key: keyOf(now), ops: opsToStore({ ...now, checks }) }]);
      pulse.writtenMs = nowMs;
    });
  }
}

/** The checks of an instance after a registration. Throws InputError. */
function checksAfter(asked: Instance, old: readonly Instance[], replacesChecks: boolean): Check[] {
  const before = old.toSorted((a, b) => b.registeredMs - a.registeredMs).map(({ checks }) => checks);
  const named = asked.checks.map((check) => {
    const { status, output, changedMs } = before.flat().find((one) => isSameCheck(one, check)) ?? check;
    return { ...check, status, output, changedMs };
  });
  const kept = replacesChecks ? [] : (before[0] ?? []).filter(({ id }) => !named.some((one) => one.id === id));
  if (named.length + kept.length <= CHECKS_MAX) return [...named, ...kept];
  const why = `with its earlier checks, the instance would have more than ${CHECKS_MAX}: send ?replace-existing-checks=true`;
  throw new InputError("bad-service", why);
}

function isEqual(a: Instance, b: Instance): boolean {
  const inOrder = (_: string, value: unknown): unknown => {
    if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
    return Object.fromEntries(Object.entries(value).sort(([x], [y]) => compareText(x, y)));
  };
  return JSON.stringify(a, inOrder) === JSON.stringify(b, inOrder);
}
