import { describe, expect, it } from "vitest";
import { Invitations } from "../../../src/cluster/bootstrap/invitations.ts";
import type { BootstrapRequest, BootstrapResponse } from "../../../src/cluster/bootstrap/messages.ts";
import { SharedSecret } from "../../../src/cluster/bootstrap/shared-secret.ts";
import { utf8 } from "../../../src/kernel/bytes.ts";
import { makeAead } from "../../../src/runtime/env/real/aead.ts";
import { sha256 } from "../../../src/runtime/env/real/env.ts";

const SECRET = "0123456789abcdef0123456789abcdef";
const NONE: BootstrapResponse = { node: "b", state: "none", expects: ["a", "b"], before: null };
let nonces = 0;
const crypto = { sha256, aead: makeAead(() => new Uint8Array(12).fill(++nonces)) };

/** A node that answers, and others that ask it. */
class Door {
  nowMs = 1_700_000_000_000;
  text: string | null = SECRET;
  readonly invitations = new Invitations(
    { ...crypto, clock: { wallMs: () => this.nowMs, monotonicMs: () => this.nowMs } },
    () => this.text,
  );
  #asked = 0;

  question(more: Partial<BootstrapRequest> = {}): BootstrapRequest {
    this.#asked += 1;
    return { node: "a", nonce: this.#asked.toString(16).padStart(32, "0"), atMs: this.nowMs, wants: "news", ...more };
  }

  async ask(
    question: BootstrapRequest,
    text = SECRET,
    told: BootstrapResponse = NONE,
  ): Promise<BootstrapResponse | null> {
    const asking = new SharedSecret(text, crypto);
    const sealed = await this.invitations.answer(asking.sign(question), "b", () => told);
    return sealed && asking.open(question, sealed);
  }
}

describe("questions of nodes that look for a cluster", () => {
  it("are answered so that only who has the secret can read it, and only to this question", async () => {
    const door = new Door();
    const question = door.question();
    const asking = new SharedSecret(SECRET, crypto);
    const sealed = await door.invitations.answer(asking.sign(question), "b", () => NONE);
    expect(sealed && asking.open(question, sealed)).toEqual(NONE);
    expect(sealed && asking.open(door.question(), sealed)).toBeNull();
    expect(sealed && new SharedSecret(`${SECRET}0`, crypto).open(question, sealed)).toBeNull();
    expect(Buffer.from(sealed ?? []).toString("latin1")).not.toContain("none");
  });

  it("take a secret that nobody guesses", () => {
    expect(() => new SharedSecret("short", crypto)).toThrow(
      "has 32 to 1024 characters: `openssl rand -hex 32` makes one",
    );
  });

  it("get no answer with another secret, changed, too long, or if this node has none", async () => {
    const door = new Door();
    expect(await door.ask(door.question(), `${SECRET}0`)).toBeNull();
    const signed = new SharedSecret(SECRET, crypto).sign(door.question());
    const changed = utf8(Buffer.from(signed).toString().replace('"a"', '"x"'));
    for (const bytes of [changed, utf8("{}"), utf8("[1]"), utf8("no JSON"), new Uint8Array(600)])
      expect(await door.invitations.answer(bytes, "b", () => NONE)).toBeNull();
    expect(door.invitations.counts).toEqual({ invited: 0, refused: 6 });
    for (const text of [null, "too short"]) {
      door.text = text;
      expect(await door.ask(door.question())).toBeNull();
    }
  });

  it("count once: a recorded one gets no answer, and an old one only the time", async () => {
    const door = new Door();
    const question = door.question();
    expect(await door.ask(question)).toEqual(NONE);
    expect(await door.ask(question)).toBeNull();
    door.nowMs += 59_000;
    expect(await door.ask(question)).toBeNull();
    door.nowMs += 2_000;
    expect(await door.ask(question)).toEqual({ node: "b", state: "other-time", atMs: door.nowMs });
    expect(await door.ask(door.question({ atMs: door.nowMs + 61_000 }))).toMatchObject({ state: "other-time" });
  });

  it("let in sixteen nodes a minute; a changed secret counts at once", async () => {
    const door = new Door();
    const token: BootstrapResponse = { node: "b", state: "token", token: "id.secret" };
    const enter = (): Promise<BootstrapResponse | null> => door.ask(door.question({ wants: "token" }), SECRET, token);
    for (let i = 0; i < 16; i++) expect(await enter()).toEqual(token);
    expect(await enter()).toMatchObject({ state: "unable" });
    door.nowMs += 61_000;
    expect(await enter()).toEqual(token);
    expect(door.invitations.counts.invited).toBe(17);
    door.text = SECRET.replace("0", "f");
    expect(await enter()).toBeNull();
  });
});
