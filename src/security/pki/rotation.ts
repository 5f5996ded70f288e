import type { GossipHost } from "../../../gossip/drivers/gossip-host.ts";
import { type CommandRequest, OutcomeUnknown, type PlaneApi } from "../../cluster/control-plane/api.ts";
import { WaitLog } from "../../cluster/control-plane/wait-log.ts";
import { InputError } from "../../core/kernel/assert.ts";
import { EMPTY_BYTES, fromBase64, toHex } from "../../core/kernel/bytes.ts";
import { afterKeyrings, firstSecurity, type Keyrings } from "../../core/metadata/key-rotation.ts";
import type { AgreedSecurity, Security } from "../../core/metadata/schemas.ts";
import { nodeIn, sorted } from "../../core/metadata/state.ts";
import { type Address, type Env, parseAddress, type Timer } from "../../runtime/env/env.ts";
import { Refused } from "../../runtime/transport/dial.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import type { PeerListener } from "../../runtime/transport/listener.ts";
import { derOf, fingerprintOf, isFor, isFrom, keyOf, lifetimeOf, pemOf, publicKeyOf } from "./certificates.ts";
import { CredentialStore, factsOf, issueWith } from "./credential-store.ts";
import type { Keychain } from "./keychain.ts";
import { type ReconcileActions, reconcileActionsOf } from "./reconcile.ts";
import { answerMembers, askMember, type CredentialRequest, type CredentialResponse, seal, unseal } from "./rpc.ts";

// Automatic renewal of certificates and rotation of keys: the driver of the rules in reconcile.ts.

const LOOK_MS = 1_000;
/** Interval for asking a member that gossip doesn't reach: it may know what this node has missed. */
const ASK_AWAY_MS = 5_000;
const PROPOSE_MS = 5_000;
/** Time in which all members hear that nobody sends plain text any more. */
const GO_OVER_MS = 10_000;

type Said =
  | Pick<CommandRequest & { kind: "certify" }, "kind" | "member" | "certificate">
  | Pick<CommandRequest & { kind: "set-security" }, "kind" | "security">;

export interface CredentialRotationParts {
  readonly env: Env;
  readonly peerListener: PeerListener;
  readonly plane: Pick<PlaneApi, "state" | "propose" | "status">;
  readonly keychain: Keychain;
  /** The names and addresses by which clients call this node. */
  readonly hosts: readonly string[];
  /** Lifetime of the certificates that this node issues, and of its own. */
  readonly lifeMs: number;
  readonly gossip: () => Pick<GossipHost, "ownKeys" | "setOwnKeys" | "insist" | "keys"> | null;
  readonly gossipedAddress: (node: string) => Address | null;
  /** Whether this node has a link for data to the member, and gossip reports the member as alive. */
  readonly isLinked: (node: string) => boolean;
  /** Called once if this node was removed or replaced while it was off: nobody tells it what the cluster has agreed on since. */
  readonly onGone: (why: string) => void;
}

/** Keeps this node's certificate, keys and trusted authorities as the cluster has agreed. It asks other members for what is
 *  missing, because neither the log nor the state contains secrets. */
export class CredentialRotation {
  readonly #o: CredentialRotationParts;
  readonly #self: string;
  readonly #credentials: CredentialStore;
  readonly #waits: WaitLog;
  /** Settings that a member sent and that are newer than this node's state. */
  #told: AgreedSecurity | null = null;
  /** Private key of the certificate that this node asks for. */
  #nextKey: string | null = null;
  /** Members that were asked and didn't have what is missing. */
  readonly #asked = new Set<string>();
  #askedAwayMs = Number.NEGATIVE_INFINITY;
  #timer: Timer | null = null;
  #isStopped = false;
  #isGoingOver = false;
  /** True if clients call this node by names that its certificate doesn't have, checked at the last start. A new certificate ends
   *  this, even if it lacks some name too. */
  #isRenamed: boolean;
  /** Start of the certificate that others issued although it isn't valid yet by this node's clock. Another certificate would be
   *  no better. */
  #earlyMs: number | null = null;
  /** Called when this node may have got the authority's key. */
  onLearnt: () => void = () => {};

  constructor(parts: CredentialRotationParts) {
    const { env, peerListener, plane } = parts;
    this.#o = parts;
    this.#self = peerListener.mine.node;
    this.#credentials = new CredentialStore(parts);
    this.#waits = new WaitLog(env, "security.waiting");
    const { certificate } = this.#credentials.kept;
    this.#isRenamed = certificate !== "" && !isFor(parts.hosts, certificate);
    if (env.certificates) env.certificates.known = (node) => nodeIn(plane.state, node)?.certificate;
    peerListener.stateVersion = () => plane.state?.version ?? 0;
    answerMembers(peerListener, (ask, node) => this.#answer(ask, node));
  }

  start(): void {
    void this.#run();
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  async #run(): Promise<void> {
    try {
      await this.#look();
      this.#waits.say(null);
    } catch (error) {
      // What was refused, or nobody answered, is tried again. All else is a failure (I13).
      if (!(error instanceof InputError || error instanceof LinkError || error instanceof OutcomeUnknown)) throw error;
      this.#waits.say(error.message);
    }
    if (!this.#isStopped) this.#timer = this.#o.env.timers.after(LOOK_MS, () => void this.#run());
  }

  // ---- for the HTTP API

  /** The newest security settings that this node knows; null if nothing is agreed yet. */
  get agreed(): AgreedSecurity | null {
    const own = this.#o.plane.state?.security ?? null;
    return (this.#told?.version ?? 0) > (own?.version ?? 0) ? this.#told : own;
  }

  /** The authorities that nodes and clients trust: PEM, the newest first. */
  get authorities(): string {
    return this.#credentials.kept.authorities;
  }

  /** Fingerprint of the newest authority, in the form of join tokens; null if there is none. */
  get fingerprint(): string | null {
    return this.authorities === "" ? null : fingerprintOf(this.authorities);
  }

  /** Whether this node can let others in. */
  get mayIssue(): boolean {
    return this.#credentials.issuer !== null;
  }

  /** Returns what a new member needs to talk to the others. */
  async admit(
    node: string,
    { publicKey, hosts }: Pick<CredentialRequest, "publicKey" | "hosts">,
  ): Promise<{ certificate: string; authority: string; gossipKeys: readonly string[] }> {
    const certificate = await this.#issue(node, { publicKey, hosts });
    if (certificate === null) throw new InputError("no-authority", "this node has no authority's key");
    return { certificate, authority: this.authorities, gossipKeys: this.#credentials.gossipKeys };
  }

  /** Tells the cluster the certificate of a new member. The member does so itself only some time after its start, and if it is off while
   *  the authority changes, the others recognise it by nothing else. */
  async introduce(node: string, certificate: string): Promise<void> {
    const { agreed } = this;
    const shown = agreed && factsOf(certificate, agreed);
    // While plain text is accepted, only the member knows whether it speaks TLS.
    if (!agreed || !shown || agreed.plain) return;
    const { generation } = agreed;
    await this.#propose({ kind: "certify", member: node, certificate: { ...shown, generation } });
  }

  /** @returns the hash of a key that no other member has yet */
  makeGossipKey(): string {
    return this.#credentials.makeGossipKey();
  }

  /** Makes another authority and keeps its key. Returns null if this node doesn't have the key of the authority before it. */
  async makeAuthority(cluster: string): Promise<Security["authorities"][number] | null> {
    const { issuer } = this.#credentials;
    if (issuer === null) return null;
    const { endorse, makeAuthority } = await import("./authority.ts");
    const { certificate, key } = makeAuthority(cluster);
    this.#credentials.learn({ gossipKeys: [], authorityKeys: key });
    return {
      key: keyOf(certificate),
      certificate: derOf(certificate),
      bridge: derOf(endorse(issuer, certificate)),
      trusted: true,
    };
  }

  /** Gives a cluster without security an authority and a key for gossip. The members get certificates, and use them from their
   *  next start on. */
  async found(cluster: string, agree: (security: Security) => Promise<unknown>): Promise<void> {
    const { makeAuthority } = await import("./authority.ts");
    const authority = makeAuthority(cluster);
    const { certificate } = authority;
    const gossipKey = this.#credentials.makeGossipKey();
    const first = { key: keyOf(certificate), certificate: derOf(certificate), bridge: null, trusted: true };
    await agree(firstSecurity(first, gossipKey, true));
    this.#credentials.found(authority, gossipKey);
  }

  // ---- for other members

  async #answer(ask: CredentialRequest, node: string): Promise<CredentialResponse> {
    const { state } = this.#o.plane;
    if (!nodeIn(state, node))
      throw new InputError("refused", `${node} is no member of ${state?.cluster.name ?? "this cluster"}`);
    const { agreed } = this;
    if (!agreed) throw new InputError("refused", "this cluster has agreed on no authority yet");
    return {
      security: agreed,
      certificate: ask.certificate ? await this.#issue(node, ask) : null,
      sealed: seal(ask.publicKey, this.#credentials.secretsFor(state?.members.get(node)?.role === "voter", agreed)),
    };
  }

  async #issue(
    node: string,
    { publicKey, hosts }: Pick<CredentialRequest, "publicKey" | "hosts">,
  ): Promise<string | null> {
    const { issuer } = this.#credentials;
    return issuer && issueWith(issuer, { node, publicKey, hosts, lifeMs: this.#o.lifeMs }, this.agreed);
  }

  // ---- for this node

  async #look(): Promise<void> {
    const { agreed } = this;
    if (!agreed) return this.#declare();
    this.#goOver(agreed);
    const duties = this.#follow(agreed);
    // Others count on what it shows: without TLS that is nothing yet. Without a leader, what is lacking may be why.
    if (duties.register && this.#o.env.certificates && this.#o.plane.status().leader !== null)
      await this.#propose({ kind: "certify", member: this.#self, certificate: duties.register });
    const isLacking = duties.certificate !== "good" || duties.lacks.gossipKey || duties.lacks.authorityKey;
    if (duties.certificate !== "good" && this.mayIssue) await this.#certifyItself(duties.certificate);
    else if (isLacking) await this.#askFor(duties.certificate);
    else await this.#askAway();
    await this.#changeGossipKey(agreed);
  }

  /** Updates the trusted authorities, and uses the keys that this node has. */
  #follow(agreed: AgreedSecurity): ReconcileActions {
    const duties = this.#dutiesIn(agreed);
    if (duties.trust) this.#credentials.trust(duties.trust, agreed);
    if (duties.gossipKeys) this.#credentials.setGossipKeys(duties.gossipKeys);
    return duties;
  }

  /** Stops sending and accepting plain text, once all members have certificates. */
  #goOver({ plain }: AgreedSecurity): void {
    const { env, gossip } = this.#o;
    if (this.#credentials.kept.takesPlain !== plain) this.#credentials.setPlain(plain);
    if (plain || !env.certificates?.takesPlain || this.#isGoingOver) return;
    this.#isGoingOver = true;
    gossip()?.insist("sending");
    env.timers.after(GO_OVER_MS, () => {
      if (this.#isStopped) return;
      gossip()?.insist("taking");
      env.certificates?.refusePlain();
      env.log.info("security.plain-refused");
    });
  }

  #dutiesIn(agreed: AgreedSecurity): ReconcileActions {
    const { plane, env, lifeMs } = this.#o;
    const me = plane.state?.members.get(this.#self);
    const [newest] = agreed.authorities;
    const held = this.#credentials.held(agreed);
    const { fromMs = 0 } = held.certificate ?? {};
    return reconcileActionsOf(agreed, held, {
      registered: nodeIn(plane.state, this.#self)?.certificate,
      isVoter: me?.role === "voter",
      nowMs: env.clock.wallMs(),
      lifeMs,
      authorityUntilMs: newest ? lifetimeOf(pemOf(newest.certificate)).untilMs : 0,
      isRenamed: this.#isRenamed,
      isEarly: fromMs > env.clock.wallMs() && fromMs !== this.#earlyMs,
    });
  }

  /** The first member that has the authority's key tells the cluster which authority and gossip key it has. */
  async #declare(): Promise<void> {
    const { state } = this.#o.plane;
    const { issuer, gossipKeys } = this.#credentials;
    const [gossipKey] = gossipKeys;
    if (!state || state.featureLevel < 2 || !issuer || gossipKey === undefined) return;
    const { certificate } = issuer;
    const authority = { key: keyOf(certificate), certificate: derOf(certificate), bridge: null, trusted: true };
    const hash = toHex(this.#o.env.sha256(fromBase64(gossipKey)));
    await this.#propose({ kind: "set-security", security: firstSecurity(authority, hash, false) }, 0);
  }

  async #certifyItself(how: "renew" | "replace"): Promise<void> {
    const key = await this.#keyFor(how);
    const asked = { publicKey: publicKeyOf(key), hosts: [...this.#o.hosts] };
    this.#take(await this.#issue(this.#self, asked), key);
  }

  async #keyFor(how: ReconcileActions["certificate"]): Promise<string> {
    if (how !== "replace") return this.#credentials.kept.key;
    this.#nextKey ??= (await import("./authority.ts")).makeKeyPair().privateKey;
    return this.#nextKey;
  }

  /** Uses a new certificate. Returns false if it isn't from the newest authority: then the member that issued it is behind. */
  #take(certificate: string | null, key: string): boolean {
    const newest = this.agreed?.authorities[0];
    if (certificate === null || !newest || !isFrom(pemOf(newest.certificate), certificate)) return false;
    this.#credentials.showFromNow(certificate, key);
    this.#nextKey = null;
    this.#isRenamed = false;
    const { fromMs, untilMs } = lifetimeOf(certificate);
    this.#earlyMs = fromMs > this.#o.env.clock.wallMs() ? fromMs : null;
    const expires = new Date(untilMs).toISOString();
    this.#o.env.log.info("security.certified", { expires });
    return true;
  }

  /** Asks a different member each time, until one has what is missing. */
  async #askFor(how: ReconcileActions["certificate"]): Promise<void> {
    const others = this.#others().sort((a, b) => Number(b.isNear) - Number(a.isNear));
    const next = others.find(({ id }) => !this.#asked.has(id));
    if (!next) return this.#beginAnew();
    this.#asked.add(next.id);
    const hasCertificate = await this.#ask(next.id, how);
    if (how !== "good" && !hasCertificate)
      throw new InputError("no-authority", `${next.id} can't renew this node's certificate: it has no authority's key`);
  }

  /** Called when no member had what is missing. It may be lost, so the members are asked again, but less often. */
  #beginAnew(): void {
    const nowMs = this.#o.env.clock.monotonicMs();
    if (nowMs - this.#askedAwayMs < ASK_AWAY_MS) return;
    this.#askedAwayMs = nowMs;
    this.#asked.clear();
  }

  /** Asks members that this node doesn't reach by gossip or links. After a pause or a network split it can't read the others'
   *  gossip if the gossip key has changed, and it has no links to them if they trust another authority. */
  async #askAway(): Promise<void> {
    const nowMs = this.#o.env.clock.monotonicMs();
    if (nowMs - this.#askedAwayMs < ASK_AWAY_MS) return;
    const away = this.#others().filter(({ isNear }) => !isNear);
    if (away.length === 0) return;
    this.#askedAwayMs = nowMs;
    const next = away.find(({ id }) => !this.#asked.has(id)) ?? away[0];
    if (next === away[0]) this.#asked.clear();
    if (!next) return;
    this.#asked.add(next.id);
    // Most are away because they are off.
    await this.#ask(next.id, "good").catch((error: unknown) => {
      if (!(error instanceof LinkError || error instanceof InputError)) throw error;
      this.#o.env.log.debug("security.not-asked", { peer: next.id, reason: error.message });
    });
  }

  /** The other members, voters first, because they have the authority's key. */
  #others(): { readonly id: string; readonly isNear: boolean }[] {
    const { plane, isLinked } = this.#o;
    const members = sorted(plane.state?.members ?? new Map()).filter(({ id }) => id !== this.#self);
    const voters = members.filter(({ role }) => role === "voter");
    return [...voters, ...members.filter(({ role }) => role !== "voter")].map(({ id }) => ({
      id,
      isNear: isLinked(id),
    }));
  }

  /** @returns true if the member gave a certificate */
  async #ask(node: string, how: ReconcileActions["certificate"]): Promise<boolean> {
    const { env, peerListener, hosts, plane, gossipedAddress } = this.#o;
    const agreedAddress = plane.state?.members.get(node)?.addresses.peer;
    const address = gossipedAddress(node) ?? (agreedAddress ? parseAddress(agreedAddress) : null);
    if (!address) throw new LinkError(`the peer address of ${node} is not known`);
    const key = await this.#keyFor(how);
    const ask = { publicKey: publicKeyOf(key), hosts: [...hosts], certificate: how !== "good" };
    const { security, certificate, sealed } = await askMember(env, peerListener, { node, address }, ask).catch(
      (error) => {
        this.#mayBeGone(node, error);
        throw error;
      },
    );
    if (security.version > (this.agreed?.version ?? 0)) this.#told = security;
    this.#credentials.learn(unseal(key, sealed));
    this.onLearnt();
    // The certificate comes last: with it the next start uses all that is kept.
    this.#follow(this.agreed ?? security);
    const isTaken = this.#take(certificate, key);
    if (isTaken) this.#asked.clear();
    return isTaken;
  }

  /** Stops this node if a member says that it was removed. That counts only from a member that knows a newer state, and not while
   *  plain text is accepted, because then anybody could say so. */
  #mayBeGone(node: string, error: unknown): void {
    const { plane, env, onGone } = this.#o;
    const { version = 0, cluster } = plane.state ?? {};
    if (!(error instanceof Refused) || error.strangerAsOf <= version || env.certificates?.takesPlain) return;
    this.stop();
    env.log.warn("security.refused", { peer: node, reason: error.message });
    onGone(`${this.#self} is no member of ${cluster?.name} any more: it was removed, or replaced, while it was off`);
  }

  /** The leader continues a change of the gossip key once all living members are ready for the next step. */
  async #changeGossipKey(agreed: AgreedSecurity): Promise<void> {
    const { plane, gossip } = this.#o;
    const { next, last } = agreed.gossipKeys;
    if ((next ?? last) === null || plane.status().role !== "leader") return;
    const report = await gossip()?.keys("list", EMPTY_BYTES);
    const answers = [...(report?.answers.values() ?? [])];
    const keyrings: Keyrings = {
      isComplete: answers.length > 0 && answers.length >= (report?.members ?? 0) && answers.every(({ ok }) => ok),
      keys: answers.map(({ keys }) => keys.map((key) => toHex(this.#o.env.sha256(fromBase64(key))))),
    };
    const security = afterKeyrings(agreed, keyrings);
    if (security) await this.#propose({ kind: "set-security", security }, agreed.version);
  }

  async #propose(ask: Said, ifVersion: number | null = null): Promise<void> {
    const wish: CommandRequest = { ...ask, by: this.#self, reason: null, ifVersion };
    const result = await this.#o.plane.propose(wish, PROPOSE_MS);
    if (!result.ok && result.slug !== "version-mismatch") throw new InputError(result.slug, result.message);
  }
}
