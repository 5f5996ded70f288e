import { KeyIndex } from "../../kernel/key-index.ts";
import { under } from "../../kernel/key-ranges.ts";
import { isMarkKey } from "../../kernel/mark-keys.ts";
import type { ReplicaApi, ReplicaEvent } from "../../replication/api.ts";
import type { Scope } from "./feed-token.ts";

type Listener = (event: Extract<ReplicaEvent, { readonly kind: "committed" }>) => void;
type Source = Pick<ReplicaApi, "subscribe">;

/** The readers of one replica's changes, by `bucket/key`. */
interface Followers {
  readonly ofRecords: KeyIndex<Listener>;
  readonly ofMarks: KeyIndex<Listener>;
  readonly stop: () => void;
}

const all = new WeakMap<Source, Followers>();

/** Calls `listener` for each commit of a key in the scope, until the returned function is called. All readers of a replica share one
 *  subscription, so a commit costs nothing for the readers of other keys. */
export function followScope(replica: Source, { bucket, prefix, ranges, marks }: Scope, listener: Listener): () => void {
  const followers = all.get(replica) ?? begin(replica);
  const { ofRecords, ofMarks } = followers;
  const own = under(ranges ?? null, prefix) ?? [{ prefix, isExact: false }];
  const ends = [
    ofRecords.add(
      own.map((range) => ({ ...range, prefix: `${bucket}/${range.prefix}` })),
      listener,
    ),
    ofMarks.add(marks ? [{ prefix: `${bucket}/${marks}`, isExact: false }] : [], listener),
  ];
  return () => {
    for (const end of ends) end();
    if (!ofRecords.isEmpty || !ofMarks.isEmpty || all.get(replica) !== followers) return;
    all.delete(replica);
    followers.stop();
  };
}

function begin(replica: Source): Followers {
  const [ofRecords, ofMarks] = [new KeyIndex<Listener>(), new KeyIndex<Listener>()];
  const stop = replica.subscribe((event) => {
    if (event.kind !== "committed") return;
    const { bucket, key } = event.key;
    for (const listener of (isMarkKey(key) ? ofMarks : ofRecords).find(`${bucket}/${key}`)) listener(event);
  }, true);
  const followers = { ofRecords, ofMarks, stop };
  all.set(replica, followers);
  return followers;
}
