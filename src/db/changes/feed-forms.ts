// How the events of `/v1/changes` are written.

/** `snapshot`: the records that follow replace all that the reader had of this bucket and prefix. `record`: a record as it is
 *  now. `deleted`: a record is gone, with what is known about that. `token`: with all that was sent before, the reader has the
 *  records as they were at one moment, and another stream can go on from there. `mark`: names of the reader's own
 *  batches that have counted. `lost`: dots of batches that no node has any more. */
type Kind = "snapshot" | "record" | "deleted" | "token" | "mark" | "lost";

export interface Form {
  /** Writes one event.
   *  @param token stands with the last event of a group; else null, or ANEW
   *  @param id names a change; it stays the same wherever and however often the change is sent. SSE has no place for it, because
   *  there the event's id is the token
   *  @param session covers the values of a record that some owner may lack */
  readonly event: (kind: Kind, json: string, token: string | null, id?: string, session?: string | null) => string;
  /** False if events have no place for a session token, which then need not be made. */
  readonly hasSessions: boolean;
  /** A sign that the node is still there. */
  readonly heartbeat: string;
}

/** Stands in place of a token when a reader who had one gets a new snapshot. If its connection ends before the next token, the
 *  stream must begin anew. */
export const ANEW = "anew";

/** The data of a token that comes before the changes which its reader has missed. */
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

/** The text of a stream, which is made as fast as the reader reads. */
export interface Texts {
  /** Resolves with null at the stream's end. */
  next(): Promise<string | null>;
  end(): void;
}
