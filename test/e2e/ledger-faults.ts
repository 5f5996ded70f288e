import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Rng } from "../../src/kernel/rng.ts";
import { shuffle } from "../../src/kernel/rng.ts";
import type { RealCluster } from "./cluster.ts";
import { missing, pause } from "./faults.ts";

const LIBRARY = `/usr/lib/${process.arch === "arm64" ? "aarch64" : "x86_64"}-linux-gnu/faketime/libfaketime.so.1`;

/** Empty where clocks can be set. */
export const lackingClock: string = missing(LIBRARY);

/** What goes wrong in a trial, and where. */
export class Faults {
  readonly #cluster: RealCluster;
  readonly #say: (what: string) => void;
  /** Cut off first. */
  readonly #away: string;
  /** Its clock is an hour ahead for a while, in which it is cut off, too. */
  readonly ahead: string;
  readonly #killed: string;

  constructor(cluster: RealCluster, rng: Rng, say: (what: string) => void) {
    const names = cluster.nodes.map(({ name }) => name);
    shuffle(names, rng);
    [this.#away = "", this.ahead = ""] = names;
    // Every second time it starts with the wrong clock, about which it knows nothing yet.
    this.#killed = names[1 + rng.below(2)] ?? "";
    this.#cluster = cluster;
    this.#say = say;
  }

  async startNodes(): Promise<void> {
    this.#setClock("+0");
    await Promise.all(this.#cluster.nodes.map(({ name }) => this.#start(name)));
    await this.#cluster.founded();
  }

  /** Two cuts, a clock that jumps, and a `kill -9` meanwhile; when it returns, all is whole again. */
  async run(lengthMs: number): Promise<void> {
    const part = (share: number): Promise<void> => pause(share * lengthMs);
    await part(0.1);
    await this.#cutOff(this.#away);
    await part(0.2);
    await this.#heal();
    await part(0.05);
    this.#say(`the clock of ${this.ahead} is an hour ahead`);
    this.#setClock("+1h");
    await part(0.1);
    this.#say(`kill -9 of ${this.#killed}`);
    await this.#cluster.kill(this.#killed);
    await part(0.05);
    await this.#start(this.#killed);
    this.#say(`${this.#killed} is back`);
    await part(0.1);
    await this.#cutOff(this.ahead);
    await part(0.2);
    await this.#heal();
    await part(0.1);
    this.#say(`the clock of ${this.ahead} is right`);
    this.#setClock("+0");
    await part(0.1);
  }

  async #cutOff(name: string): Promise<void> {
    const others = this.#cluster.nodes.filter((node) => node.name !== name);
    await this.#cluster.network({ cut: others.map((other) => [name, other.name]) });
    this.#say(`${name} is cut off`);
  }

  async #heal(): Promise<void> {
    await this.#cluster.network({ cut: [] });
    this.#say("the cut is healed");
  }

  #start(name: string): Promise<unknown> {
    const isAhead = name === this.ahead && lackingClock === "";
    return this.#cluster.start(name, isAhead ? this.#clock() : {});
  }

  #setClock(shift: string): void {
    writeFileSync(this.#clockFile(), `${shift}\n`);
  }

  #clockFile(): string {
    return join(this.#cluster.dir, "clock");
  }

  /** Only the wall clock: the monotonic one never jumps. The library reads the file once in a second. */
  #clock(): Record<string, string> {
    return {
      LD_PRELOAD: LIBRARY,
      FAKETIME_TIMESTAMP_FILE: this.#clockFile(),
      FAKETIME_CACHE_DURATION: "1",
      DONT_FAKE_MONOTONIC: "1",
      FAKETIME_DONT_FAKE_MONOTONIC: "1",
    };
  }
}
