// The two output formats of `/v1/changes`: server-sent events and JSON lines.

/** `snapshot`: the records that follow replace all that the reader had of this bucket and prefix. `record`: a record's current value.
 *  `deleted`: a record is gone, with the known details. `token`: the events so far give the reader the records as they were at one
 *  moment, and another stream can resume from there. `edits`: which of the reader's own edits were applied. `mark`: the same
 *  for edits from before feature level 5. `lost`: the reader has seen writes that no node has any more. */
export type FeedKind = "snapshot" | "record" | "deleted" | "token" | "edits" | "mark" | "lost";

export interface Form {
  /** Writes one event.
   *  @param token set for the last event of a group; otherwise null, or ANEW
   *  @param id identifies a change, whichever node sends it and however often. SSE has no field for it, because an SSE event's id is
   *  the token
   *  @param session covers the values of a record that some owner may be missing */
  readonly event: (kind: FeedKind, json: string, token: string | null, id?: string, session?: string | null) => string;
  /** False if events have no field for a session token, so that none needs to be created. */
  readonly hasSessions: boolean;
  /** Shows the reader that the node is still alive. */
  readonly heartbeat: string;
}

/** Replaces the token when a reader that had one gets a new snapshot. If the connection ends before the next token, the stream must start
 *  over. */
export const ANEW = "anew";

/** The data of a token that is sent before the changes that its reader has missed. */
export const EARLY = '{"early":true}';

export const EVENTS: Form = {
  event: (kind, json, token) => `${token === null ? "" : `id: ${token}\n`}event: ${kind}\ndata: ${json}\n\n`,
  hasSessions: false,
  heartbeat: ": still here\n\n",
};

export const LINES: Form = {
  event: (kind, json, token, id, session) => {
    const named = id === undefined ? "" : `,"id":${JSON.stringify(id)}`;
    const covered = session ? `,"session":"${session}"` : "";
    if (kind !== "token") return `{"kind":"${kind}"${named}${covered},"data":${json}}\n`;
    return `{"kind":"token","token":${JSON.stringify(token)}${json === EARLY ? `,"data":${json}` : ""}}\n`;
  },
  hasSessions: true,
  heartbeat: "\n",
};

/** The text of a stream, produced on demand as the reader reads. */
export interface Texts {
  /** Resolves with null at the stream's end. The caller may take the buffers out of the list. They count until the next call. */
  next(): Promise<Uint8Array[] | null>;
  end(): void;
}
