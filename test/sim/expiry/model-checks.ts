import { seededRng } from "../../../src/kernel/rng.ts";
import { withRedis } from "../../api/redis/cluster.ts";
import { sendJson } from "../homes.ts";
import { pick } from "../workload.ts";
import { ascending, type Key, NEVER, type View, World, type Write } from "./model-world.ts";

// Four checks of expiry, on whole nodes whose bucket moves once:
// 1. Writes that reach all nodes one by one show what one server with Redis' rules shows.
// 2. Of concurrent writes, a PUT or a creation keeps its own TTL, and everything else gets the latest new one.
// 3. A rate limiter's key expires.
// 4. With any delays, no write revives an expired value at its node, neither a resolution, a move nor the reaper changes
//    an expiry, and an expired record leaves no row.

const KEYS: readonly Key[] = (["register", "register", "map", "map", "map", "map"] as const).map((type, at) => ({
  name: `${type}${at}`,
  type,
}));

const forKeys = <T>(work: (key: Key) => Promise<T>): Promise<T[]> => Promise.all(KEYS.map(work));

/** One server's record: the ids of its values by their fields, and one expiry for all of them. */
interface Serial {
  readonly fields: Readonly<Record<string, number>>;
  readonly end: number;
}

const ABSENT: Serial = { fields: {}, end: NEVER };
const asOf = (state: Serial | undefined, now: number): Serial => (state && state.end >= now ? state : ABSENT);

function applied(state: Serial, { kind, id, field, end }: Write): Serial {
  if (kind === "delete" || (kind === "ttl" && state === ABSENT)) return ABSENT;
  if (kind === "put") return { fields: { [field]: id }, end: end ?? NEVER };
  return { fields: kind === "op" ? { ...state.fields, [field]: id } : state.fields, end: end ?? state.end };
}

/** @param ends the last tick of each value, by its id */
async function expectValues(w: World, key: Key, ends: ReadonlyMap<number, number>): Promise<void> {
  const ids = ascending(ends.keys()).filter((id) => (ends.get(id) ?? 0) >= w.now);
  const view = await w.read(pick(w.c.names, w.rng), key);
  w.check(String(view.ids) === String(ids), key.name, `the values are [${view.ids}], and not [${ids}]`);
  if (ids.length === 0) return;
  // A map no longer reads the same once its first field has expired.
  const end = Math.min(...view.winners.map((id) => ends.get(id) ?? 0));
  w.check(view.end === end, key.name, `the reported expiry is ${w.label(view.end)}, and not ${w.label(end)}`);
}

const endsOf = ({ fields, end }: Serial): Map<number, number> => new Map(Object.values(fields).map((id) => [id, end]));

/** Check 1. */
async function oneByOne(w: World, moves: boolean): Promise<Map<Key, Serial>> {
  const states = new Map<Key, Serial>();
  const rounds = 2 + w.rng.below(3);
  const moveAfter = moves ? w.rng.below(rounds) : -1;
  await w.nextTick();
  for (let round = 0; round < rounds; round++) {
    await forKeys(async (key) => {
      const write = w.anyWrite(key, round === moveAfter ? 3 : 0);
      states.set(key, applied(asOf(states.get(key), w.now), write));
      await w.write(pick(w.c.names, w.rng), key, write);
    });
    if (round === moveAfter) await w.move();
    await w.nextTick();
    await forKeys((key) => expectValues(w, key, endsOf(asOf(states.get(key), w.now))));
  }
  return states;
}

/** The last tick of each value that concurrent writes leave. */
function endsAfter(before: Serial, writes: readonly Write[]): Map<number, number> {
  const given = writes.flatMap(({ end }) => end ?? []);
  const shared = given.length > 0 ? Math.max(...given) : before.end;
  const isRemoved = (field: string): boolean =>
    writes.some((write) => write.kind === "delete" || (write.kind !== "ttl" && write.field === field));
  const ends = new Map(
    Object.entries(before.fields).flatMap(([field, id]) => (isRemoved(field) ? [] : [[id, shared] as const])),
  );
  for (const { kind, id, end } of writes)
    if (kind === "put" || kind === "op") ends.set(id, kind === "put" || before === ABSENT ? (end ?? NEVER) : shared);
  return ends;
}

/** Check 2. */
async function allAtOnce(w: World, states: ReadonlyMap<Key, Serial>, moves: boolean): Promise<void> {
  const { c } = w;
  for (const region of c.regions) c.cutRegion(region);
  w.note(null, "all nodes are cut off");
  const expected = await forKeys(async (key) => {
    const before = asOf(states.get(key), w.now);
    // `ttl=none` changes nothing at a node that knows no TTL.
    const effective = (write: Write): Write =>
      write.end === NEVER && before.end === NEVER ? { ...write, end: undefined } : write;
    const writes = c.names.map((node) => ({ node, write: w.anyWrite(key, moves ? 4 : 1) }));
    await Promise.all(writes.map(({ node, write }) => w.write(node, key, write)));
    return [
      key,
      endsAfter(
        before,
        writes.map(({ write }) => effective(write)),
      ),
    ] as const;
  });
  c.heal();
  w.note(null, "the network heals");
  await w.synced();
  if (moves) await w.move();
  // Each record is read now, and in the last tick and the tick after it of each of its values.
  const first = w.now + 1;
  const ticksOf = (ends: ReadonlyMap<number, number>): number[] => [
    first,
    ...[...ends.values()].flatMap((end) => [end, end + 1]),
  ];
  for (const tick of ascending(expected.flatMap(([, ends]) => ticksOf(ends))).filter((t) => t >= first && t < NEVER)) {
    await w.nextTick(tick);
    await Promise.all(expected.map(([key, ends]) => ticksOf(ends).includes(tick) && expectValues(w, key, ends)));
  }
}

const LIMITER = "limiter";
const WINDOW_TICKS = 3;

/** Check 3: each node increments, and sets a TTL if the key was absent. Resolves with the tick by which the key must be gone. */
async function limitRate(w: World): Promise<number> {
  const send = async (node: string, ops: readonly object[], end?: number): Promise<string> => {
    const response = await sendJson(w.c, node, "POST", `/v1/ops/b/${LIMITER}${w.ttlQuery(end)}`, { ops });
    const text = await response.text();
    w.note(LIMITER, `${node}: ${end === undefined ? "increment" : `ttl until ${w.label(end)}`} gives ${text}`);
    w.check(response.ok, LIMITER, `the write got ${response.status}`);
    return text;
  };
  const client = async (node: string): Promise<void> => {
    await w.c.kernel.sleep(w.rng.below(120));
    if ((await send(node, [{ op: "increment" }])) !== "1") return;
    await w.c.kernel.sleep(w.rng.below(60));
    await send(node, [], w.now + WINDOW_TICKS);
  };
  for (let round = 0; round < 2; round++) {
    await w.nextTick();
    await Promise.all(w.c.names.map(client));
  }
  return w.now + WINDOW_TICKS + 1;
}

async function inOrderThenConcurrently(w: World): Promise<void> {
  const movesEarly = w.rng.below(3) === 0;
  const goneAt = await limitRate(w);
  await allAtOnce(w, await oneByOne(w, movesEarly), !movesEarly);
  await w.nextTick(goneAt);
  for (const node of w.c.names)
    w.check((await w.c.getJsonIfAny(node, `/v1/kv/b/${LIMITER}`)) === null, LIMITER, `the key stays at ${node}`);
}

/** One write or resolution at a node that receives nothing meanwhile. */
async function stepInIsolation(w: World, key: Key): Promise<void> {
  const node = pick(w.c.names, w.rng);
  const before = await w.read(node, key);
  if (key.type === "register" && before.conflict !== null) {
    w.note(key.name, `${node} resolves the conflict`);
    const response = await sendJson(w.c, node, "POST", `/v1/conflicts/${before.conflict}/resolve`, { take: "shown" });
    w.check(response.ok, key.name, `the resolution got ${await response.text()}`);
    const after = await w.read(node, key);
    w.check(
      String(after.ids) === String(before.winners),
      key.name,
      "a resolution has left other values than the winner",
    );
    w.check(after.end === before.end, key.name, "a resolution has changed the winner's expiry");
    return;
  }
  const write = w.anyWrite(key);
  await w.write(node, key, write);
  const { ids } = await w.read(node, key);
  w.check(
    ids.every((id) => id === write.id || before.ids.includes(id)),
    key.name,
    "a write has revived a value",
  );
  if (write.kind === "put" || write.kind === "op") w.check(ids.includes(write.id), key.name, "a write doesn't show");
}

/** Without writes, values only disappear, and what a read returned lasts exactly as long as was reported. */
function checkAgeing(w: World, key: Key, before: View, after: View): void {
  w.check(
    after.ids.every((id) => before.ids.includes(id)),
    key.name,
    "a value has come back without a write",
  );
  if (before.ids.length === 0) return;
  const stays = before.winners.every((id) => after.ids.includes(id));
  w.check(stays === before.end >= w.now, key.name, `the reported expiry ${w.label(before.end)} was wrong`);
  w.check(
    String(after.winners) !== String(before.winners) || after.end === before.end,
    key.name,
    "the expiry has changed without a write",
  );
}

/** Check 4. */
async function withAnyDelays(w: World): Promise<void> {
  const { c, rng } = w;
  const links = c.names.flatMap((a, at) => c.names.slice(at + 1).map((b) => [a, b] as const));
  for (let round = 4 + rng.below(4); round > 0; round--) {
    await w.nextTick(w.now + 1 + rng.below(2));
    for (const [a, b] of links) c.kernel.cut(a, b);
    await c.kernel.sleep(60); // for the packets that are on their way
    await forKeys((key) => stepInIsolation(w, key));
    for (const [a, b] of links.filter(() => rng.below(3) === 0)) {
      c.kernel.heal(a, b);
      w.note(null, `${a} and ${b} are connected until the next writes`);
    }
  }
  c.heal();
  w.note(null, "the network heals");
  await w.synced();
  const readAll = async (tick?: number): Promise<Map<Key, View>> => {
    await w.nextTick(tick);
    return new Map(await forKeys(async (key) => [key, await w.read(pick(c.names, rng), key)] as const));
  };
  let views = await readAll();
  await w.move();
  for (const wait of [1, 4]) {
    const later = await readAll(w.now + wait);
    for (const [key, view] of later) checkAgeing(w, key, views.get(key) ?? view, view);
    views = later;
  }
  const gone = KEYS.filter((key) => views.get(key)?.ids.length === 0);
  const stored = (): Key | undefined => gone.find((key) => w.hasRow(key));
  for (let seconds = 0; stored() && seconds < 180; seconds++) await c.kernel.sleep(1_000);
  w.check(!stored(), stored()?.name ?? "", "an absent record keeps a row");
  for (const [key, view] of await readAll()) checkAgeing(w, key, views.get(key) ?? view, view);
}

/** Even seeds run checks 1 to 3, and odd seeds check 4. Throws with the history of a key that fails. */
export function runModelChecks(seed: number): Promise<void> {
  return withRedis(
    async (c) => {
      const w = new World(c, seededRng(seed));
      await w.placeBucket();
      await (seed % 2 === 0 ? inOrderThenConcurrently(w) : withAnyDelays(w));
    },
    {},
    { seed },
  );
}
