import { utf8, Writer } from "../../kernel/bytes.ts";
import { Mac } from "../../kernel/mac.ts";
import { RetiredActors } from "../../replica/api.ts";
import { type ContextParts, ContextTokens } from "./contexts.ts";
import { CursorTokens } from "./cursors.ts";
import { FeedTokens } from "./feeds.ts";
import { ReceiptTokens } from "./receipts.ts";
import { SessionTokens } from "./sessions.ts";
import { SHARD_PARTITIONS } from "./vector-codec.ts";

export interface TokensParts extends ContextParts {
  readonly clusterId: string;
  /** Runs that have ended. If absent, tokens name all runs. */
  readonly endedRuns?: RetiredActors;
}

/** Creates and parses the opaque tokens that clients send back. Each has a version, a body and a MAC. The MAC is needed
 *  because a forged context could suppress a future write. Every node can read the tokens of the others, as the MAC's
 *  key comes from the cluster's salt. */
export class Tokens {
  readonly contexts: ContextTokens;
  readonly sessions: SessionTokens;
  readonly feeds: FeedTokens;
  readonly receipts: ReceiptTokens;
  readonly cursors: CursorTokens;

  constructor(parts: TokensParts) {
    const { sha256, salt, clusterId, endedRuns = new RetiredActors() } = parts;
    const key = { mac: new Mac(sha256, sha256(new Writer().raw(salt).raw(utf8("tokens")).finish())), clusterId };
    const base = (parts.shard?.number ?? 0) * SHARD_PARTITIONS;
    this.contexts = new ContextTokens(key, parts);
    this.sessions = new SessionTokens(key, endedRuns, base);
    this.feeds = new FeedTokens(key, endedRuns);
    this.receipts = new ReceiptTokens(key, base);
    this.cursors = new CursorTokens(key);
  }
}
