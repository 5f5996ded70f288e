import { createDecipheriv, createHash } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { gunzipSync } from "node:zlib";
import { expect, it } from "vitest";

// Reads the files as docs/reference/backup-format.md describes them, without any code of ours: what the page promises to other programs.

const FIXTURE = fileURLToPath(new URL("format-1", import.meta.url));
const key = Buffer.from(readFileSync(`${FIXTURE}/backup.key`, "utf8"), "base64");

const sha256 = (...parts: (string | Uint8Array)[]): string => {
  const hash = createHash("sha256");
  for (const part of parts) hash.update(part);
  return hash.digest("hex");
};

function unsealed(kind: string, bytes: Buffer): Buffer {
  const decipher = createDecipheriv("aes-256-gcm", key, bytes.subarray(0, 12));
  decipher.setAAD(Buffer.from(kind)).setAuthTag(bytes.subarray(-16));
  return Buffer.concat([decipher.update(bytes.subarray(12, -16)), decipher.final()]);
}

/** Unsigned LEB128. */
function uint(bytes: Buffer, at: { now: number }): number {
  let value = 0;
  for (let scale = 1; ; scale *= 128) {
    const byte = bytes[at.now++] ?? 0;
    value += (byte & 127) * scale;
    if (byte < 128) return value;
  }
}

function piece(bytes: Buffer, at: { now: number }): Buffer {
  const length = uint(bytes, at);
  at.now += length;
  return bytes.subarray(at.now - length, at.now);
}

function keysIn(rows: Buffer): string[] {
  const [found, at]: [string[], { now: number }] = [[], { now: 0 }];
  while (at.now < rows.length) {
    uint(rows, at);
    piece(rows, at);
    for (let left = uint(rows, at); left > 0; left--) {
      found.push(`${piece(rows, at)}/${piece(rows, at)}`);
      uint(rows, at);
      at.now += 1;
      piece(rows, at);
    }
  }
  return found.sort();
}

it.each(["plain", "sealed"])("the files of the %s archive are as the manual says", (cluster) => {
  const folder = `${FIXTURE}/${cluster === "sealed" ? `sealed+${sha256(key, "name").slice(0, 8)}` : cluster}`;
  const names = readdirSync(`${folder}/manifest`).sort();
  expect(names).toHaveLength(3);
  const manifests = names.map((name) => {
    const stored = readFileSync(`${folder}/manifest/${name}`);
    const manifest = JSON.parse(gunzipSync(stored).toString());
    const salted = manifest.isSealed ? [Buffer.from(sha256(key, "manifest"), "hex"), stored] : [stored];
    const time = new Date(manifest.atMs).toISOString().replace(/[-:]/g, "");
    expect(name).toBe(`${time}-${manifest.node}-${sha256(...salted).slice(0, 32)}.json.gz`);
    expect(manifest).toMatchObject({ format: 1, replica: "everywhere", isSealed: cluster === "sealed" });
    expect(manifest.partitions).toHaveLength(2 ** manifest.layout.partitionBits);
    return manifest;
  });
  expect(manifests.map(({ before }) => before && `${before}.json.gz`)).toEqual([null, ...names.slice(0, 2)]);
  const contents = manifests.flatMap(({ files }) =>
    files.map(({ kind, name, sizeBytes }: { kind: string; name: string; sizeBytes: number }) => {
      const stored = readFileSync(`${folder}/${kind}/${name}`);
      expect([sha256(stored), stored.length]).toEqual([name, sizeBytes]);
      return { kind, bytes: gunzipSync(cluster === "sealed" ? unsealed(kind, stored) : stored) };
    }),
  );
  const rows = contents.filter(({ kind }) => kind === "rows").map(({ bytes }) => keysIn(bytes));
  expect(rows).toEqual([["birds/robin", "birds/seen", "birds/songs", "patients/ann"]]);
  const control = JSON.parse(String(contents.findLast(({ kind }) => kind === "control")?.bytes));
  expect(control.salt).toBe("00112233445566778899aabbccddeeff");
  expect(JSON.parse(control.state).bucketKeys).toMatchObject([{ bucket: "patients" }]);
});
