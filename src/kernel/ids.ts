import { InputError } from "./assert.ts";

// Branded types for the ids of nodes, actors and regions, so that an unchecked string can't pass for one.

declare const brand: unique symbol;
export type Branded<T, Name extends string> = T & { readonly [brand]: Name };

/** A node's name in its cluster: `[a-z0-9-]{1,32}`. */
export type NodeId = Branded<string, "NodeId">;
/** One run of one node's process: `node@start.random`, start in base 36 ms, random in 8 hex digits (docs/internals/data.md, Actors, dots and vectors). */
export type ActorId = Branded<string, "ActorId">;
/** A region's name: `[a-z0-9-]{1,32}`. */
export type Region = Branded<string, "Region">;

/** The pattern for names of nodes and regions. */
export const NAME: RegExp = /^[a-z0-9](?:[a-z0-9-]{0,31})$/;
const ACTOR = /^([a-z0-9][a-z0-9-]{0,31})@([0-9a-z]{1,11})\.([0-9a-f]{8})$/;

/** The actor that was parsed last. Most entries of a peer name the same one, and Maps find one string faster than many equal ones. */
let lastActor: ActorId | null = null;

export function parseNodeId(text: string): NodeId {
  if (!NAME.test(text))
    throw new InputError("bad-node-id", `node id ${JSON.stringify(text)} must match ${NAME.source}`);
  return text as NodeId;
}

export function parseRegion(text: string): Region {
  if (!NAME.test(text)) throw new InputError("bad-region", `region ${JSON.stringify(text)} must match ${NAME.source}`);
  return text as Region;
}

export function parseActorId(text: string): ActorId {
  if (text === lastActor) return lastActor;
  if (!ACTOR.test(text)) throw new InputError("bad-actor", "an actor id looks like node@start.random");
  lastActor = text as ActorId;
  return lastActor;
}

/** @param startMs wall-clock time of the run's start in ms, at least 1 above the last persisted start @param random 32 bits */
export function makeActorId(node: NodeId, startMs: number, random: number): ActorId {
  return `${node}@${Math.floor(startMs).toString(36)}.${(random >>> 0).toString(16).padStart(8, "0")}` as ActorId;
}

export function nodeOfActor(actor: ActorId): NodeId {
  return actor.slice(0, actor.indexOf("@")) as NodeId;
}

/** The start of the run, in ms of wall-clock time. */
export function startOfActor(actor: ActorId): number {
  return Number.parseInt(actor.slice(actor.indexOf("@") + 1, actor.indexOf(".")), 36);
}
