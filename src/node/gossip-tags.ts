import type { GossipHost } from "../../gossip/drivers/gossip-host.ts";
import type { MemberEvents, MemberView } from "../api/http/deps.ts";
import type { ControlPlane } from "../cluster/control-plane/control-plane.ts";
import { CHUNKS_TAG, type NodeChunks } from "../cluster/placement/shards/node-chunks.ts";
import { differingVoters, ELECTION_TAG, electionTag } from "../runtime/config/election.ts";
import type { Config } from "../runtime/config/types.ts";
import type { Env, Log, Timer } from "../runtime/env/env.ts";
import type { CredentialRotation } from "../security/pki/rotation.ts";
import type { Closer } from "../storage/close-all.ts";

// Publishes this node's control-plane state in gossip tags, and checks those of the other voters.

/** Delay before news of the control plane is sent, because it comes in bursts and goes to every member. */
const TELL_AFTER_MS = 200;

/** Keeps the tags about this node's part in the control plane, and about its chunks, up to date in gossip.
 *  Returns a function that ends this. */
export function publishTags(
  plane: ControlPlane,
  rotation: CredentialRotation | undefined,
  env: Env,
  meta: ReadonlyMap<string, string>,
  gossip: GossipHost,
  chunks: Pick<NodeChunks, "isAnnounced" | "onAnnounce">,
): Closer {
  let timer: Timer | null = null;
  let told = "";
  const tell = (): void => {
    timer = null;
    const issues = rotation?.mayIssue ? "yes" : "";
    const own = [["issues", issues] as const, [CHUNKS_TAG, chunks.isAnnounced ? "1" : ""] as const];
    const tags = [...plane.tags(), ...own].filter(([, value]) => value !== "");
    if (told === String(tags)) return;
    told = String(tags);
    gossip.updateMeta(new Map([...meta, ...tags]));
  };
  const later = (): void => {
    timer ??= env.timers.after(TELL_AFTER_MS, tell);
  };
  const end = plane.onChange(later);
  if (rotation) rotation.onLearnt = later;
  chunks.onAnnounce = later;
  later();
  return async () => {
    end();
    timer?.cancel();
  };
}

/** Logs a warning whenever other voters turn out to have different times for elections. Returns a function that ends this. */
export function watchElectionTimes(
  { settings }: Config,
  {
    plane,
    members,
    gossip,
  }: { readonly plane: ControlPlane; readonly members: MemberEvents; readonly gossip: GossipHost },
  log: Log,
): Closer {
  let said: string | null = null;
  const look = (): void => {
    const detail = differingVoters(settings, plane.status().voters, (node) => gossip.member(node));
    if (detail !== null && detail !== said) log.warn("raft.times-differ", { detail });
    said = detail;
  };
  // Each member gossips after each change of the configuration, and a look reads the tags of all.
  const onMember = ({ meta }: MemberView): void => {
    if (said !== null || (meta.get(ELECTION_TAG) ?? "") !== electionTag(settings)) look();
  };
  const ends = [plane.onChange(look), members.subscribe(onMember)];
  return () => {
    for (const end of ends) end();
  };
}
