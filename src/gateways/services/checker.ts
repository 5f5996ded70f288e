import type { Timer } from "../../world/world.ts";
import { type GatewayParts, inBackground } from "../port/gateway.ts";
import type { Agent, Pulse } from "./agent.ts";
import type { Directory } from "./directory.ts";
import type { Check, Instance } from "./instance.ts";
import type { Probes, Result } from "./probes.ts";
import { OUTPUT_CHARS_MAX } from "./registration.ts";

const TICK_MS = 200;
/** Records that nobody should own any more are looked for this often. */
const TIDY_EVERY_MS = 5_000;
/** Further probes begin when these have ended. */
const PROBES_MAX = 256;

/** Runs the checks of the instances that this node owns, and removes instances that are over. */
export class Checker {
  readonly #parts: GatewayParts;
  readonly #directory: Directory;
  readonly #agent: Agent;
  readonly #probes: Probes;
  readonly #probing = new Set<AbortController>();
  #timer: Timer | undefined;
  #tidiedMs = Number.NEGATIVE_INFINITY;

  constructor(parts: GatewayParts, directory: Directory, agent: Agent, probes: Probes) {
    this.#parts = parts;
    this.#directory = directory;
    this.#agent = agent;
    this.#probes = probes;
  }

  start(): void {
    const { api, world } = this.#parts;
    this.#timer = world.timers.after(TICK_MS, () => {
      if (api.replica.readiness.check().ready) this.#tick(world.clock.monotonicMs());
      this.start();
    });
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    for (const probe of this.#probing) probe.abort();
  }

  #tick(nowMs: number): void {
    const owned = this.#directory.catalog.ownedBy(this.#agent.node);
    this.#agent.keepOnly(owned);
    for (const instance of owned)
      for (const check of instance.checks) {
        const pulse = this.#agent.pulseOf(instance, check);
        pulse.criticalSinceMs = check.status === "critical" ? (pulse.criticalSinceMs ?? nowMs) : null;
        const work = pulse.isBusy ? null : this.#workFor(instance, check, pulse, nowMs);
        if (!work) continue;
        pulse.isBusy = true;
        this.#run(
          work.finally(() => {
            pulse.isBusy = false;
          }),
        );
      }
    if (nowMs - this.#tidiedMs < TIDY_EVERY_MS) return;
    this.#tidiedMs = nowMs;
    this.#run(this.#tidy(owned));
  }

  #run(work: Promise<void>): void {
    inBackground(this.#parts.world, "services.not-written", work);
  }

  #workFor(instance: Instance, check: Check, pulse: Pulse, nowMs: number): Promise<void> | null {
    const agent = this.#agent;
    if (check.removeAfterMs !== null && nowMs - (pulse.criticalSinceMs ?? nowMs) >= check.removeAfterMs)
      return agent.remove(null, instance, "a check was critical for too long", (now) => now === instance);
    if (nowMs < pulse.dueMs) return null;
    if (check.kind !== "ttl")
      return this.#probing.size < PROBES_MAX ? this.#probe(instance, check, pulse, nowMs) : null;
    const expired: Result = { status: "critical", output: "TTL expired" };
    // A heartbeat may come before the instance's turn does.
    return check.status === "critical"
      ? null
      : agent.note(null, instance, check, ({ dueMs }) => (dueMs <= nowMs ? expired : null));
  }

  async #probe(instance: Instance, check: Check, pulse: Pulse, nowMs: number): Promise<void> {
    pulse.dueMs = nowMs + check.everyMs;
    const probe = new AbortController();
    this.#probing.add(probe);
    const { status, output } = await this.#probes.run(check, probe.signal);
    this.#probing.delete(probe);
    // A probe that this node's own stop ended says nothing about the service.
    if (this.#timer)
      await this.#agent.note(null, instance, check, () => ({ status, output: output.slice(0, OUTPUT_CHARS_MAX) }));
  }

  /** Several nodes may delete the same record of a removed member, which does no harm. */
  async #tidy(owned: readonly Instance[]): Promise<void> {
    const directory = this.#directory;
    const { catalog } = directory;
    await directory.loaded();
    const isReplaced = (instance: Instance): boolean => catalog.isReplaced(instance);
    for (const instance of owned.filter(isReplaced))
      await this.#agent.remove(null, instance, "another node owns it", isReplaced);
    for (const node of this.#parts.api.plane.state?.removed.ids.keys() ?? [])
      for (const instance of directory.isRemoved(node) ? catalog.ownedBy(node) : [])
        await this.#agent.remove(null, instance, "its node was removed");
  }
}
