import { assertNever } from "../../src/kernel/assert.ts";
import { type Address, type Env, formatAddress, type HttpGetResponse, type Timer } from "../../src/runtime/env/env.ts";
import { consulAddresses, consulPath } from "../discovery/consul.ts";
import { sliceAddresses, slicesPath, statusMessage } from "../discovery/kubernetes.ts";
import {
  Discovery,
  type DiscoveryEffect,
  type DiscoveryEvent,
  type Ranked,
  type SourceView,
} from "../discovery/machine.ts";
import type { ConsulSource, KubernetesSource, LookupSource } from "../discovery/notation.ts";
import { srvTargets } from "../discovery/srv.ts";
import { canonicalHost, ipToBytes } from "../index.ts";

// The driver of seed discovery (discovery/machine.ts).

export type FinderEnv = Pick<Env, "clock" | "timers" | "rng" | "network" | "disk" | "log">;

/** How to reach registries and DNS. */
export interface LookupConfig {
  /** DNS server to use instead of the system's. */
  readonly dnsServer: Address | null;
  /** Sent to Consul if it isn't empty. */
  readonly consulToken: string;
  readonly kubernetesApi: Address;
  /** Folder with `token` and `ca.crt`, as pods get it. */
  readonly kubernetesCredentials: string;
}

/** The state of a source, with its configured text. */
export interface SeedSourceView extends SourceView {
  readonly source: string;
}

export interface SeedFinderOptions {
  readonly env: FinderEnv;
  readonly lookups: LookupConfig;
  /** Seeds that need no request. */
  readonly fixed: readonly Address[];
  readonly sources: readonly LookupSource[];
  /** Called with the new list when it has changed. The list includes `fixed`. */
  readonly onSeeds: (seeds: readonly Address[]) => void;
}

/** Time limit for one request and its response. Longer: silent servers are detected later. Shorter: slow servers always time out. */
const LOOKUP_MS = 5_000;
/** The largest response. An instance takes 1 to 2 KiB in Consul's response, and an endpoint 0.5 KiB in that of Kubernetes. */
const RESPONSE_BYTES_MAX = 1024 * 1024;
const CREDENTIAL_BYTES_MAX = 256 * 1024;
/** Longest text of another system that goes into our log. */
const REASON_CHARS_MAX = 300;

/** Carries out the effects of the discovery machine: polls DNS, Consul and Kubernetes in the background until it is closed. */
export class SeedFinder {
  readonly #options: SeedFinderOptions;
  readonly #machine: Discovery;
  readonly #timers = new Map<number, Timer>();
  readonly #abort = new AbortController();

  constructor(options: SeedFinderOptions) {
    this.#options = options;
    this.#machine = new Discovery(options.fixed, options.sources.length, options.env.rng.fork());
  }

  start(): void {
    this.#step({ kind: "start" });
  }

  views(): readonly SeedSourceView[] {
    return this.#options.sources.map(({ text }, i) => ({ source: text, ...this.#machine.view(i) }));
  }

  /** Also aborts requests that are in flight. */
  close(): void {
    this.#abort.abort();
    for (const timer of this.#timers.values()) timer.cancel();
    this.#timers.clear();
  }

  #step(event: DiscoveryEvent): void {
    if (this.#abort.signal.aborted) return;
    const effects = this.#machine.step(event, this.#options.env.clock.monotonicMs());
    for (const effect of effects) this.#perform(effect);
  }

  #perform(effect: DiscoveryEffect): void {
    const { env, sources, onSeeds } = this.#options;
    const nameOf = (source: number): string => sources[source]?.text ?? "";
    switch (effect.kind) {
      case "ask":
        this.#request(effect.ask, sources[effect.source] as LookupSource);
        break;
      case "set-timer":
        this.#setTimer(effect.token, effect.delayMs);
        break;
      case "seeds":
        onSeeds(effect.seeds);
        break;
      case "answered": {
        const addresses = effect.addresses.map(formatAddress);
        env.log.info("gossip.seeds-found", { source: nameOf(effect.source), addresses });
        break;
      }
      case "unanswered": {
        const { source, reason, kept } = effect;
        env.log.warn("gossip.seeds-not-found", { source: nameOf(source), reason, kept });
        break;
      }
      default:
        assertNever(effect);
    }
  }

  #setTimer(token: number, delayMs: number): void {
    const fire = (): void => {
      this.#timers.delete(token);
      this.#step({ kind: "timer", token });
    };
    this.#timers.set(token, this.#options.env.timers.after(delayMs, fire));
  }

  #request(ask: number, source: LookupSource): void {
    this.#lookUp(source).then(
      (named) => this.#step({ kind: "found", ask, named }),
      (error: unknown) => this.#step({ kind: "failed", ask, reason: reasonOf(error) }),
    );
  }

  #lookUp(source: LookupSource): Promise<Ranked> {
    switch (source.kind) {
      case "dns":
        return this.#addressesOf(source.name, source.port).then((addresses) => [addresses]);
      case "srv":
        return this.#services(source.name);
      case "consul":
        return this.#consul(source);
      case "kubernetes":
        return this.#kubernetes(source);
      default:
        return assertNever(source);
    }
  }

  get #limits(): { readonly timeoutMs: number; readonly signal: AbortSignal } {
    return { timeoutMs: LOOKUP_MS, signal: this.#abort.signal };
  }

  async #addressesOf(name: string, port: number): Promise<readonly Address[]> {
    if (ipToBytes(name) !== undefined) return [{ host: canonicalHost(name), port }];
    const server = this.#options.lookups.dnsServer ?? undefined;
    const hosts = await this.#options.env.network.resolve(name, { ...this.#limits, server });
    // Addresses with a zone (fe80::1%eth0) mean something on one link of one machine only.
    return hosts.filter((host) => ipToBytes(host) !== undefined).map((host) => ({ host: canonicalHost(host), port }));
  }

  /** Looks up the targets' addresses, even if the SRV response had them: resolvers don't pass those on. */
  async #services(name: string): Promise<Ranked> {
    const server = this.#options.lookups.dnsServer ?? undefined;
    const records = await this.#options.env.network.resolveServices(name, { ...this.#limits, server });
    const targets = srvTargets(records);
    const results = await Promise.allSettled(targets.map((target) => this.#addressesOf(target.name, target.port)));
    const addresses = results.flatMap((result) => (result.status === "fulfilled" ? [result.value] : []));
    const failed = results.findIndex((result) => result.status === "rejected");
    if (addresses.length === 0 && failed >= 0) {
      const { reason } = results[failed] as PromiseRejectedResult;
      throw new Error(`none of its targets has an address; ${targets[failed]?.name}: ${reasonOf(reason)}`);
    }
    return addresses;
  }

  async #consul(source: ConsulSource): Promise<Ranked> {
    const { consulToken } = this.#options.lookups;
    const response = await this.#options.env.network.httpGet({
      ...this.#limits,
      secure: source.secure,
      server: source.server,
      path: consulPath(source),
      headers: { accept: "application/json", ...(consulToken !== "" && { "x-consul-token": consulToken }) },
      bodyBytesMax: RESPONSE_BYTES_MAX,
    });
    if (response.status !== 200) throw refusal("Consul", response, response.body, consulToken);
    return consulAddresses(response.body);
  }

  /** Reads the token and the certificate again for each request, because a pod's token is replaced about every hour. */
  async #kubernetes(source: KubernetesSource): Promise<Ranked> {
    const { network, disk } = this.#options.env;
    const { kubernetesApi, kubernetesCredentials } = this.#options.lookups;
    const token = (await disk.readText(`${kubernetesCredentials}/token`, CREDENTIAL_BYTES_MAX)).trim();
    const ca = await disk.readText(`${kubernetesCredentials}/ca.crt`, CREDENTIAL_BYTES_MAX);
    const response = await network.httpGet({
      ...this.#limits,
      secure: true,
      server: kubernetesApi,
      path: slicesPath(source),
      headers: { accept: "application/json", authorization: `Bearer ${token}` },
      ca,
      bodyBytesMax: RESPONSE_BYTES_MAX,
    });
    if (response.status !== 200) throw refusal("Kubernetes", response, statusMessage(response.body), token);
    return sliceAddresses(response.body, source.port);
  }
}

function reasonOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** Makes an error from a refusal. The server's text belongs in the log, because it says what is missing (a policy or a role).
 *  But the text may repeat the secret that was sent, so the secret is redacted. */
function refusal(system: string, { status }: HttpGetResponse, detail: string, secret: string): Error {
  const safe = secret === "" ? detail : detail.replaceAll(secret, "(secret)");
  // biome-ignore lint/suspicious/noControlCharactersInRegex: they are what is taken out
  const plain = safe.replace(/[\u0000-\u001f\u007f]+/g, " ").trim();
  return new Error(`${system} answered ${status}${plain === "" ? "" : `: ${plain.slice(0, REASON_CHARS_MAX)}`}`);
}
