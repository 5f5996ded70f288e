import { randomBytes } from "node:crypto";
import { existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import { InputError } from "../../kernel/assert.ts";
import { toBase64 } from "../../kernel/bytes.ts";
import type { SettingName, Values } from "../../runtime/config/settings.ts";
import type { Config } from "../../runtime/config/types.ts";
import type { Keychain, StoredCredentials } from "../../security/pki/keychain.ts";
import { hostsOf } from "../../security/pki/keychain.ts";
import { readIfThere, writeSecretFile } from "./cluster-file.ts";

// Certificates and keys in the data directory, for clusters with their own authority. Operators need not copy files or name them.

const FOLDER = "security";

const pathsIn = (dataDir: string) => {
  const at = (file: string): string => join(dataDir, FOLDER, file);
  return {
    /** The node's certificate and its key, in one file, so that a crash can't separate them. */
    node: at("node.pem"),
    /** The certificates of the authorities. Clients need this file, too. */
    authorities: at("authority.crt"),
    /** The authorities' keys. Whoever has this file can make certificates for nodes. */
    authorityKeys: at("authority.key"),
    gossipKeys: at("gossip.keys"),
    /** This file exists while the node also accepts plain text. */
    plain: at("takes-plain"),
  };
};

export function keychainIn(dataDir: string): Keychain {
  const paths = pathsIn(dataDir);
  return {
    read() {
      const node = readIfThere(paths.node);
      if (node === null) return null;
      const [key = ""] = /^-----BEGIN PRIVATE KEY-----[^-]+-----END PRIVATE KEY-----\n/.exec(node) ?? [];
      return {
        certificate: node.slice(key.length),
        key,
        authorities: readIfThere(paths.authorities) ?? "",
        authorityKeys: readIfThere(paths.authorityKeys) ?? "",
        gossipKeys: (readIfThere(paths.gossipKeys) ?? "").trim().split(","),
        takesPlain: existsSync(paths.plain),
      };
    },
    keep(credentials) {
      try {
        saveCredentials(dataDir, credentials);
      } catch (error) {
        throw new InputError("not-kept", error instanceof Error ? error.message : String(error));
      }
    },
  };
}

export function saveCredentials(dataDir: string, credentials: StoredCredentials): void {
  const paths = pathsIn(dataDir);
  const write = (path: string, text: string): void => {
    if (text !== (readIfThere(path) ?? "")) writeSecretFile(path, text);
  };
  write(paths.authorityKeys, credentials.authorityKeys);
  write(paths.authorities, credentials.authorities);
  write(paths.gossipKeys, `${credentials.gossipKeys.join(",")}\n`);
  if (credentials.takesPlain) write(paths.plain, "until all members have certificates\n");
  else rmSync(paths.plain, { force: true });
  // This file comes last, because the next start uses all these files once it exists.
  write(paths.node, credentials.certificate && credentials.key + credentials.certificate);
}

/** Creates a certificate authority, and the first node's certificate. @returns the path of the authority's certificate */
export async function bootstrapSecurity(dataDir: string, values: Values, cluster: string): Promise<string> {
  const { issue, makeAuthority, makeKeyPair } = await import("../../security/pki/authority.ts");
  const authority = makeAuthority(cluster);
  const { privateKey, publicKey } = makeKeyPair();
  const subject = { node: values["node.id"], publicKey, hosts: hostsOf(listenerOf(values)) };
  saveCredentials(dataDir, {
    certificate: issue(authority, { ...subject, lifeMs: values["security.certificate_life"] }),
    key: privateKey,
    authorities: authority.certificate,
    authorityKeys: authority.key,
    gossipKeys: [toBase64(new Uint8Array(randomBytes(32)))],
    takesPlain: false,
  });
  return pathsIn(dataDir).authorities;
}

export function listenerOf(values: Values): Parameters<typeof hostsOf>[0] {
  const { "client.bind": bind, "client.advertise": advertise, "client.names": names } = values;
  return { bind, advertise: advertise ?? bind, names };
}

/** Returns default settings that point to the stored certificates and keys. Empty if the directory has none. */
export function credentialSettings(dataDir: string): ReadonlyMap<SettingName, string> {
  const paths = pathsIn(dataDir);
  const keys = readIfThere(paths.gossipKeys);
  if (!keys?.trim() || !existsSync(paths.node)) return new Map();
  const plain: [SettingName, string][] = [
    ["security.peers", "both"],
    ["gossip.verify_incoming", "false"],
    ["gossip.verify_outgoing", "false"],
  ];
  return new Map<SettingName, string>([
    ["security.tls_cert", paths.node],
    ["security.tls_key", paths.node],
    ["security.tls_ca", paths.authorities],
    ["gossip.keys", keys.trim()],
    ...(existsSync(paths.plain) ? plain : []),
  ]);
}

/** Names the files of the data directory that a node needs and can't get again from its peers. */
export function irreplaceable(dataDir: string): string {
  return existsSync(join(dataDir, FOLDER)) ? `cluster.json and ${FOLDER}` : "cluster.json";
}

/** Returns the node's certificates and keys; undefined if the settings name other certificates. */
export function keychainOf({ node, tls }: Pick<Config, "node" | "tls">): Keychain | undefined {
  return tls === undefined || tls.ca === pathsIn(node.dataDir).authorities ? keychainIn(node.dataDir) : undefined;
}
