import { equalBytes } from "../../src/kernel/bytes.ts";
import { type Endpoint, sameEndpoint } from "../wire/address.ts";
import type { Alive, Dead, Message, NodeState, Suspect } from "../wire/messages.ts";
import { decodeTags } from "../wire/tags.ts";
import { aliveOf, type SwimContext, startOf, verdictOn } from "./context.ts";
import { isLive, type MemberRecord, memberOf } from "./member-table.ts";
import { NameConflicts, type Verdict } from "./name-conflicts.ts";
import { INCARNATION_MAX } from "./profile.ts";
import { confirm, leftMs, newSuspicion, type Suspicion } from "./suspicion.ts";

// The merge of membership updates, and the refutation of false suspicions.

/** The shortest time between two corrections about a member, which are sent outside the queue, and between two reports of a conflict
 *  about its name. */
const CORRECT_AGAIN_MS = 1000;
const CONFLICT_AGAIN_MS = 30_000;
/** Limit for all members together: when a long network partition heals, push/pull brings half the pool at once. */
const CORRECTIONS_PER_SECOND = 32;

/** Decides which update about a member wins (SWIM §4.2): the higher incarnation, and at equal ones left > dead > suspect > alive.
 *  Only the member itself raises its incarnation. */
export class MembershipUpdates {
  readonly claims: NameConflicts;
  readonly #context: SwimContext;
  #correctionsSinceMs = Number.NEGATIVE_INFINITY;
  #corrections = 0;

  constructor(context: SwimContext) {
    this.#context = context;
    this.claims = new NameConflicts(context, (alive, kept, verdict) => this.#applyVerdict(alive, kept, verdict));
  }

  alive(update: Alive): void {
    const { table, self } = this.#context;
    if (update.node === self.name) {
      this.#aliveAboutSelf(update);
      return;
    }
    const record = table.get(update.node);
    if (!record) this.#addMember(update);
    // At equal incarnations the accusation wins. Otherwise any member that repeats an old update could cancel a suspicion, or revive
    // a dead member.
    else if (update.incarnation <= record.incarnation) this.#correctIfGone(record, update);
    else if (isLive(record) && !sameEndpoint(record.address, update.address)) this.#otherAddress(record, update);
    else this.#revive(record, update);
  }

  /** @param from the member that repeats the suspicion, if there is one */
  suspect(update: Suspect, from?: Endpoint): void {
    const record = this.#accusedBy(update, from);
    if (!record || !isLive(record)) return;
    if (record.suspicion && update.incarnation === record.incarnation) this.#confirm(record, record.suspicion, update);
    else this.#startSuspicion(record, update);
  }

  dead(update: Dead, from?: Endpoint): void {
    const record = this.#accusedBy(update, from);
    if (!record || record.state === "left") return;
    // A member that announced a leave intent and is silent now has left: its final message may have been lost.
    const left = update.from === update.node || record.leaveIntended;
    // A leave is accepted even after the member was declared dead, so that all members converge on the same state.
    if (record.state === "dead" && !left) return;
    record.accusers = [...new Set([...(record.suspicion?.accusers ?? []), update.from])];
    if (!left) this.#context.counts.deaths += 1;
    record.suspicion = undefined;
    record.incarnation = update.incarnation;
    this.#context.table.setState(record, left ? "left" : "dead", this.#context.nowMs);
    this.#context.broadcast(update.node, update);
    if (left) this.#notify("member-left", record);
    else this.#notifyAccusation("member-dead", record, update.from);
  }

  /** Records that a member intends to leave permanently, or that an operator has said so about a failed member. */
  leaveIntended(record: MemberRecord): void {
    record.leaveIntended = true;
    if (record.state !== "dead") return;
    this.#context.table.setState(record, "left", this.#context.nowMs);
    this.#notify("member-left", record);
  }

  /** Sends an alive message to an accuser. These messages are rate-limited: the other accusers learn it by gossip. */
  defend(accuser: Endpoint): void {
    if (this.#mayCorrect()) this.#context.send(accuser, [this.#context.aliveAboutSelf()]);
  }

  /** Merges a row of another member's table. "Dead" counts only as "suspect", so that a member which is alive can still refute it. */
  row(node: NodeState): void {
    const { node: name, incarnation } = node;
    if (node.state === "alive") {
      this.alive({ type: "alive", node: name, incarnation, address: node.address, meta: node.meta, vsn: node.vsn });
    } else if (node.state === "left") this.dead({ type: "dead", node: name, incarnation, from: name });
    else this.suspect({ type: "suspect", node: name, incarnation, from: this.#context.self.name });
  }

  suspicionTimer(name: string): void {
    const record = this.#context.table.get(name);
    if (!record) return;
    record.suspicionTimer = undefined;
    if (!record.suspicion) return;
    if (leftMs(record.suspicion, this.#context.nowMs) > 0) this.#armSuspicion(record, record.suspicion);
    else this.dead({ type: "dead", node: name, incarnation: record.incarnation, from: this.#context.self.name });
  }

  /** Extends all suspicions by the time in which this process was stalled and could receive nothing. */
  postpone(byMs: number): void {
    for (const record of this.#context.table.records()) if (record.suspicion) record.suspicion.startMs += byMs;
    this.claims.postpone(byMs);
  }

  updateMeta(meta: Uint8Array): void {
    const { self, table } = this.#context;
    if (table.setMeta(self, meta)) this.#announceSelf();
  }

  updateAddress(address: Endpoint): void {
    const { self, table } = this.#context;
    if (sameEndpoint(self.address, address)) return;
    table.setAddress(self, address);
    this.#announceSelf();
  }

  #announceSelf(): void {
    const { self } = this.#context;
    self.incarnation = raised(self.incarnation);
    if (!this.#context.leaving) this.#context.broadcast(self.name, this.#context.aliveAboutSelf());
    this.#notify("member-update", self);
  }

  #addMember(update: Alive): void {
    const { table, config, nowMs } = this.#context;
    if (table.size >= config.membersMax) {
      this.#context.emit({ kind: "reject", reason: "table-full" });
      return;
    }
    const record = table.add({ ...update, name: update.node }, nowMs);
    this.#context.broadcast(update.node, update);
    this.#notify("member-up", record);
  }

  #revive(record: MemberRecord, update: Alive): void {
    const { table, nowMs } = this.#context;
    const previousState = record.state;
    record.suspicion = undefined;
    record.leaveIntended = false;
    record.incarnation = update.incarnation;
    record.vsn = update.vsn;
    const moved = !sameEndpoint(record.address, update.address);
    if (moved) table.setAddress(record, update.address);
    const changed = table.setMeta(record, update.meta) || moved;
    table.setState(record, "alive", nowMs);
    this.#context.broadcast(update.node, update);
    const wasLive = previousState === "alive" || previousState === "suspect";
    if (!wasLive) {
      record.directLoss = null;
      this.#notify("member-up", record);
    }
    if (previousState === "suspect") this.#notify("refuted", record);
    if (wasLive && changed) this.#notify("member-update", record);
  }

  #confirm(record: MemberRecord, suspicion: Suspicion, update: Suspect): void {
    const { table } = this.#context;
    // Confirmations by unknown names, or by the suspect itself, must not shorten the suspicion.
    if (!table.get(update.from) || update.from === update.node || !confirm(suspicion, update.from)) return;
    this.#armSuspicion(record, suspicion);
    this.#context.broadcast(update.node, update);
  }

  /** Starts the timer of a suspicion, unless an earlier one is running: that one checks again when it fires. So a member that is
   *  accused and cleared a hundred times in one packet doesn't get as many timers. */
  #armSuspicion(record: MemberRecord, suspicion: Suspicion): void {
    const { nowMs } = this.#context;
    const remainingMs = leftMs(suspicion, nowMs);
    const armed = record.suspicionTimer;
    if (armed && armed.dueMs <= nowMs + remainingMs) return;
    if (armed) this.#context.dropTimer(armed.token);
    const token = this.#context.setTimer({ kind: "suspicion", name: record.name }, remainingMs);
    record.suspicionTimer = { token, dueMs: nowMs + remainingMs };
  }

  /** Also called for a member that was suspected with a lower incarnation and has refuted that since: its timeout starts again. */
  #startSuspicion(record: MemberRecord, update: Suspect): void {
    const { table, profile, nowMs } = this.#context;
    const wasAlive = record.state === "alive";
    record.incarnation = update.incarnation;
    table.setState(record, "suspect", nowMs);
    record.suspicion = newSuspicion(profile, table.poolSize, update.from, nowMs);
    this.#armSuspicion(record, record.suspicion);
    this.#context.broadcast(update.node, update);
    if (!wasAlive) return;
    this.#context.counts.suspicions += 1;
    this.#notifyAccusation("member-suspect", record, update.from);
  }

  /** Returns the member unless the accusation is outdated. An accusation against us is refuted at once. An accusation never creates a
   *  member, because it doesn't include the member's address. */
  #accusedBy(update: Suspect | Dead, from: Endpoint | undefined): MemberRecord | undefined {
    const { table, self } = this.#context;
    if (update.node === self.name) {
      this.#accused(update.incarnation);
      return undefined;
    }
    const record = table.get(update.node);
    if (!record || update.incarnation >= record.incarnation) return record;
    // Gossip reaches everyone only with high probability. A sender that repeats a refuted accusation has missed the refutation, and
    // would consider a live member dead until the next push/pull.
    if (record.state === "alive" && from && !this.#context.fromStranger) this.#correct(record, from, aliveOf(record));
    return undefined;
  }

  #accused(incarnation: number): void {
    if (!this.#context.leaving && incarnation >= this.#context.self.incarnation) this.#refute(incarnation);
  }

  /** Refutes an accusation. Our own incarnation + 1 isn't enough: an accusation with a higher one (from an earlier run, or
   *  because our clock went back) would still win. */
  #refute(accusedIncarnation: number): void {
    const { self, awareness } = this.#context;
    awareness.change(1);
    this.#context.counts.refutations += 1;
    self.incarnation = raised(Math.max(self.incarnation, accusedIncarnation));
    this.#context.broadcast(self.name, this.#context.aliveAboutSelf());
    this.#notify("refuted", self);
  }

  #aliveAboutSelf(update: Alive): void {
    const { self, leaving } = this.#context;
    if (leaving) return;
    const matchesSelf = equalBytes(update.meta, self.metaBytes) && equalBytes(update.vsn, self.vsn);
    if (!sameEndpoint(update.address, self.address)) this.#aliveElsewhere(update);
    // A message with our incarnation but other metadata is from an earlier run.
    else if (update.incarnation !== self.incarnation || !matchesSelf) this.#accused(update.incarnation);
  }

  /** Somebody says that our name is alive at another address. It may be an earlier run of ours, an earlier process that is still
   *  alive there, or a later one. */
  #aliveElsewhere(update: Alive): void {
    const { self } = this.#context;
    const ownStartMs = startOf(self.meta);
    const claimedStartMs = startOf(decodeTags(update.meta));
    const contact = this.#context.contactOf(update);
    const examinable = ownStartMs !== undefined && claimedStartMs !== undefined && !this.claims.wasSilent(contact);
    if (examinable && claimedStartMs <= ownStartMs) {
      this.claims.examine(update, contact);
      return;
    }
    if (examinable) this.#conflict(self, update.address, "first");
    this.#accused(update.incarnation);
  }

  #otherAddress(record: MemberRecord, update: Alive): void {
    const known = startOf(record.meta);
    const claimed = startOf(decodeTags(update.meta));
    // The same run at another address is a member that has moved.
    if (known !== undefined && claimed !== undefined && claimed >= known) this.claims.examine(update, record.contact);
    else this.#conflict(record, update.address, "observer");
  }

  #applyVerdict(update: Alive, kept: Endpoint, verdict: Verdict): void {
    const { self, table } = this.#context;
    if (update.node === self.name) {
      this.#context.isSecond = verdict === "both-alive";
      if (this.#context.isSecond) this.#conflict(self, kept, "second");
      else this.#accused(update.incarnation);
      return;
    }
    const record = table.get(update.node);
    if (!record || update.incarnation <= record.incarnation) return;
    if (verdict === "taken-over") this.#revive(record, update);
    else if (verdict === "both-alive") this.#conflict(record, update.address, "observer");
  }

  #notify(kind: "member-up" | "member-update" | "member-left" | "refuted", record: MemberRecord): void {
    this.#context.notify({ kind, name: record.name, member: memberOf(record, this.#context.self.name) });
  }

  #notifyAccusation(kind: "member-suspect" | "member-dead", record: MemberRecord, by: string): void {
    this.#context.notify({ kind, name: record.name, member: memberOf(record, this.#context.self.name), by });
  }

  #conflict(record: MemberRecord, other: Endpoint, role: "observer" | "first" | "second"): void {
    if (this.#context.nowMs - record.conflictMs < CONFLICT_AGAIN_MS) return;
    record.conflictMs = this.#context.nowMs;
    const [kept, refused] = role === "second" ? [other, record.address] : [record.address, other];
    this.#context.notify({ kind: "conflict", name: record.name, kept, refused, role });
  }

  /** Others consider a member alive that we consider gone. It may have come back with a lower incarnation than we know, and can learn
   *  only from us that it must raise its incarnation. */
  #correctIfGone(record: MemberRecord, update: Alive): void {
    if (!isLive(record))
      this.#correct(record, this.#context.contactOf(update), verdictOn(record, this.#context.self.name));
  }

  #correct(record: MemberRecord, to: Endpoint, message: Message): void {
    const { nowMs } = this.#context;
    if (nowMs - record.correctedMs < CORRECT_AGAIN_MS || !this.#mayCorrect()) return;
    record.correctedMs = nowMs;
    this.#context.sendAlone(to, message);
  }

  #mayCorrect(): boolean {
    const { nowMs } = this.#context;
    if (nowMs - this.#correctionsSinceMs >= 1000) {
      this.#correctionsSinceMs = nowMs;
      this.#corrections = 0;
    }
    this.#corrections += 1;
    return this.#corrections <= CORRECTIONS_PER_SECOND;
  }
}

/** Saturates at the field's largest value. Memberlist's Go code would wrap to zero, and such a member would stay dead forever. */
function raised(incarnation: number): number {
  return Math.min(INCARNATION_MAX, incarnation + 1);
}
