import type { Step } from "../../../core/metadata/holder-commands.ts";
import { formerSince, isInside } from "../../../core/metadata/homes.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { InputError } from "../../../kernel/assert.ts";
import { isBelowBaseLevel } from "../../../kernel/features.ts";
import type { NodeId } from "../../../kernel/ids.ts";
import type { ConflictChange } from "../../../replica/api.ts";
import { PeriodicTask } from "../../../runtime/async/periodic-task.ts";
import { closeAll } from "../../../storage/close-all.ts";
import { DiskFullError } from "../../../storage/store.ts";
import { type CommandRequest, OutcomeUnknown } from "../../control-plane/api.ts";
import { allShards, EVERYWHERE, holdersOf, type Shard } from "../shard-map.ts";
import { folderOf, shardInFolder, shardsFolder } from "./folders.ts";
import { Handoff, type HandoffStep } from "./handoff.ts";
import { HeldShard, roleIn, type ShardParts } from "./held-shard.ts";
import type { MemoryBudget } from "./memory-budget.ts";
import { fenceOf } from "./write-fence.ts";

// The shard manager: a reconciliation loop that makes the local shards match the committed holder table.

/** The reconciliation interval while a shard is waiting for something, and the normal interval. */
const BUSY_INTERVAL_MS = 250;
const INTERVAL_MS = 2_000;
const COMMIT_TIMEOUT_MS = 2_000;
/** Store errors that clear once disk space is available again. */
const DISK_FULL_SLUGS = new Set(["disk-full"]);
const ONLY_HERE = "its folder has writes that all holders have lost";

/** Manages this node's shards. It opens the shards that the holder table assigns to the node, reports when the node has joined or can
 *  leave, and erases the shards that the node has left. It does no work in a cluster without homes. */
export class Shards {
  readonly #parts: ShardParts;
  readonly #memoryBudget: MemoryBudget;
  readonly #handoffs = new Map<number, Handoff>();
  readonly #listeners: ((held: HeldShard) => void)[] = [];
  readonly #conflictListeners = new Set<(change: ConflictChange) => void>();
  #writesOfClosed = 0;
  readonly #reconcileTask: PeriodicTask;
  readonly #stopFollowing: () => void;
  /** Folders that were found at startup and are not open yet. Null before the first reconciliation. */
  #unopenedFolders: Map<number, Shard> | null = null;
  /** By name, the shards whose opening a full disk has interrupted. Each may have left a folder, which is erased only once it is open. */
  readonly #interrupted = new Map<string, Shard>();
  #reconciling: Promise<number> = Promise.resolve(0);
  #sharding: ControlState["sharding"];
  #isStopped = false;
  /** What each shard waits for, by its name. */
  readonly waits = new Map<string, string>();
  /** Saves the data that must outlive the folder of a shard whose home is gone. Resolves with false if that can't be done now. */
  salvage: (held: HeldShard) => Promise<boolean> = async () => true;

  constructor(parts: ShardParts, memoryBudget: MemoryBudget) {
    this.#parts = parts;
    this.#memoryBudget = memoryBudget;
    this.#reconcileTask = new PeriodicTask(parts.env, () => {
      this.#reconciling = this.#reconcileOrFail();
      return this.#reconciling;
    });
    this.#stopFollowing = parts.plane.onChange(() => this.#follow());
    this.#follow();
  }

  /** The open shard with this number, whatever this node's role is. */
  find(number: number): HeldShard | undefined {
    return this.#handoffs.get(number)?.held;
  }

  get all(): HeldShard[] {
    return [...this.#handoffs.values()].map(({ held }) => held);
  }

  /** True if this node has no folder of a shard, and the table gives it none. */
  get isEmpty(): boolean {
    const { state } = this.#parts.plane;
    if (!state?.sharding) return true;
    return this.#unopenedFolders?.size === 0 && this.#handoffs.size === 0 && this.#wanted(state).length === 0;
  }

  /** The shards that the holder table assigns to this node, and that the node can't serve yet. */
  notReady(): Shard[] {
    const { plane, config } = this.#parts;
    const { state } = plane;
    const holds = (shard: Shard): boolean =>
      (state && holdersOf(state, shard))?.holds.includes(config.node.id) ?? false;
    return state ? allShards(state).filter((shard) => holds(shard) && !this.find(shard.number)?.isReady) : [];
  }

  /** Lets the lost shards serve again with what is left of them, which is usually nothing. The other holders then copy
   *  from this node. Returns the names of these shards, and why other incomplete shards stay unavailable. */
  async acceptLoss(isDryRun: boolean): Promise<{ shards: string[]; problems: string[] }> {
    const shards: string[] = [];
    const problems: string[] = [];
    for (const held of this.all) {
      const { name } = held.shard;
      if (held.isComplete || held.role === "coming" || held.role === "left") continue;
      if (!held.isLost)
        problems.push(
          `another holder may have shard ${name}: wait for the copy, and start or remove holders that are down`,
        );
      else if (isDryRun || (await held.markComplete())) shards.push(name);
      else problems.push(`shard ${name} stays unavailable, because the disk is full`);
    }
    if (!isDryRun && shards.length > 0) this.#parts.env.log.warn("shard.loss-accepted", { shards });
    return { shards, problems };
  }

  /** True if each folder on this node's disk is open. */
  get areOpen(): boolean {
    return !this.#parts.plane.state?.sharding || this.#unopenedFolders?.size === 0;
  }

  /** Writes that were made in shards since this node started. */
  get writes(): number {
    return this.all.reduce((sum, { replica }) => sum + replica.status().writes, this.#writesOfClosed);
  }

  /** Calls `listener` when a conflict opens, changes or ends in any shard here, until the returned function is called. */
  onConflict(listener: (change: ConflictChange) => void): () => void {
    this.#conflictListeners.add(listener);
    return () => void this.#conflictListeners.delete(listener);
  }

  /** Calls `listener` for each shard that is open or opens later. The listener adds its cleanup to the shard's `closers`. */
  onOpen(listener: (held: HeldShard) => void): void {
    this.#listeners.push(listener);
    for (const held of this.all) listener(held);
  }

  /** Call when gossip reports a node. */
  seen(node: NodeId): void {
    for (const { held } of this.#handoffs.values()) held.replica.seen(node);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#stopFollowing();
    this.#reconcileTask.stop();
    await this.#reconciling;
    const closed = await Promise.allSettled(this.all.map((held) => this.#close(held)));
    const failures = closed.flatMap((result) => (result.status === "rejected" ? [result.reason] : []));
    await closeAll([], failures);
  }

  #follow(): void {
    const { plane, everywhere, env, config } = this.#parts;
    const { state } = plane;
    if (!state?.sharding || isBelowBaseLevel(state)) return;
    everywhere.owners.homes.areKnown = true;
    everywhere.peerListener.hasHomes = true;
    everywhere.owners.fence = fenceOf(state, { sha256: env.sha256, salt: config.cluster.salt }, EVERYWHERE);
    for (const { held } of this.#handoffs.values()) held.follow(state);
    if (state.sharding.version !== this.#sharding?.version) this.#reconcileTask.within(0);
    this.#sharding = state.sharding;
  }

  /** The shards that the holder table assigns to this node. The node checks the region itself, so that a leader's mistake can't put data
   *  outside its home. */
  #wanted(state: ControlState): Shard[] {
    const { id, region } = this.#parts.config.node;
    return allShards(state).filter((shard) => {
      const home = state.homes.get(shard.home);
      const mayOpen =
        this.#handoffs.has(shard.number) ||
        this.#unopenedFolders?.has(shard.number) ||
        (home && isInside(home, region));
      return mayOpen && roleIn(holdersOf(state, shard), id) !== "left";
    });
  }

  async #reconcileOrFail(): Promise<number> {
    try {
      await this.#reconcile();
      return this.waits.size > 0 ? BUSY_INTERVAL_MS : INTERVAL_MS;
    } catch (error) {
      const reason = error instanceof Error ? error.message : String(error);
      if (!this.#isStopped) this.#parts.onFailure(reason);
      return INTERVAL_MS;
    }
  }

  async #reconcile(): Promise<void> {
    this.#unopenedFolders ??= await this.#findFolders();
    const problems = await this.#openAll();
    const steps: [Handoff, HandoffStep][] = [];
    for (const handoff of [...this.#handoffs.values()]) steps.push([handoff, await this.#nextStepOf(handoff)]);
    this.waits.clear();
    for (const [name, why] of problems) this.waits.set(name, why);
    for (const [{ held }, step] of steps)
      if (step.kind !== "nothing") this.waits.set(held.shard.name, waitReasonOf(step));
    if (this.#isStopped) return;
    await this.#report(steps).catch(ignoreUnavailable);
    for (const [{ held }, { kind }] of steps) if (kind === "return") await this.#rejoin(held).catch(ignoreUnavailable);
    await this.#erase(steps.filter(([, { kind }]) => kind === "erase").map(([handoff]) => handoff));
  }

  async #findFolders(): Promise<Map<number, Shard>> {
    const { env, config } = this.#parts;
    const found = new Map<number, Shard>();
    for (const name of await env.disk.listStores(shardsFolder(config))) {
      const shard = await shardInFolder(config, env, name);
      if (shard === "empty") await env.disk.removeStore(folderOf(config, name));
      else if (shard) found.set(shard.number, shard);
      else env.log.warn("shard.foreign-folder", { folder: folderOf(config, name) });
    }
    return found;
  }

  /** Opens existing folders, and creates those that the holder table requires. Returns why each remaining shard can't be opened now. */
  async #openAll(): Promise<Map<string, string>> {
    const { plane } = this.#parts;
    const problems = new Map<string, string>();
    const due = [
      ...(this.#unopenedFolders?.values() ?? []),
      ...this.#interrupted.values(),
      ...(plane.state ? this.#wanted(plane.state) : []),
    ];
    for (const shard of new Map(due.map((shard) => [shard.number, shard])).values()) {
      const { state } = plane;
      if (this.#isStopped || !state) break;
      // This node's state may be older than its folders after a crash.
      if (shard.number > (state.sharding?.made ?? 0)) continue;
      const known = this.find(shard.number);
      if (known && (known.role !== "left" || roleIn(holdersOf(state, shard), known.replica.node) === "left")) continue;
      if (known) await this.#close(known);
      const other = this.all.find((held) => held.shard.name === shard.name);
      const why = other
        ? "the folder of an earlier home with this name is still there"
        : await this.#open(shard, state);
      if (why !== null) problems.set(shard.name, why);
    }
    return problems;
  }

  /** Returns why the shard can't be opened now; null if it is open. */
  async #open(shard: Shard, state: ControlState): Promise<string | null> {
    try {
      const held = await HeldShard.open(this.#parts, shard, state);
      this.#unopenedFolders?.delete(shard.number);
      this.#interrupted.delete(shard.name);
      this.#handoffs.set(shard.number, new Handoff(held));
      this.#memoryBudget.shards = this.#handoffs.size;
      held.follow(this.#parts.plane.state ?? state);
      held.replica.subscribe((event) => {
        if (event.kind === "conflict") for (const listener of this.#conflictListeners) listener(event.change);
      });
      for (const listener of this.#listeners) listener(held);
      this.#parts.env.log.info("shard.opened", { shard: shard.name, role: held.role });
      return null;
    } catch (error) {
      if (!(error instanceof DiskFullError || (error instanceof InputError && DISK_FULL_SLUGS.has(error.slug))))
        throw error;
      this.#interrupted.set(shard.name, shard);
      return error.message;
    }
  }

  async #nextStepOf(handoff: Handoff): Promise<HandoffStep> {
    const { state } = this.#parts.plane;
    const holders = state && holdersOf(state, handoff.held.shard);
    // No holders means that the home was removed or retired, which the control plane allows only for an empty home.
    return holders ? handoff.nextStep(holders) : { kind: "erase" };
  }

  async #report(steps: readonly [Handoff, HandoffStep][]): Promise<void> {
    const { plane, config } = this.#parts;
    const opened = steps.flatMap(([{ held }, { kind }]) => (kind === "opened" ? [held.shard.number] : []));
    const done = steps.flatMap(([{ held }, step]) =>
      step.kind === "done" ? [{ shard: held.shard.number, since: step.since }] : [],
    );
    done.push(...this.#leftWithoutFolder());
    if (opened.length + done.length === 0) return;
    const member = config.node.id;
    const origin = { by: member, reason: null, ifVersion: null };
    await plane.propose({ kind: "holder-report", member, opened, done, ...origin }, COMMIT_TIMEOUT_MS);
  }

  /** The shards that wait for this node as a former holder, although it has nothing to hand over, as after the loss of
   *  its disk. */
  #leftWithoutFolder(): { shard: number; since: number }[] {
    const { plane, config } = this.#parts;
    return [...(plane.state?.homes.values() ?? [])].flatMap(({ first, holders }) =>
      holders.flatMap((ofShard, index) => {
        const [shard, since] = [first + index, formerSince(ofShard, config.node.id)];
        // The folder of a shard that this node is joining again may be closed for a moment.
        if (since === undefined || roleIn(ofShard, config.node.id) !== "left") return [];
        return this.#handoffs.has(shard) || this.#unopenedFolders?.has(shard) ? [] : { shard, since };
      }),
    );
  }

  /** Rejoins as a holder; the balancer later removes the surplus holder. The balancer would cancel the join of a draining member, so a
   *  node that can't join offers the holders a snapshot instead. */
  async #rejoin({ shard, others }: HeldShard): Promise<void> {
    const { plane, config } = this.#parts;
    const node = config.node.id;
    const steps: Step[] = [{ step: "come", shard: shard.number, node, instead: null }];
    const proposal: CommandRequest = { kind: "change-holders", steps, by: node, reason: ONLY_HERE, ifVersion: null };
    const isStaying = ["active", "maintenance"].includes(plane.state?.members.get(node)?.state ?? "");
    if (isStaying && plane.preview(proposal).ok) await plane.propose(proposal, COMMIT_TIMEOUT_MS);
    else others.offerSnapshot();
  }

  /** Erases only after the leader has confirmed the state. With stale states, two former holders could hand over to each other and both
   *  erase their data. */
  async #erase(handoffs: readonly Handoff[]): Promise<void> {
    const { plane, env, config } = this.#parts;
    if (handoffs.length === 0 || !(await plane.read(COMMIT_TIMEOUT_MS).catch(ignoreUnavailable))) return;
    for (const handoff of handoffs) {
      const { held } = handoff;
      const isDue = (await this.#nextStepOf(handoff)).kind === "erase";
      if (!isDue || !plane.state || roleIn(holdersOf(plane.state, held.shard), config.node.id) !== "left") continue;
      if (!holdersOf(plane.state, held.shard) && !(await this.salvage(held))) continue;
      await this.#close(held);
      await env.disk.removeStore(folderOf(config, held.shard.name));
      this.waits.delete(held.shard.name);
      env.log.info("shard.erased", { shard: held.shard.name });
    }
  }

  #close(held: HeldShard): Promise<void> {
    this.#writesOfClosed += held.replica.status().writes;
    this.#handoffs.delete(held.shard.number);
    this.#memoryBudget.shards = this.#handoffs.size;
    return held.close();
  }
}

function waitReasonOf(step: HandoffStep): string {
  if (step.kind === "return") return `the holders must copy from it, because ${ONLY_HERE}`;
  return step.kind === "waits" ? step.why : "the cluster has to agree";
}

/** Ignores the errors of an unavailable control plane. The next reconciliation retries. */
function ignoreUnavailable(error: unknown): null {
  if (error instanceof InputError || error instanceof OutcomeUnknown) return null;
  throw error;
}
