import type { BootstrapRequest } from "../../src/cluster/bootstrap/messages.ts";
import { SharedSecret } from "../../src/cluster/bootstrap/shared-secret.ts";
import { toHex, utf8 } from "../../src/kernel/bytes.ts";
import { makeAead } from "../../src/runtime/env/real/aead.ts";
import { sha256 } from "../../src/runtime/env/real/env.ts";
import { pick } from "./mutate.ts";
import { claim, type Target } from "./target.ts";
import { mutated, toJsonText, treeOf } from "./tree.ts";

const secret = new SharedSecret("a secret of thirty-two characters", {
  sha256,
  aead: makeAead(() => new Uint8Array(12)),
});
const QUESTIONS: readonly BootstrapRequest[] = [
  { node: "eu-1", nonce: "0".repeat(32), atMs: 1_700_000_000_000, wants: "news" },
  { node: "a", nonce: "0123456789abcdef".repeat(2), atMs: 0, wants: "token" },
];

/** Questions of nodes that look for a cluster: anybody can send one. */
export const JOINING_TARGETS: readonly Target[] = [
  {
    name: "joining-question",
    seeds: () => QUESTIONS.map((question) => secret.sign(question)),
    structured(rng) {
      const question = { ...pick(rng, QUESTIONS), nonce: toHex(sha256(utf8(String(rng.u32())))).slice(0, 32) };
      const signed = secret.sign(question);
      // Right in half of all cases; in the others, a place or two differ.
      return rng.below(2) === 0
        ? signed
        : utf8(toJsonText(mutated(rng, [treeOf(JSON.parse(String.fromCharCode(...signed)))])));
    },
    parse(input) {
      const question = secret.read(input);
      if (question) claim(secret.read(secret.sign(question)) !== null, "can be asked again");
      return question !== null;
    },
  },
];
