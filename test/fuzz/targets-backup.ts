import {
  decodeControl,
  decodeLog,
  decodeRows,
  encodeControl,
  encodeLog,
  encodeRows,
} from "../../src/cluster/backup/archive/contents.ts";
import { decodeManifest, encodeManifest, type Manifest } from "../../src/cluster/backup/archive/manifest.ts";
import { equalBytes, utf8 } from "../../src/kernel/bytes.ts";
import { manifestOf, T0 } from "../cluster/backup/archives.ts";
import { claim, type Target, unlessRefused } from "./target.ts";

/** A file of a backup: what is accepted is what its encoder makes. */
function content<T extends object>(
  name: string,
  samples: readonly T[],
  encode: (content: T) => Uint8Array,
  decode: (bytes: Uint8Array) => T,
): Target {
  return {
    name,
    seeds: () => samples.map(encode),
    parse(input) {
      const found = unlessRefused(() => decode(input));
      if (!found) return false;
      claim(equalBytes(encode(found), encode(decode(encode(found)))), "changes when it is stored again");
      return true;
    },
  };
}

const row = (key: string) => ({ bucket: "b", key, slot: 2 ** 31, conflict: key === "x", body: utf8(`body of ${key}`) });
const part = { rowsAt: { eu: 3 }, from: { eu: 3 }, to: { eu: 5, us: 2 } };
const { table: _, ...manifest } = manifestOf(T0, [part, part], {
  files: [{ kind: "log", name: "0".repeat(64), sizeBytes: 7, partitions: [1] }],
  owners: [{ node: "us", region: "us", isLinked: false, behindEntries: null, heardMs: T0 }],
  bucketKeys: [{ bucket: "b", fingerprint: null }],
});

export const BACKUP_TARGETS: readonly Target[] = [
  content<Manifest>(
    "backup-manifest",
    [
      manifest,
      { ...manifest, format: 2, runs: { files: [{ kind: "runs", name: "1".repeat(64), sizeBytes: 9 }], sizeBytes: 0 } },
    ],
    (one) => encodeManifest(one, true),
    (bytes) => decodeManifest("name", bytes),
  ),
  content(
    "backup-rows",
    [[{ partition: 3, vector: utf8("vector"), rows: [row("x"), row("y")] }], []],
    encodeRows,
    decodeRows,
  ),
  content("backup-log", [[{ partition: 3, atMs: T0, body: utf8("entry") }], []], encodeLog, decodeLog),
  content("backup-control", [{ state: utf8("{}"), salt: "00ff", bucketKeys: "[]" }], encodeControl, decodeControl),
];
