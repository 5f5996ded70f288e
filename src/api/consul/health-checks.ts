import { ignoreTransient } from "../../db/api.ts";
import { Pace } from "../../runtime/async/pace.ts";
import type { Timer } from "../../runtime/env/env.ts";
import { type GatewayParts, inBackground } from "../gateway/gateway.ts";
import type { Agent, CheckRuntime } from "./agent.ts";
import type { CatalogSync } from "./catalog-sync.ts";
import { CheckQueue, type Job } from "./check-queue.ts";
import { type Check, type Instance, isMaintenance, removeAfterMsOf } from "./instance.ts";
import type { Probes, Result } from "./probes.ts";
import { OUTPUT_CHARS_MAX } from "./registration.ts";

const TICK_MS = 200;
/** Records that nobody should own any more are looked for this often. */
const TIDY_EVERY_MS = 5_000;
/** A probe that took this long waits with the slow ones next time. */
const SLOW_MS = 1_000;
/** A probe is late when it has waited for so many intervals, and for as long as the probes before it may hang by default. */
const LATE = { intervals: 3, moreMs: 10_000 } as const;
const LOG_EVERY_MS = 60_000;
/** As long as Consul keeps the instances of a node that doesn't come back. */
export const ORPHAN_MS = 72 * 3_600_000;
const CONFIRM_MS = 3_000;
/** After so long without the whole catalog, heartbeats may have failed for that reason. */
const OUTAGE_MS = 1_000;

const EXPIRED: Result = { status: "critical", output: "TTL expired" };
/** Not critical: the instance may be well, and must not be removed for what others do. */
const NOT_RUN: Result = { status: "warning", output: "this check is overdue: its node is busy with other checks" };

/** Runs the checks of the instances that this node owns, and removes instances that are over. */
export class HealthChecks {
  readonly #parts: GatewayParts;
  readonly #directory: CatalogSync;
  readonly #agent: Agent;
  readonly #probes: Probes;
  readonly #queue: CheckQueue;
  readonly #probing = new Set<AbortController>();
  /** Instances whose record is getting this node's address. */
  readonly #moving = new Set<Instance>();
  #timer: Timer | undefined;
  #wholeAtMs = Number.NEGATIVE_INFINITY;
  #tidyAtMs = Number.NEGATIVE_INFINITY;
  #loggedMs = Number.NEGATIVE_INFINITY;

  constructor(parts: GatewayParts, directory: CatalogSync, agent: Agent, probes: Probes) {
    this.#parts = parts;
    this.#directory = directory;
    this.#agent = agent;
    this.#probes = probes;
    const pace = new Pace(parts.env);
    this.#queue = new CheckQueue((work) => this.#run(pace.run(work)));
  }

  start(): void {
    const { env, replica } = this.#parts;
    this.#timer = env.timers.after(TICK_MS, () => {
      if (replica.readiness.check().ready) this.#tick(env.clock.monotonicMs());
      this.start();
    });
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#queue.offer([]);
    for (const probe of this.#probing) probe.abort();
  }

  #tick(nowMs: number): void {
    if (!this.#directory.mirror.isWhole) {
      this.#pause(nowMs);
      return;
    }
    this.#wholeAtMs = nowMs;
    const owned = this.#directory.catalog.ownedBy(this.#agent.node);
    this.#agent.keepOnly(owned);
    const jobs = this.#agent.misplaced(owned).flatMap((instance) => this.#moveOf(instance));
    for (const instance of owned)
      for (const check of instance.checks) {
        const pulse = this.#agent.pulseOf(instance, check);
        pulse.criticalSinceMs = check.status === "critical" ? (pulse.criticalSinceMs ?? nowMs) : null;
        if (!pulse.isBusy && !isMaintenance(check)) jobs.push(...this.#jobsFor(instance, check, pulse, nowMs));
      }
    this.#queue.offer(jobs);
    if (nowMs < this.#tidyAtMs) return;
    this.#tidyAtMs = Number.POSITIVE_INFINITY;
    this.#run(
      this.#tidy(owned).finally(() => {
        this.#tidyAtMs = nowMs + TIDY_EVERY_MS;
      }),
    );
  }

  /** As after a start, each status then holds for one time to live. Otherwise all instances would fail when their home is back. */
  #pause(nowMs: number): void {
    this.#queue.offer([]);
    if (nowMs - this.#wholeAtMs >= OUTAGE_MS) this.#agent.keepOnly([]);
    void this.#directory.loaded().catch(ignoreTransient);
  }

  #run(work: Promise<void>): void {
    inBackground(this.#parts.env, "services.not-written", work);
  }

  #moveOf(instance: Instance): Job[] {
    const take = (): boolean => !this.#moving.has(instance) && Boolean(this.#moving.add(instance));
    const run = (): Promise<void> => this.#agent.move(instance).finally(() => this.#moving.delete(instance));
    return [{ lane: "write", dueMs: 0, take, run }];
  }

  #jobsFor(instance: Instance, check: Check, pulse: CheckRuntime, nowMs: number): Job[] {
    const agent = this.#agent;
    const isOver = nowMs - (pulse.criticalSinceMs ?? nowMs) >= removeAfterMsOf(check);
    if (nowMs < pulse.dueMs && !isOver) return [];
    const write = (work: () => Promise<void>): Job => this.#jobOf("write", pulse, work);
    const remove = (): Promise<void> =>
      agent.remove(null, instance, "a check was critical for too long", (now) => now === instance);
    if (check.kind === "ttl") {
      if (isOver) return [write(remove)];
      if (check.status === "critical" && check.output !== "") return [];
      // A heartbeat may come before the instance's turn does.
      return [write(() => agent.note(null, instance, check, ({ dueMs }) => (dueMs <= nowMs ? EXPIRED : null)))];
    }
    // Only a check that has just failed again may remove its instance. One that waits may be well by now.
    if (isOver && nowMs < pulse.dueMs) return [write(remove)];
    pulse.waitingSinceMs ??= nowMs;
    const probe = this.#jobOf(pulse.isSlow ? "slow" : "quick", pulse, () => this.#probe(instance, check, pulse));
    const isLate = nowMs - pulse.waitingSinceMs > LATE.intervals * check.everyMs + LATE.moreMs;
    if (!isLate || check.status !== "passing") return [probe];
    if (nowMs - this.#loggedMs >= LOG_EVERY_MS) {
      this.#loggedMs = nowMs;
      const named = this.#directory.mirror.isOutside ? {} : { check: check.id };
      this.#parts.env.log.warn("services.checks-overdue", { ...named, probes: this.#probing.size });
    }
    return [probe, write(() => agent.note(null, instance, check, () => NOT_RUN))];
  }

  /** A check has one job at a time. */
  #jobOf(lane: Job["lane"], pulse: CheckRuntime, work: () => Promise<void>): Job {
    const { dueMs } = pulse;
    const take = (): boolean => {
      if (pulse.isBusy || pulse.dueMs !== dueMs) return false;
      pulse.isBusy = true;
      return true;
    };
    const run = async (): Promise<void> => {
      try {
        if (this.#timer) await work();
      } finally {
        pulse.isBusy = false;
      }
    };
    return { lane, dueMs, take, run };
  }

  async #probe(instance: Instance, check: Check, pulse: CheckRuntime): Promise<void> {
    const { clock } = this.#parts.env;
    const [probe, startedMs] = [new AbortController(), clock.monotonicMs()];
    this.#probing.add(probe);
    const { status, output } = await this.#probes.run(check, probe.signal);
    this.#probing.delete(probe);
    pulse.isSlow = clock.monotonicMs() - startedMs >= SLOW_MS;
    pulse.dueMs = (pulse.isSlow ? clock.monotonicMs() : startedMs) + check.everyMs;
    pulse.waitingSinceMs = null;
    // A probe that this node's own stop ended says nothing about the service.
    if (this.#timer)
      await this.#agent.note(null, instance, check, () => ({ status, output: output.slice(0, OUTPUT_CHARS_MAX) }));
  }

  /** Several nodes may delete the same record of a former member, which does no harm. */
  async #tidy(owned: readonly Instance[]): Promise<void> {
    const { catalog, roster } = this.#directory;
    await this.#directory.loaded();
    const isReplaced = (instance: Instance): boolean => catalog.isReplaced(instance);
    for (const instance of owned.filter(isReplaced))
      await this.#agent.remove(null, instance, "another node owns it", isReplaced);
    for (const node of catalog.owners()) {
      const { isRemoved, strangerSinceMs } = roster.of(node);
      if (isRemoved)
        for (const one of catalog.ownedBy(node)) await this.#agent.remove(null, one, "its node was removed");
      else if (strangerSinceMs !== null) await this.#removeOrphans(node, strangerSinceMs);
    }
  }

  /** The instances of a node that is no member count as critical. They wait for a while, because a node with that id may still join. */
  async #removeOrphans(node: string, sinceMs: number): Promise<void> {
    const { env, plane } = this.#parts;
    const forMs = env.clock.monotonicMs() - sinceMs;
    const over = this.#directory.catalog
      .ownedBy(node)
      .filter(({ checks }) => forMs >= Math.min(ORPHAN_MS, ...checks.map(removeAfterMsOf)));
    if (over.length === 0) return;
    // This node's list of members may be old.
    await plane.read(CONFIRM_MS);
    const isOrphan = (): boolean => plane.state?.members.has(node) === false;
    for (const instance of over) await this.#agent.remove(null, instance, "its node is no member", isOrphan);
  }
}
