import { clientAddressOf, type PlainChange, REMOVE_ALL, type Writer } from "../../db/api.ts";
import { InputError } from "../../kernel/assert.ts";
import { compareText } from "../../kernel/bytes.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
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
/** If only a check's output changes, and not its status, the instance is written at most this often. */
const OUTPUT_EVERY_MS = 300_000;

/** Limits concurrent writes: those of one group commit are planned and applied to the catalog in one turn, and each may have 64 KiB. */
const COMMITS_MAX = 16;

const NAMESAKES_MAX = 10_000;

/** The state of a check that its owner keeps only in memory. Times are monotonic. */
export interface CheckRuntime {
  /** When the TTL expires, or the next probe begins. */
  dueMs: number;
  writtenMs: number;
  criticalSinceMs: number | null;
  /** Since when a due probe has been waiting for a free slot. */
  waitingSinceMs: number | null;
  isSlow: boolean;
  isBusy: boolean;
}

export interface RegisterOptions {
  /** The address of the client that registers. */
  readonly host: string | undefined;
  /** If false, existing checks that the registration doesn't name are kept, as with Consul. */
  readonly replacesChecks: boolean;
}

const removalOf = (instance: Instance, reason: string): PlainChange => ({
  bucket: BUCKET,
  key: keyOf(instance),
  ops: REMOVE_ALL,
  reason,
});

const isSameCheck = (a: Check, b: Check): boolean => a.id === b.id && a.kind === b.kind && a.target === b.target;

/** Writes the service instances that this node owns. Changes to one id are serialized, so that no check result undoes a deregistration. */
export class Agent {
  readonly #parts: GatewayParts;
  readonly #directory: CatalogSync;
  readonly #locks = new Map<string, { readonly turns: Mutex; users: number }>();
  readonly #commits = new Semaphore(COMMITS_MAX);
  /** By the instance's id, then the check's. */
  readonly #runtimes = new Map<string, Map<string, CheckRuntime>>();
  /** The ids of new instances that are being written. */
  readonly #pendingIds = new Set<string>();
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

  /** Waits until this node has caught up, because a node with stale data would bring back deleted instances. */
  async ready(): Promise<void> {
    await this.#parts.db.rows.everywhere.mustBeReadable();
    await this.#directory.loaded();
  }

  async #withLock<T>(id: string, work: () => Promise<T>): Promise<T> {
    const lock = this.#locks.get(id) ?? { turns: new Mutex(), users: 0 };
    this.#locks.set(id, lock);
    lock.users += 1;
    try {
      // A catalog that has lost its change feed may be missing the previous write.
      return await lock.turns.run(() => this.#directory.loaded().then(work));
    } finally {
      if (--lock.users === 0) this.#locks.delete(id);
    }
  }

  async #write(writer: Writer, changes: readonly PlainChange[]): Promise<void> {
    await this.#directory.mirror.write(writer, changes, this.#commits);
  }

  /** Returns a check's in-memory state. After a restart, the stored status stays valid for one TTL. */
  runtimeOf({ id }: Instance, check: Check): CheckRuntime {
    const runtimes = this.#runtimes.get(id) ?? new Map<string, CheckRuntime>();
    let runtime = runtimes.get(check.id);
    if (runtime) return runtime;
    const nowMs = this.#parts.env.clock.monotonicMs();
    const dueMs = nowMs + (check.kind === "ttl" ? check.everyMs : 0);
    runtime = { dueMs, writtenMs: nowMs, criticalSinceMs: null, waitingSinceMs: null, isSlow: false, isBusy: false };
    this.#runtimes.set(id, runtimes.set(check.id, runtime));
    return runtime;
  }

  /** Forgets the checks of instances that this node no longer owns. */
  keepOnly(owned: readonly Instance[]): void {
    if (this.#runtimes.size === 0) return;
    const ids = new Set(owned.map(({ id }) => id));
    for (const id of this.#runtimes.keys()) if (!ids.has(id)) this.#runtimes.delete(id);
  }

  /** Replaces this node's instance with the same id, and the same instance at other nodes. A check that stays the same keeps its status. */
  register(writer: Writer, registration: Registration, { host, replacesChecks }: RegisterOptions): Promise<void> {
    return this.#withLock(registration.id, async () => {
      const { env } = this.#parts;
      const requested: Instance = { layout: 1, ...registration, ...this.#site, host, registeredMs: 0 };
      const identity = identityOf(requested);
      const old = this.#directory.catalog
        .withId(requested.id)
        .filter((other) => other.node === this.node || identityOf(other) === identity);
      const ownInstance = old.find(({ node }) => node === this.node);
      const checks = checksAfter(requested, old, replacesChecks);
      // Clients re-register periodically, in case their node has forgotten them. An unchanged registration writes nothing.
      const { registeredMs: lastMs = 0, createdMs: firstMs } = ownInstance ?? {};
      if (
        ownInstance &&
        old.length === 1 &&
        isEqual({ ...requested, checks, registeredMs: lastMs, createdMs: firstMs }, ownInstance)
      )
        return;
      const registeredMs = Math.max(env.clock.wallMs(), ...old.map((other) => other.registeredMs + 1));
      const createdMs =
        old.length > 0 ? Math.min(...old.map((other) => other.createdMs ?? other.registeredMs)) : undefined;
      const key = keyOf(requested);
      const removals = old
        .filter((other) => keyOf(other) !== key)
        .map((other) => removalOf(other, `registered at ${this.node}`));
      this.#mustBeFree(requested);
      if (!ownInstance) this.#reserveSlot(requested.id);
      try {
        const ops = opsToStore({ ...requested, checks, registeredMs, createdMs });
        await this.#write(writer, [{ bucket: BUCKET, key, ops }, ...removals]);
      } finally {
        this.#pendingIds.delete(requested.id);
      }
      this.#runtimes.delete(requested.id);
      this.#namesakes.delete(identity);
    });
  }

  get #site(): Pick<Instance, "node" | "nodeAddress" | "datacenter"> {
    return { node: this.node, nodeAddress: this.address, datacenter: this.#parts.replica.region };
  }

  /** Names and ids may contain slashes, so two different instances can have the same key. */
  #mustBeFree(requested: Instance): void {
    const other = this.#directory.catalog.at(keyOf(requested));
    if (other && other.id !== requested.id)
      throw new InputError("key-in-use", `an instance of ${other.name} has the key ${keyOf(other)}: choose another id`);
  }

  #reserveSlot(id: string): void {
    const { catalog } = this.#directory;
    const free = OWNED_MAX - catalog.countOwnedBy(this.node);
    // A write that is still waiting for other nodes is already in the catalog, and must not be counted twice.
    const isCounted = (id: string): boolean => catalog.withId(id).some(({ node }) => node === this.node);
    if (this.#pendingIds.size >= free && [...this.#pendingIds].filter((id) => !isCounted(id)).length >= free)
      throw new InputError(
        "too-large",
        `a node owns at most ${OWNED_MAX} instances of services: register at another node`,
      );
    this.#pendingIds.add(id);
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

  /** Returns those of this node's instances that record an address or a region which the node no longer has. */
  misplaced(owned: readonly Instance[]): Instance[] {
    if (owned.length === 0) return [];
    const { nodeAddress, datacenter } = this.#site;
    return owned.filter(
      (other) =>
        (other.nodeAddress !== nodeAddress || other.datacenter !== datacenter) &&
        !this.#directory.catalog.isReplaced(other),
    );
  }

  /** Writes this node's address and region into one of its instances. */
  move(instance: Instance): Promise<void> {
    return this.#change(null, instance, (current) => {
      if (this.misplaced([current]).length === 0) return null;
      const { registeredMs, createdMs = registeredMs } = current;
      const host = current.host === current.nodeAddress ? this.address : current.host;
      return { ...current, ...this.#site, host, createdMs, registeredMs: registeredMs + 1 };
    });
  }

  /** @param reason null ends the maintenance */
  maintain(writer: Writer, instance: Instance, reason: string | null): Promise<void> {
    return this.#change(writer, instance, (current) => {
      if (current.checks.some(isMaintenance) === (reason !== null)) return null;
      if (reason === null) return { ...current, checks: current.checks.filter((check) => !isMaintenance(check)) };
      if (current.checks.length >= CHECKS_MAX)
        throw new InputError(
          "bad-service",
          `maintenance counts as a check, and the instance has ${CHECKS_MAX} already`,
        );
      const changedMs = this.#parts.env.clock.wallMs();
      return { ...current, checks: [...current.checks, { ...maintenanceOf(current, reason), changedMs }] };
    });
  }

  /** @param update called under the instance's lock, with the current instance; returns null if there is nothing to write */
  #change(writer: Writer, instance: Instance, update: (current: Instance) => Instance | null): Promise<void> {
    return this.#withLock(instance.id, async () => {
      const current = this.#directory.catalog.at(keyOf(instance));
      if (!current && writer) throw new InputError("not-found", `Unknown service ID ${JSON.stringify(instance.id)}`);
      const changed = current && update(current);
      if (changed) await this.#write(writer, [{ bucket: BUCKET, key: keyOf(changed), ops: opsToStore(changed) }]);
    });
  }

  /** True if another host's instance has the same id as one that was removed here. A repeated command must not reach that instance. */
  isNamesake(instance: Instance): boolean {
    return this.#namesakes.has(identityOf(instance));
  }

  /** @param isDue called under the instance's lock, with the current instance */
  remove(writer: Writer, instance: Instance, reason: string, isDue = (_: Instance): boolean => true): Promise<void> {
    return this.#withLock(instance.id, async () => {
      const { catalog } = this.#directory;
      const current = catalog.at(keyOf(instance));
      if (!current || !isDue(current)) return;
      const others = current.node === this.node ? catalog.withId(current.id).map(identityOf) : [];
      for (const other of others) if (other !== identityOf(current)) this.#namesakes.set(other, true, 1);
      await this.#write(writer, [removalOf(current, reason)]);
    });
  }

  /** Handles a heartbeat of a TTL check. It causes no write, unless it changes the status. */
  heartbeat(writer: Writer, instance: Instance, checkId: string, result: Result): Promise<void> {
    const check = instance.checks.find(({ id }) => id === checkId);
    if (check?.kind !== "ttl" || isMaintenance(check))
      throw new ProblemError("not-ttl", `check ${JSON.stringify(checkId)} has no TTL: its node runs it`);
    this.runtimeOf(instance, check).dueMs = this.#parts.env.clock.monotonicMs() + check.everyMs;
    return this.recordResult(writer, instance, check, () => result);
  }

  /** Records a check's result. @param resultOf called under the instance's lock; returns null if there is no longer a result to record */
  recordResult(
    writer: Writer,
    instance: Instance,
    check: Check,
    resultOf: (runtime: CheckRuntime) => Result | null,
  ): Promise<void> {
    return this.#withLock(instance.id, async () => {
      const current = this.#directory.catalog.at(keyOf(instance));
      const stored = current?.checks.find((other) => isSameCheck(other, check));
      if (!current || !stored) return;
      const runtime = this.runtimeOf(current, stored);
      const result = resultOf(runtime);
      const nowMs = this.#parts.env.clock.monotonicMs();
      if (!result) return;
      // A check starts as critical, so the reason for its first failure arrives without a status change.
      const isFirstReason = stored.output === "" && result.status !== "passing";
      const isOutputDue =
        result.output !== stored.output && (isFirstReason || nowMs - runtime.writtenMs >= OUTPUT_EVERY_MS);
      if (result.status === stored.status && !isOutputDue) return;
      const changedMs = Math.max(this.#parts.env.clock.wallMs(), (stored.changedMs ?? 0) + 1, current.registeredMs + 1);
      const checks = current.checks.map((other) => (other === stored ? { ...other, ...result, changedMs } : other));
      await this.#write(writer, [{ bucket: BUCKET, key: keyOf(current), ops: opsToStore({ ...current, checks }) }]);
      runtime.writtenMs = nowMs;
    });
  }
}

/** The checks of an instance after a registration. Throws InputError. */
function checksAfter(requested: Instance, old: readonly Instance[], replacesChecks: boolean): Check[] {
  const previousChecks = old.toSorted((a, b) => b.registeredMs - a.registeredMs).map(({ checks }) => checks);
  const named = requested.checks.map((check) => {
    const { status, output, changedMs } = previousChecks.flat().find((other) => isSameCheck(other, check)) ?? check;
    return { ...check, status, output, changedMs };
  });
  const kept = replacesChecks
    ? []
    : (previousChecks[0] ?? []).filter(({ id }) => !named.some((other) => other.id === id));
  if (named.length + kept.length <= CHECKS_MAX) return [...named, ...kept];
  const detail = `with its earlier checks, the instance would have more than ${CHECKS_MAX}: send ?replace-existing-checks=true`;
  throw new InputError("bad-service", detail);
}

function isEqual(a: Instance, b: Instance): boolean {
  const inOrder = (_: string, value: unknown): unknown => {
    if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
    return Object.fromEntries(Object.entries(value).sort(([x], [y]) => compareText(x, y)));
  };
  return JSON.stringify(a, inOrder) === JSON.stringify(b, inOrder);
}
