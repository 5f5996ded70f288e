import { setTimeout as sleep } from "node:timers/promises";
import { Command } from "commander";
import { packetBytesOf, secretSent } from "../../api/hkp/armor.ts";
import { encodePacket, packetsOf, TAG } from "../../api/hkp/packets.ts";
import type { Report } from "../../api/hkp/uploads.ts";
import { InputError } from "../../kernel/assert.ts";
import { concatBytes } from "../../kernel/bytes.ts";
import { contextOf, DEFAULT_NODE, withExamples } from "../framework/context.ts";
import { CliError, EXIT, type ExitCode } from "../framework/exit.ts";
import { keyPath, type NodeClient } from "../framework/http-client.ts";
import { bytesIfThere } from "../framework/text-file.ts";
import { preview } from "../output/output.ts";

const DEFAULT_KEY_SERVER = "http://127.0.0.1:11371";
const UPLOAD_CERTIFICATES = 50;
const UPLOAD_BYTES = 4 * 2 ** 20;
/** If the certificates are not in a home, a node that runs the key server deletes a forgotten certificate within this time. */
const DELETION_MS = 2_000;
const POLL_MS = 100;

/** `starling pgp`: administers the OpenPGP key server. */
export function pgpCommand(): Command {
  return new Command("pgp")
    .description("the OpenPGP key server: import certificates, forget them, confirm their addresses")
    .addCommand(importCommand())
    .addCommand(forgetCommand())
    .addCommand(confirmCommand());
}

function importCommand(): Command {
  const command = new Command("import")
    .description("upload keyrings or dumps to the key server; certificates that already exist are merged")
    .argument("<files...>", "binary or armored; - is standard input")
    .option("--keyserver <url>", `the address of hkp.bind (default: ${DEFAULT_KEY_SERVER}, if no other node is named)`)
    .action(async (files: string[], { keyserver }: { keyserver?: string }, self: Command) => {
      const { out, client } = contextOf(self);
      const server = client.at(keyServerUrl(client.url, keyserver));
      const total = { inserted: 0, updated: 0, unchanged: 0, refused: 0 };
      const { missing, exitCode } = await importFiles(server, files, total);
      const show = (): void =>
        out.line(
          Object.entries(total)
            .map(([name, count]) => `${count} ${name}`)
            .join(", "),
        );
      out.outcome(total, missing, show, exitCode);
    });
  return withExamples(command, [
    "the keys of Debian's developers",
    "pgp import /usr/share/keyrings/debian-keyring.gpg",
  ]);
}

const OUTCOMES = ["inserted", "updated", "unchanged", "refused"] as const;

/** Adds the certificates to `total`, and returns a sentence for each part that is not stored. Stops at the first failure. */
async function importFiles(
  server: NodeClient,
  files: readonly string[],
  total: Record<(typeof OUTCOMES)[number], number>,
): Promise<{ readonly missing: string[]; readonly exitCode: ExitCode }> {
  const missing: string[] = [];
  for (const [at, file] of files.entries()) {
    let offset = 0;
    try {
      for (const certificates of readUploads(file)) {
        const report = await upload(server, concatBytes(certificates));
        for (const name of OUTCOMES) total[name] += report[name].length;
        for (const { certificate, detail } of report.refused)
          missing.push(`${file}: certificate ${offset + certificate} was refused: ${preview(detail, 300)}`);
        offset += certificates.length;
      }
    } catch (error) {
      if (!(error instanceof CliError) || at + offset === 0) throw error;
      const left = [`${file} from certificate ${offset + 1} on`, ...files.slice(at + 1)];
      return { missing: [...missing, ...error.lines, `not imported: ${left.join(", ")}`], exitCode: error.exitCode };
    }
  }
  return { missing, exitCode: EXIT.refused };
}

/** Where an upload and the caller's token go. The default key server belongs to the default node. If the user has named
 *  another node, then whatever listens at the default address may belong to another cluster. */
function keyServerUrl(node: string, keyserver: string | undefined): string {
  if (keyserver !== undefined) return keyserver.replace(/^hkp/, "http");
  if (node === DEFAULT_NODE) return DEFAULT_KEY_SERVER;
  throw new CliError(
    EXIT.usage,
    `the key server of ${node} has its own port: add --keyserver with the address of that node's hkp.bind. Nothing was sent`,
  );
}

/** Splits a file into batches of certificates. Parses the whole file first, so that no part of a damaged file is sent. */
function readUploads(file: string): Uint8Array[][] {
  const bytes = bytesIfThere(file === "-" ? 0 : file);
  if (bytes === null) throw new CliError(EXIT.usage, `there is no file ${file}`);
  const certificates: Uint8Array[][] = [];
  try {
    for (const packet of packetsOf(packetBytesOf(bytes))) {
      if (packet.tag === TAG.secretKey || packet.tag === TAG.secretSubkey) throw secretSent();
      if (packet.tag === TAG.key || certificates.length === 0) certificates.push([]);
      certificates.at(-1)?.push(encodePacket(packet));
    }
  } catch (error) {
    throw error instanceof InputError ? new CliError(EXIT.usage, `${file}: ${error.message}`) : error;
  }
  const uploads: Uint8Array[][] = [];
  let size = 0;
  for (const certificate of certificates.map((packets) => concatBytes(packets))) {
    const last = uploads.at(-1);
    const fits = last && last.length < UPLOAD_CERTIFICATES && size + certificate.length <= UPLOAD_BYTES;
    size = (fits ? size : 0) + certificate.length;
    if (fits) last.push(certificate);
    else uploads.push([certificate]);
  }
  return uploads;
}

async function upload(server: NodeClient, body: Uint8Array): Promise<Report> {
  const headers = { "content-type": "application/pgp-keys" };
  for (;;) {
    const response = await server.request("POST", "/pks/v2/certs", { body, headers, allow: [400, 404, 410, 413, 429] });
    const text = await response.text();
    if (response.headers.get("content-type") === "application/json") return JSON.parse(text) as Report;
    if (response.status !== 429)
      throw new CliError(EXIT.refused, `${server.url} refused an upload: ${preview(text.trim(), 300)}`);
    await sleep(1_000 * Number(response.headers.get("retry-after") ?? 1));
  }
}

function fingerprintOf(text: string): string {
  const digits = text.replaceAll(/\s/g, "").replace(/^0x/i, "").toLowerCase();
  if (!/^(?:[0-9a-f]{40}|[0-9a-f]{64})$/.test(digits))
    throw new CliError(
      EXIT.usage,
      `${JSON.stringify(preview(text))} is not a fingerprint: expected 40 or 64 hex digits`,
    );
  return digits;
}

/** Sets a flag for a certificate, or clears the flag with `--undo`.
 *  @param describe returns the line that reports the result */
async function setFlag(
  self: Command,
  { bucket, key, fingerprint }: { readonly bucket: string; readonly key: string; readonly fingerprint: string },
  describe: (isOn: boolean, isStored: () => Promise<boolean>) => Promise<string>,
): Promise<void> {
  const { out, client } = contextOf(self);
  const isOn = self.opts<{ undo?: true }>().undo !== true;
  const statusOfCertificate = async (): Promise<number> =>
    (await client.request("HEAD", keyPath("/v1/kv", "pgp", fingerprint), { allow: [403, 404] })).status;
  // A certificate may be forgotten or confirmed before it is uploaded, so this is no error.
  if (isOn && (await statusOfCertificate()) === 404) out.note(`there is no certificate ${fingerprint} at this node`);
  const body = JSON.stringify({ ops: [{ op: isOn ? "enable" : "disable" }] });
  const headers = { "content-type": "application/json" };
  await (await client.request("POST", keyPath("/v1/ops", bucket, key), { body, headers })).arrayBuffer();
  const summary = await describe(isOn, async () => (await statusOfCertificate()) === 200);
  out.result({ bucket, key, isOn }, () => out.line(summary));
}

function forgetCommand(): Command {
  const command = new Command("forget")
    .description("delete a certificate on all nodes, and refuse it from now on")
    .argument("<fingerprint>")
    .option("--undo", "accept uploads of the certificate again")
    .action((text: string, _: unknown, self: Command) => {
      const key = fingerprintOf(text);
      return setFlag(self, { bucket: "pgp-forgotten", key, fingerprint: key }, async (isOn, isStored) => {
        if (!isOn) return `${key} ${(await isStored()) ? "was not deleted, and is served" : "can be uploaded"} again`;
        for (let waitedMs = 0; await isStored(); waitedMs += POLL_MS) {
          if (waitedMs >= DELETION_MS)
            return `${key} is forgotten, and no longer served. It is still stored: a node with hkp.bind deletes it within 10 minutes`;
          await sleep(POLL_MS);
        }
        return `${key} is forgotten`;
      });
    });
  return withExamples(command, ["when its owner asks for it", "pgp forget 0123456789ABCDEF0123456789ABCDEF01234567"]);
}

function confirmCommand(): Command {
  const command = new Command("confirm")
    .description(
      "confirm that an address belongs to a certificate, so that nodes with hkp.show_names = confirmed show it",
    )
    .argument("<fingerprint>")
    .argument("<address>")
    .option("--undo", "hide the address again")
    .action((text: string, address: string, _: unknown, self: Command) => {
      if (!/^[^\s<>@]+@[^\s<>@]+$/.test(address))
        throw new CliError(EXIT.usage, "write the address as ann@example.org");
      const fingerprint = fingerprintOf(text);
      const flag = { bucket: "pgp-confirmed", key: `${fingerprint}/${address.toLowerCase()}`, fingerprint };
      return setFlag(self, flag, async (isOn) => `${address} is ${isOn ? "" : "no longer "}confirmed`);
    });
  return withExamples(command, [
    "after its owner has answered your mail",
    "pgp confirm 0123456789ABCDEF0123456789ABCDEF01234567 ann@example.org",
  ]);
}
