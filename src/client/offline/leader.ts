import { StarlingError } from "../errors.ts";
import { type Link, RECONNECT, type Requester } from "./connection.ts";
import type { FeedRecord, News, Status } from "./device.ts";
import { type FeedGroup, newsOf } from "./feed-group.ts";
import type { MarkEvent } from "./journal.ts";
import { type LocalStore, UNTRIED } from "./local-store.ts";
import { needsConversion, withConversion } from "./old-formats/conversion.ts";
import { adoptedWork } from "./old-formats/stored-work.ts";
import { makeSave, type Save } from "./persistence.ts";
import { Sender } from "./sender.ts";

// Nodes send a heartbeat every 15 s.
const SILENT_MS = 40_000;
// How often the queue on the disk is read although no tab has announced an edit, and a batch that has to wait is sent again.
const POLL_MS = 5_000;
// The pause after all nodes were tried doubles from one second up to this.
const PAUSE_MAX_MS = 30_000;

interface Line {
  readonly kind: "snapshot" | "record" | "deleted" | "edits" | "mark" | "lost" | "token";
  readonly token: string;
  readonly data: FeedRecord &
    MarkEvent & { readonly values: readonly string[]; readonly level?: string; readonly shards?: readonly number[] };
}

function emptyGroup(): FeedGroup {
  return { records: new Map(), marks: [], batches: [] };
}

/** The work of the one tab that connects to the cluster. It follows the feed of one node, and sends the queue to that node once
 *  the feed has reported which of this device's edits the node has. */
export class Leader {
  readonly #store: LocalStore;
  readonly #link: Link;
  readonly #save: Save;
  readonly #sender: Sender;
  #end = new AbortController();
  /** The connections that failed since the last one that worked. It chooses the node and the pause. */
  #failures = 0;
  /** The rounds that have failed since a feed was last live. More than one: the device has no connection. */
  #roundsOffline = 0;
  /** Why the queue doesn't move, although a node sends changes. */
  #whyStuck: string | undefined;
  /** The number of the last edit that was read from the disk without a connection. */
  #lastRead = 0;
  #valueBytesMax: number | undefined;
  #needsAnswer: boolean | undefined;
  /** True while the local store needs a snapshot, because an earlier release has stored records without names. */
  #needsNames = false;
  #isWoken = false;
  #wake?: () => void;

  constructor(store: LocalStore, link: Link) {
    this.#store = store;
    this.#link = link;
    this.#save = makeSave(store);
    this.#sender = new Sender(store, link, this.#save);
  }

  /** Resolves when the local store is closed. */
  async run(): Promise<void> {
    const store = this.#store;
    const { nodes } = this.#link;
    store.listeners.add((news) => this.#onNews(news));
    if (!store.link[2]) store.share({ link: UNTRIED });
    if (!store.sending.device)
      await this.#save(() => ({ sending: { ...store.sending, device: store.device.newName() } }));
    // An error from one node is more useful than no response from another.
    let lastError: StarlingError | undefined;
    let wasRefused = false;
    while (!store.isClosed) {
      const { token } = store.place;
      const error = await this.#connect(nodes[this.#failures % nodes.length] as string, wasRefused);
      if (
        error === RECONNECT ||
        (token && (error as StarlingError | undefined)?.slug === "bad-feed" && !store.place.token)
      )
        continue;
      if (error instanceof StarlingError && (error.status || !lastError)) lastError = error;
      // The application is asked for a new token before the user has to sign in.
      const isFirst = !wasRefused;
      wasRefused = lastError === error && lastError?.status === 401;
      if (wasRefused && isFirst) continue;
      // A removed member must not continue at a node that hasn't received the removal.
      if (lastError?.slug === "forbidden") this.#failures += nodes.length - 1 - (this.#failures % nodes.length);
      const rounds = ++this.#failures / nodes.length;
      if (rounds % 1 > 0) continue;
      if (rounds > 0) await this.#failed(lastError).catch(() => {}); // the next round reads the disk again
      lastError = undefined;
      const wasWoken = await this.#pause(Math.min(PAUSE_MAX_MS, 1_000 * (2 ** rounds - store.device.random())));
      // Each edit starts a round at once. Such rounds must not lengthen the backoff.
      if (wasWoken && rounds > 0) this.#failures -= nodes.length;
    }
  }

  #onNews({ wake, edits, gone, isClosed, sending }: News): void {
    if (wake === "anew") this.#store.noteRetry();
    if (wake) this.#store.device.tell({ link: this.#store.link });
    if (wake === "anew" || isClosed) this.#end.abort(RECONNECT);
    if (!(wake || isClosed || gone?.length || (edits?.length && !sending))) return;
    this.#isWoken = true;
    this.#wake?.();
  }

  /** Resolves with true if a notification has ended the pause. */
  async #pause(ms: number): Promise<boolean> {
    if (!this.#isWoken && !this.#store.isClosed)
      await new Promise<void>((resolve) => {
        const cancel = this.#store.device.after(ms, resolve);
        this.#wake = () => resolve(cancel());
      });
    const wasWoken = this.#isWoken;
    this.#isWoken = false;
    return wasWoken;
  }

  #setStatus(status: Status, why?: string): void {
    const { link } = this.#store;
    if (link[0] !== status || link[1] !== why || link[2]) this.#store.share({ link: [status, why] });
  }

  /** No node worked. */
  async #failed(lastError: StarlingError | undefined): Promise<void> {
    const isForbidden = lastError?.slug === "forbidden";
    if ((!lastError || lastError.slug === "proxy") && this.#roundsOffline++) this.#sender.reset();
    if (isForbidden) {
      await this.#sender.refuse({ slug: lastError.slug, detail: lastError.message });
      await this.#keep({ ...emptyGroup(), isWhole: true, isForbidden: true }, "");
    } else {
      const edits = await this.#store.readQueue(Math.max(this.#lastRead, this.#store.sending.answered));
      this.#lastRead = edits.at(-1)?.n ?? this.#lastRead;
    }
    const status = isForbidden ? "forbidden" : lastError?.status === 401 ? "sign-in" : "offline";
    this.#setStatus(status, lastError?.message ?? this.#whyStuck);
  }

  /** Works with one node as long as that goes well. Resolves with the reason why it ended. */
  async #connect(node: string, wasRefused: boolean): Promise<unknown> {
    const end = new AbortController();
    this.#end = end;
    const { uploadProgress } = this.#sender;
    let sending: Promise<void> | undefined;
    try {
      await this.#follow(await this.#link.to(node, end, wasRefused), end, () => {
        // The backoff of the time without a connection is over.
        if (this.#roundsOffline > 1) this.#failures %= this.#link.nodes.length;
        this.#roundsOffline = 0;
        this.#setStatus("live", this.#whyStuck);
        sending ??= this.#send(node, end).catch((error: Error | undefined) => {
          // Without an error, the request has timed out.
          if (!error || (!end.signal.aborted && error.message))
            this.#whyStuck = `edits can't be sent: ${error?.message ?? "no answer"}`;
          end.abort(error);
        });
      });
    } catch (error) {
      end.abort(error);
    }
    end.abort();
    this.#wake?.();
    if (!sending) this.#whyStuck = undefined;
    await sending;
    // A link that breaks during an upload is weak, but works. Only this node has the pieces, so the upload continues there,
    // without a backoff.
    if (this.#sender.uploadProgress > uploadProgress && this.#failures >= 0)
      this.#failures = this.#link.nodes.indexOf(node) - 1;
    return end.signal.reason;
  }

  async #send(node: string, end: AbortController): Promise<void> {
    while (!end.signal.aborted) {
      const { answered } = this.#store.sending;
      const isBusy = await this.#sender.step(node, end);
      if (!isBusy || this.#store.sending.answered > answered) {
        this.#failures = -1;
        const { whyPaused } = this.#sender;
        const why = whyPaused && `edits can't be sent: ${whyPaused}`;
        if (why !== this.#whyStuck) this.#setStatus("live", why);
        this.#whyStuck = why;
      }
      if (isBusy || end.signal.aborted) continue;
      await this.#pause(POLL_MS);
      // The stream follows the token also while nothing is sent.
      if (!end.signal.aborted) await this.#link.to(node, end);
    }
  }

  async #follow(request: Requester, end: AbortController, onLive: () => void): Promise<void> {
    const [link, store] = [this.#link, this.#store];
    const { body, headers } = await this.#openFeed(request, end);
    const home = headers.get("starling-ids");
    if (!home) throw new StarlingError("level-not-final", "the cluster must be upgraded to feature level 6", 409);
    this.#valueBytesMax = Number(headers.get("starling-value-bytes-max")) || undefined;
    await this.#sender.begin(headers);
    const reader = (body as ReadableStream<Uint8Array>).getReader();
    const decoder = new TextDecoder();
    let [group, rest] = [emptyGroup(), ""];
    for (;;) {
      const { done, value } = await link.within(end, reader.read(), SILENT_MS);
      if (done) return;
      const lines = (rest + decoder.decode(value, { stream: true })).split("\n");
      rest = lines.pop() as string;
      for (const line of lines) {
        const { kind, token, data } = JSON.parse(line || "{}") as Line;
        if (kind === "snapshot") group = { ...emptyGroup(), isLost: group.isLost, isWhole: true, shards: data.shards };
        if (kind === "lost") group.isLost = true;
        if (kind === "mark") group.batches.push(...data.values);
        if (kind === "edits") group.marks.push(data);
        if (kind === "mark" || kind === "edits") this.#needsAnswer = data.level !== undefined;
        if (kind === "record" || kind === "deleted") group.records.set(data.key, data);
        if (kind !== "token") continue;
        // The old token has only shown that the cluster has lost nothing. The records stay as the authors saw them.
        this.#needsNames = !group.isWhole && !store.place.home;
        if (this.#needsNames) throw RECONNECT;
        const isRenamed = await this.#sender.noteMarks(group);
        await this.#keep({ ...group, home, rights: headers.get("starling-rights") ?? undefined, isRenamed }, token);
        // The stream has the marks of the device's old name.
        if (isRenamed) return;
        group = emptyGroup();
        onLive();
      }
    }
  }

  async #openFeed(request: Requester, end: AbortController): Promise<Response> {
    const { place, sending, options } = this.#store;
    const query = new URLSearchParams({
      bucket: this.#link.bucket,
      prefix: options.prefix ?? "",
      device: sending.device,
      ...(place.token && !this.#needsNames && { since: place.token }),
    });
    return this.#link.within(end, request(`/v1/changes?${query}`)).catch(async (error: StarlingError) => {
      if (error.slug !== "bad-feed") throw error;
      // The cluster was restored from a backup. The records stay until the new snapshot is complete.
      await this.#sender.noteRestore();
      await this.#keep({ ...emptyGroup(), home: place.home }, "");
      throw error;
    });
  }

  /** Stores in one step what belongs together: the records, the token, and which edits they contain. */
  async #keep(group: FeedGroup, token: string): Promise<boolean> {
    const store = this.#store;
    if (store.place.losses === undefined && store.place.counted > 0) await this.#save(() => adoptedWork(store));
    const stored = token && needsConversion(store) && (await store.readQueue(store.place.counted));
    return this.#save(() => {
      const needsAnswer = this.#needsAnswer ?? store.place.needsAnswer;
      const news = newsOf(store, group, { token, needsAnswer, valueBytesMax: this.#valueBytesMax });
      return stored ? withConversion(store, stored, news) : news;
    });
  }
}
