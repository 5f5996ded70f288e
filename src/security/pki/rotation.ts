import type { GossipHost } from "../../../gossip/drivers/gossip-host.ts";
import { type CommandRequest, OutcomeUnknown, type PlaneApi } from "../../cluster/control-plane/api.ts";
import { WaitLog } from "../../cluster/control-plane/wait-log.ts";
import { afterKeyrings, firstSecurity, type Keyrings } from "../../core/metadata/key-rotation.ts";
import type { AgreedSecurity, Security } from "../../core/metadata/schemas.ts";
import { nodeIn, sorted } from "../../core/metadata/state.ts";
import { InputError } from "../../kernel/assert.ts";
import { EMPTY_BYTES, fromBase64, toHex } from "../../kernel/bytes.ts";
import { isBelowBaseLevel } from "../../kernel/features.ts";
import { type Address, type Env, parseAddress, type Timer } from "../../runtime/env/env.ts";
import { Refused } from "../../runtime/transport/dial.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import type { PeerListener } from "../../runtime/transport/listener.ts";
import { derOf, fingerprintOf, isFor, isIssuedBy, keyOf, lifetimeOf, pemOf, publicKeyOf } from "./certificates.ts";
import { CredentialStore, describeCertificate, issueWith } from "./credential-store.ts";
import type { Keychain } from "./keychain.ts";
import { type ReconcileActions, reconcileActionsOf } from "./reconcile.ts";
import {
  type CredentialRequest,
  type CredentialResponse,
  decryptSecrets,
  encryptSecrets,
  requestCredentials,
  serveCredentials,
} from "./rpc.ts";

// Automatic renewal of certificates and rotation of keys: the driver of the rules in reconcile.ts.

const TICK_MS = 1_000;
/** Interval for polling a member that gossip can't reach: the member may know of changes that this node has missed. */
const POLL_UNREACHABLE_MS = 5_000;
const PROPOSE_MS = 5_000;
/** Time for all members to learn that they must stop sending plaintext. */
const PLAINTEXT_GRACE_MS = 10_000;

type SecurityCommand =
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
  /** Called once if this node was removed or replaced while it was down. Such a node receives no further committed state. */
  readonly onGone: (why: string) => void;
}

/** Keeps this node's certificate, keys and trusted authorities in line with the committed security settings. Missing secrets are
 *  requested from other members, because neither the Raft log nor the state contains secrets. */
export class CredentialRotation {
  readonly #parts: CredentialRotationParts;
  readonly #self: string;
  readonly #credentials: CredentialStore;
  readonly #waits: WaitLog;
  /** Settings that a member sent and that are newer than this node's state. */
  #received: AgreedSecurity | null = null;
  /** Private key of the certificate that this node is requesting. */
  #nextKey: string | null = null;
  /** Members that were already tried and didn't have the missing credentials. */
  readonly #tried = new Set<string>();
  #lastPollMs = Number.NEGATIVE_INFINITY;
  #timer: Timer | null = null;
  #isStopped = false;
  #isEndingPlaintext = false;
  /** True if clients reach this node by names that are missing from its certificate, as checked at startup. Any new certificate
   *  clears the flag, even if a name is still missing. */
  #isRenamed: boolean;
  /** Start time of a newly issued certificate that isn't valid yet by this node's clock. Requesting another certificate would
   *  not help. */
  #earlyMs: number | null = null;
  /** Called when this node may have received the authority's key. */
  onLearnt: () => void = () => {};

  constructor(parts: CredentialRotationParts) {
    const { env, peerListener, plane } = parts;
    this.#parts = parts;
    this.#self = peerListener.ownHello.node;
    this.#credentials = new CredentialStore(parts);
    this.#waits = new WaitLog(env, "security.waiting");
    const { certificate } = this.#credentials.stored;
    this.#isRenamed = certificate !== "" && !isFor(parts.hosts, certificate);
    if (env.certificates) env.certificates.known = (node) => nodeIn(plane.state, node)?.certificate;
    peerListener.stateVersion = () => plane.state?.version ?? 0;
    serveCredentials(peerListener, (request, node) => this.#handleRequest(request, node));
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
      await this.#tick();
      this.#waits.report(null);
    } catch (error) {
      // Refused and unanswered requests are retried. Any other error is fatal (I13).
      if (!(error instanceof InputError || error instanceof LinkError || error instanceof OutcomeUnknown)) throw error;
      this.#waits.report(error.message);
    }
    if (!this.#isStopped) this.#timer = this.#parts.env.timers.after(TICK_MS, () => void this.#run());
  }

  // ---- for the HTTP API

  /** The newest security settings that this node knows; null if none are committed yet. */
  get agreed(): AgreedSecurity | null {
    const own = this.#parts.plane.state?.security ?? null;
    return (this.#received?.version ?? 0) > (own?.version ?? 0) ? this.#received : own;
  }

  /** The authorities that nodes and clients trust: PEM, the newest first. */
  get authorities(): string {
    return this.#credentials.stored.authorities;
  }

  /** Fingerprint of the newest authority, in the form of join tokens; null if there is none. */
  get fingerprint(): string | null {
    return this.authorities === "" ? null : fingerprintOf(this.authorities);
  }

  /** Whether this node can issue certificates, and so admit new nodes. */
  get mayIssue(): boolean {
    return this.#credentials.issuer !== null;
  }

  /** Returns what a new member needs to talk to the others. */
  async admit(
    node: string,
    { publicKey, hosts }: Pick<CredentialRequest, "publicKey" | "hosts">,
  ): Promise<{ certificate: string; authority: string; gossipKeys: readonly string[] }> {
    const certificate = await this.#issue(node, { publicKey, hosts });
    if (certificate === null)
      throw new InputError("no-authority", "this node doesn't have the certificate authority's key");
    return { certificate, authority: this.authorities, gossipKeys: this.#credentials.gossipKeys };
  }

  /** Registers a new member's certificate with the cluster. The member does this itself only some time after it starts. If it is down
   *  while the authority changes, the registered certificate is the only way for other members to recognise it. */
  async introduce(node: string, certificate: string): Promise<void> {
    const { agreed } = this;
    const details = agreed && describeCertificate(certificate, agreed);
    // While plaintext is accepted, only the member itself knows whether it uses TLS.
    if (!agreed || !details || agreed.plain) return;
    const { generation } = agreed;
    await this.#propose({ kind: "certify", member: node, certificate: { ...details, generation } });
  }

  /** @returns the hash of a key that no other member has yet */
  makeGossipKey(): string {
    return this.#credentials.makeGossipKey();
  }

  /** Creates a new authority and saves its key. Returns null if this node doesn't have the current authority's key. */
  async makeAuthority(cluster: string): Promise<Security["authorities"][number] | null> {
    const { issuer } = this.#credentials;
    if (issuer === null) return null;
    const { crossSign, makeAuthority } = await import("./authority.ts");
    const { certificate, key } = makeAuthority(cluster);
    this.#credentials.learn({ gossipKeys: [], authorityKeys: key });
    return {
      key: keyOf(certificate),
      certificate: derOf(certificate),
      bridge: derOf(crossSign(issuer, certificate)),
      trusted: true,
    };
  }

  /** Creates an authority and a gossip key for a cluster without security. The members get certificates, and use them from their
   *  next start on. */
  async found(cluster: string, agree: (security: Security) => Promise<unknown>): Promise<void> {
    const { makeAuthority } = await import("./authority.ts");
    const authority = makeAuthority(cluster);
    const { certificate } = authority;
    const gossipKey = this.#credentials.makeGossipKey();
    const first = { key: keyOf(certificate), certificate: derOf(certificate), bridge: null, trusted: true };
    await agree(firstSecurity(first, gossipKey, true));
    this.#credentials.bootstrap(authority, gossipKey);
  }

  // ---- for other members

  async #handleRequest(request: CredentialRequest, node: string): Promise<CredentialResponse> {
    const { state } = this.#parts.plane;
    if (!nodeIn(state, node))
      throw new InputError("refused", `${node} is not a member of ${state?.cluster.name ?? "this cluster"}`);
    const { agreed } = this;
    if (!agreed) throw new InputError("refused", "this cluster has no certificate authority yet");
    return {
      security: agreed,
      certificate: request.certificate ? await this.#issue(node, request) : null,
      sealed: encryptSecrets(
        request.publicKey,
        this.#credentials.secretsFor(state?.members.get(node)?.role === "voter", agreed),
      ),
    };
  }

  async #issue(
    node: string,
    { publicKey, hosts }: Pick<CredentialRequest, "publicKey" | "hosts">,
  ): Promise<string | null> {
    const { issuer } = this.#credentials;
    return issuer && issueWith(issuer, { node, publicKey, hosts, lifeMs: this.#parts.lifeMs }, this.agreed);
  }

  // ---- for this node

  async #tick(): Promise<void> {
    const { agreed } = this;
    if (!agreed) return this.#proposeInitialSecurity();
    this.#endPlaintext(agreed);
    const actions = this.#reconcile(agreed);
    // Peers rely on the registered certificate, so register it only once TLS is in use. Skip this step if there is no leader: the
    // missing credentials, which are fetched below, may be the cause.
    if (actions.register && this.#parts.env.certificates && this.#parts.plane.status().leader !== null)
      await this.#propose({ kind: "certify", member: this.#self, certificate: actions.register });
    const isMissing = actions.certificate !== "good" || actions.lacks.gossipKey || actions.lacks.authorityKey;
    if (actions.certificate !== "good" && this.mayIssue) await this.#certifyItself(actions.certificate);
    else if (isMissing) await this.#requestMissing(actions.certificate);
    else await this.#pollUnreachable();
    await this.#changeGossipKey(agreed);
  }

  /** Updates the trusted authorities, and uses the keys that this node has. */
  #reconcile(agreed: AgreedSecurity): ReconcileActions {
    const actions = this.#actionsFor(agreed);
    if (actions.trust) this.#credentials.trust(actions.trust, agreed);
    if (actions.gossipKeys) this.#credentials.setGossipKeys(actions.gossipKeys);
    return actions;
  }

  /** Stops sending and accepting plaintext, once all members have certificates. */
  #endPlaintext({ plain }: AgreedSecurity): void {
    const { env, gossip } = this.#parts;
    if (this.#credentials.stored.takesPlain !== plain) this.#credentials.setPlain(plain);
    if (plain || !env.certificates?.takesPlain || this.#isEndingPlaintext) return;
    this.#isEndingPlaintext = true;
    gossip()?.insist("sending");
    env.timers.after(PLAINTEXT_GRACE_MS, () => {
      if (this.#isStopped) return;
      gossip()?.insist("taking");
      env.certificates?.refusePlain();
      env.log.info("security.plain-refused");
    });
  }

  #actionsFor(agreed: AgreedSecurity): ReconcileActions {
    const { plane, env, lifeMs } = this.#parts;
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

  /** The first member that has the authority's key proposes its authority and gossip key as the cluster's security settings. */
  async #proposeInitialSecurity(): Promise<void> {
    const { state } = this.#parts.plane;
    const { issuer, gossipKeys } = this.#credentials;
    const [gossipKey] = gossipKeys;
    if (!state || isBelowBaseLevel(state) || !issuer || gossipKey === undefined) return;
    const { certificate } = issuer;
    const authority = { key: keyOf(certificate), certificate: derOf(certificate), bridge: null, trusted: true };
    const hash = toHex(this.#parts.env.sha256(fromBase64(gossipKey)));
    await this.#propose({ kind: "set-security", security: firstSecurity(authority, hash, false) }, 0);
  }

  async #certifyItself(action: "renew" | "replace"): Promise<void> {
    const key = await this.#keyFor(action);
    const request = { publicKey: publicKeyOf(key), hosts: [...this.#parts.hosts] };
    this.#install(await this.#issue(this.#self, request), key);
  }

  async #keyFor(action: ReconcileActions["certificate"]): Promise<string> {
    if (action !== "replace") return this.#credentials.stored.key;
    this.#nextKey ??= (await import("./authority.ts")).makeKeyPair().privateKey;
    return this.#nextKey;
  }

  /** Installs a new certificate. Returns false if it isn't from the newest authority, which means that the issuing member is behind. */
  #install(certificate: string | null, key: string): boolean {
    const newest = this.agreed?.authorities[0];
    if (certificate === null || !newest || !isIssuedBy(pemOf(newest.certificate), certificate)) return false;
    this.#credentials.installCertificate(certificate, key);
    this.#nextKey = null;
    this.#isRenamed = false;
    const { fromMs, untilMs } = lifetimeOf(certificate);
    this.#earlyMs = fromMs > this.#parts.env.clock.wallMs() ? fromMs : null;
    const expires = new Date(untilMs).toISOString();
    this.#parts.env.log.info("security.certified", { expires });
    return true;
  }

  /** Calls a different member each time, until one of them has the missing credentials. */
  async #requestMissing(action: ReconcileActions["certificate"]): Promise<void> {
    const others = this.#others().sort((a, b) => Number(b.isNear) - Number(a.isNear));
    const next = others.find(({ id }) => !this.#tried.has(id));
    if (!next) return this.#resetTried();
    this.#tried.add(next.id);
    const hasCertificate = await this.#requestFrom(next.id, action);
    if (action !== "good" && !hasCertificate)
      throw new InputError(
        "no-authority",
        `${next.id} can't renew this node's certificate: it doesn't have the authority's key`,
      );
  }

  /** Called when no member had the missing credentials. They may be lost, so the members are retried, but less often. */
  #resetTried(): void {
    const nowMs = this.#parts.env.clock.monotonicMs();
    if (nowMs - this.#lastPollMs < POLL_UNREACHABLE_MS) return;
    this.#lastPollMs = nowMs;
    this.#tried.clear();
  }

  /** Polls members that this node can't reach by gossip or links. After a pause or a network partition, this node can't decrypt
   *  their gossip if the gossip key has changed, and has no links to them if they trust another authority. */
  async #pollUnreachable(): Promise<void> {
    const nowMs = this.#parts.env.clock.monotonicMs();
    if (nowMs - this.#lastPollMs < POLL_UNREACHABLE_MS) return;
    const unreachable = this.#others().filter(({ isNear }) => !isNear);
    if (unreachable.length === 0) return;
    this.#lastPollMs = nowMs;
    const next = unreachable.find(({ id }) => !this.#tried.has(id)) ?? unreachable[0];
    if (next === unreachable[0]) this.#tried.clear();
    if (!next) return;
    this.#tried.add(next.id);
    // Failures are expected: most unreachable members are simply down.
    await this.#requestFrom(next.id, "good").catch((error: unknown) => {
      if (!(error instanceof LinkError || error instanceof InputError)) throw error;
      this.#parts.env.log.debug("security.not-asked", { peer: next.id, reason: error.message });
    });
  }

  /** The other members, voters first, because they have the authority's key. */
  #others(): { readonly id: string; readonly isNear: boolean }[] {
    const { plane, isLinked } = this.#parts;
    const members = sorted(plane.state?.members ?? new Map()).filter(({ id }) => id !== this.#self);
    const voters = members.filter(({ role }) => role === "voter");
    return [...voters, ...members.filter(({ role }) => role !== "voter")].map(({ id }) => ({
      id,
      isNear: isLinked(id),
    }));
  }

  /** @returns true if the member issued a certificate, and it was installed */
  async #requestFrom(node: string, action: ReconcileActions["certificate"]): Promise<boolean> {
    const { env, peerListener, hosts, plane, gossipedAddress } = this.#parts;
    const agreedAddress = plane.state?.members.get(node)?.addresses.peer;
    const address = gossipedAddress(node) ?? (agreedAddress ? parseAddress(agreedAddress) : null);
    if (!address) throw new LinkError(`the peer address of ${node} is not known`);
    const key = await this.#keyFor(action);
    const request = { publicKey: publicKeyOf(key), hosts: [...hosts], certificate: action !== "good" };
    const { security, certificate, sealed } = await requestCredentials(
      env,
      peerListener,
      { node, address },
      request,
    ).catch((error) => {
      this.#stopIfRemoved(node, error);
      throw error;
    });
    if (security.version > (this.agreed?.version ?? 0)) this.#received = security;
    this.#credentials.learn(decryptSecrets(key, sealed));
    this.onLearnt();
    // Save the certificate last: once it exists, the next start uses all stored credentials.
    this.#reconcile(this.agreed ?? security);
    const isInstalled = this.#install(certificate, key);
    if (isInstalled) this.#tried.clear();
    return isInstalled;
  }

  /** Stops this node if a member reports that this node was removed. The report is trusted only if the member has a newer state, and
   *  never while plaintext is accepted, because then anybody could send it. */
  #stopIfRemoved(node: string, error: unknown): void {
    const { plane, env, onGone } = this.#parts;
    const { version = 0, cluster } = plane.state ?? {};
    if (!(error instanceof Refused) || error.strangerAsOf <= version || env.certificates?.takesPlain) return;
    this.stop();
    env.log.warn("security.refused", { peer: node, reason: error.message });
    onGone(`${this.#self} is no longer a member of ${cluster?.name}: it was removed or replaced while it was down`);
  }

  /** On the leader, advances a rotation of the gossip key once all live members are ready for the next step. */
  async #changeGossipKey(agreed: AgreedSecurity): Promise<void> {
    const { plane, gossip } = this.#parts;
    const { next, last } = agreed.gossipKeys;
    if ((next ?? last) === null || plane.status().role !== "leader") return;
    const report = await gossip()?.keys("list", EMPTY_BYTES);
    const responses = [...(report?.answers.values() ?? [])];
    const keyrings: Keyrings = {
      isComplete: responses.length > 0 && responses.length >= (report?.members ?? 0) && responses.every(({ ok }) => ok),
      keys: responses.map(({ keys }) => keys.map((key) => toHex(this.#parts.env.sha256(fromBase64(key))))),
    };
    const security = afterKeyrings(agreed, keyrings);
    if (security) await this.#propose({ kind: "set-security", security }, agreed.version);
  }

  async #propose(command: SecurityCommand, ifVersion: number | null = null): Promise<void> {
    const proposal: CommandRequest = { ...command, by: this.#self, reason: null, ifVersion };
    const result = await this.#parts.plane.propose(proposal, PROPOSE_MS);
    if (!result.ok && result.slug !== "version-mismatch") throw new InputError(result.slug, result.message);
  }
}
