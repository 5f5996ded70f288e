import { describe } from "vitest";
import { openingClaims } from "./store-conflict-index.test-kit.ts";
import { logClaims } from "./store-log.test-kit.ts";
import { randomClaims } from "./store-random.test-kit.ts";
import { rowClaims } from "./store-rows.test-kit.ts";
import { snapshotClaims } from "./store-snapshots.test-kit.ts";
import { stateClaims } from "./store-state.test-kit.ts";
import type { StoreSubject } from "./store-subject.test-kit.ts";

export type { StoreSubject } from "./store-subject.test-kit.ts";

/** The conformance tests that every implementation of Store must pass. */
export function describeStore(name: string, subject: StoreSubject): void {
  describe(`${name} store`, () => {
    rowClaims(subject);
    openingClaims(subject);
    snapshotClaims(subject);
    logClaims(subject);
    stateClaims(subject);
    randomClaims(subject);
  });
}
