import { clientAddressOf } from "../../http/api/control.ts";
import { mustBeReadable } from "../../http/api/readable.ts";
import { ProblemError } from "../../http/call/problem.ts";
import { InputError } from "../../kernel/assert.ts";
import { compareText } from "../../kernel/bytes.ts";
import { Turns } from "../../storage/turns.ts";
import type { GatewayParts } from "../port/gateway.ts";
import { type Change, REMOVE_ALL, type Writer } from "../port/records.ts";
import type { Directory } from "./directory.ts";
import { addressOf, BUCKET, type Check, type Instance, identityOf, keyOf, opsToStore } from "./instance.ts";
import type { Result } from "./probes.ts";
import type { Registration } from "./registration.ts";

export const OWNED_MAX = 2_000;
/** An output that changes alone is written at most this often. */
const OUTPUT_EVERY_MS = 300_000;

/** What the owner knows of a check and doesn't write. Times are monotonic. */
export interface Pulse {
  /** When the time to live ends, or the next probe begins. */
  dueMs: number;
  writtenMs: number;
  criticalSinceMs: number | null;
  isBusy: boolean;
}

const removalOf = (instance: Instance, reason: string): Change => ({
  bucket: BUCKET,
  key: keyOf(instance),
  ops: REMOVE_ALL,
  reason,
});

const isSameCheck = (a: Check, b: Check): boolean => a.id === b.id && a.kind === b.kind && a.target === b.target;

/** Writes the instances that this node owns. Changes of one id take turns, so that no result of a check undoes a deregistration. */
export class Agent {
  readonly #parts: GatewayParts;
  readonly #directory: Directory;
  readonly #turns = new Map<string, { readonly turns: Turns; users: number }>();
  /** By the instance's id, then the check's. */
  readonly #pulses = new Map<string, Map<string, Pulse>>();

  constructor(parts: GatewayParts, directory: Directory) {
    this.#parts = parts;
    this.#directory = directory;
  }

  get node(): string {
    return this.#parts.api.replica.node;
  }

  get address(): string {
    const { api } = this.#parts;
    return clientAddressOf(api, this.node)?.host ?? api.config.client.advertise.host;
  }

  /** A node with old data would bring back instances that are gone. */
  async ready(): Promise<void> {
    await mustBeReadable(this.#parts.api);
    await this.#directory.loaded();
  }

  async #inTurn<T>(id: string, work: () => Promise<T>): Promise<T> {
    const line = this.#turns.get(id) ?? { turns: new Turns(), users: 0 };
    this.#turns.set(id, line);
    line.users += 1;
    try {
      return await line.turns.run(work);
    } finally {
      if (--line.users === 0) this.#turns.delete(id);
    }
  }

  /** After a start, the stored status of a check holds for one time to live. */
  pulseOf({ id }: Instance, check: Check): Pulse {
    const pulses = this.#pulses.get(id) ?? new Map<string, Pulse>();
    let pulse = pulses.get(check.id);
    if (pulse) return pulse;
    const nowMs = this.#parts.world.clock.monotonicMs();
    const dueMs = nowMs + (check.kind === "ttl" ? check.everyMs : 0);
    pulse = { dueMs, writtenMs: nowMs, criticalSinceMs: null, isBusy: false };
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
  register(writer: Writer, registration: Registration): Promise<void> {
    return this.#inTurn(registration.id, async () => {
      const { api, records } = this.#parts;
      const { catalog } = this.#directory;
      const own = { node: this.node, nodeAddress: this.address, datacenter: api.replica.region };
      const asked: Instance = { layout: 1, ...registration, ...own, registeredMs: 0 };
      const old = catalog
        .withId(asked.id)
        .filter((one) => one.node === this.node || identityOf(one) === identityOf(asked));
      const mine = old.find(({ node }) => node === this.node);
      if (!mine && catalog.ownedBy(this.node).length >= OWNED_MAX)
        throw new InputError(
          "too-large",
          `a node owns at most ${OWNED_MAX} instances of services: register at another node`,
        );
      const checks = asked.checks.map((check) => {
        const { status, output } = old.flatMap((one) => one.checks).find((one) => isSameCheck(one, check)) ?? check;
        return { ...check, status, output };
      });
      // Clients register again and again, in case that their node has forgotten them.
      if (mine && old.length === 1 && isEqual({ ...asked, checks, registeredMs: mine.registeredMs }, mine)) return;
      const registeredMs = Math.max(api.world.clock.wallMs(), ...old.map((one) => one.registeredMs + 1));
      const key = keyOf(asked);
      const removals = old
        .filter((one) => keyOf(one) !== key)
        .map((one) => removalOf(one, `registered at ${this.node}`));
      await records.write(writer, [
        { bucket: BUCKET, key, ops: opsToStore({ ...asked, checks, registeredMs }) },
        ...removals,
      ]);
      this.#pulses.delete(asked.id);
    });
  }

  /** Makes this node the owner of an instance whose owner can't be reached. Returns the instance as this node has it. */
  async takeOver(writer: Writer, instance: Instance): Promise<Instance> {
    const { name, id, port, tags, meta, weight, checks } = instance;
    await this.register(writer, { name, id, port, tags, meta, weight, checks, address: addressOf(instance) });
    return { ...instance, node: this.node };
  }

  /** @param isDue asked in the instance's turn, with the instance as it is then */
  remove(writer: Writer, instance: Instance, reason: string, isDue = (_: Instance): boolean => true): Promise<void> {
    return this.#inTurn(instance.id, async () => {
      const now = this.#directory.catalog.at(keyOf(instance));
      if (now && isDue(now)) await this.#parts.records.write(writer, [removalOf(now, reason)]);
    });
  }

  /** A heartbeat is no write, unless it changes the status. */
  beat(writer: Writer, instance: Instance, checkId: string, result: Result): Promise<void> {
    const check = instance.checks.find(({ id }) => id === checkId);
    if (check?.kind !== "ttl")
      throw new ProblemError("not-ttl", `check ${JSON.stringify(checkId)} has no TTL: its node runs it`);
    this.pulseOf(instance, check).dueMs = this.#parts.world.clock.monotonicMs() + check.everyMs;
    return this.note(writer, instance, check, () => result);
  }

  /** @param resultOf asked in the instance's turn; null if there is nothing to note any more */
  note(writer: Writer, instance: Instance, check: Check, resultOf: (pulse: Pulse) => Result | null): Promise<void> {
    return this.#inTurn(instance.id, async () => {
      const now = this.#directory.catalog.at(keyOf(instance));
      const stored = now?.checks.find((one) => isSameCheck(one, check));
      if (!now || !stored) return;
      const pulse = this.pulseOf(now, stored);
      const result = resultOf(pulse);
      const nowMs = this.#parts.world.clock.monotonicMs();
      const isOutputDue = result?.output !== stored.output && nowMs - pulse.writtenMs >= OUTPUT_EVERY_MS;
      if (!result || (result.status === stored.status && !isOutputDue)) return;
      const checks = now.checks.map((one) => (one === stored ? { ...one, ...result } : one));
      await this.#parts.records.write(writer, [
        { bucket: BUCKET, key: keyOf(now), ops: opsToStore({ ...now, checks }) },
      ]);
      pulse.writtenMs = nowMs;
    });
  }
}

function isEqual(a: Instance, b: Instance): boolean {
  const inOrder = (_: string, value: unknown): unknown => {
    if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
    return Object.fromEntries(Object.entries(value).sort(([x], [y]) => compareText(x, y)));
  };
  return JSON.stringify(a, inOrder) === JSON.stringify(b, inOrder);
}
