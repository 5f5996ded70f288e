// The interface to a node's stored credentials, so that rotation doesn't depend on their files.

/** What a node saves about its cluster's security, beside its data. All texts are PEM. */
export interface StoredCredentials {
  /** The node's own certificate, and those that lead from its authority to older ones. */
  readonly certificate: string;
  readonly key: string;
  /** All authorities that the node trusts, the newest first. */
  readonly authorities: string;
  /** Private keys of authorities. A node that has one can let other nodes in. */
  readonly authorityKeys: string;
  /** Base64; the first key encrypts. */
  readonly gossipKeys: readonly string[];
  /** True while other members may have no certificate yet. */
  readonly takesPlain: boolean;
}

export interface Keychain {
  /** Null if the node has no certificate. */
  read(): StoredCredentials | null;
  /** Saves everything in one step, so that a crash leaves no half. Throws an Error if the disk doesn't accept it. */
  keep(kept: StoredCredentials): void;
}

interface Listener {
  readonly bind: { readonly host: string };
  readonly advertise: { readonly host: string };
  readonly names: readonly string[];
}

/** The names and addresses by which clients may call a node. */
export function hostsOf({ bind, advertise, names }: Listener): string[] {
  const hosts = [bind.host, advertise.host].filter((host) => host !== "0.0.0.0" && host !== "::");
  return [...new Set([...hosts, ...names])];
}
