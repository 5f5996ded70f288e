import { describe, expect, it } from "vitest";
import { lawsOf } from "../../crdt/contract.test-kit.ts";
import type { LawSubject } from "../../crdt/replicas.test-kit.ts";
import { lawTools, subjects } from "./law-subjects.ts";

const CASES = 30;

/** Each of its requests is refused: no key holds a flag and a counter that one request wrote. */
const refused: LawSubject = {
  ...subjects.flag,
  request: () => [
    { path: [], slot: { op: "enable" } },
    { path: [], slot: { op: "increment", by: 1n } },
  ],
  update: (...drawn) => refused.request(...drawn),
};

/** Counts without ever setting bounds. */
const neverBounded: LawSubject = { ...subjects.counter, isOwn: subjects.bounded.isOwn };

describe("no law holds of a type", () => {
  it.each(lawsOf(refused, lawTools))("whose writes are all refused: $claim", async (law) => {
    await expect(law.check(CASES)).rejects.toThrow("too little evidence");
  });

  it.each(lawsOf(neverBounded, lawTools))("that was never written, though others were: $claim", async (law) => {
    await expect(law.check(CASES)).rejects.toThrow("too little evidence");
  });
});
