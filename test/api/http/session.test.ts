import { describe, expect, test } from "vitest";
import { VersionVector } from "../../../crdt/index.ts";
import { MAX_SESSIONS } from "../../../src/db/tokens/sessions.ts";
import { present } from "../../../src/kernel/assert.ts";
import { makeActorId, parseNodeId, parseRegion } from "../../../src/kernel/ids.ts";
import { exchange, type Json, makeNode, type Node, OWNERS, slugOf, until } from "./harness.ts";

const sessionOf = (response: Response): string => response.headers.get("starling-session") ?? "";
const using = (session: string): RequestInit => ({ headers: { "starling-session": session } });

describe("sessions", () => {
  test("a read on another node waits until it has what the session wrote", async () => {
    const [eu, us] = [makeNode(0), makeNode(1)];
    const session = sessionOf(await eu.call("PUT", "/v1/kv/b/k", { body: "x" }));
    const reading = us.call("GET", "/v1/kv/b/k?r=session", using(session));
    us.advance(500);
    exchange(eu, us);
    const response = await reading;
    expect([response.status, await response.text()]).toEqual([200, "x"]);
  });

  test("one that waits in vain gets 504 with what is missing", async () => {
    const [eu, us] = [makeNode(0), makeNode(1)];
    const session = sessionOf(await eu.call("PUT", "/v1/kv/b/k", { body: "x" }));
    const reading = us.call("GET", "/v1/kv/b/k?r=session&timeoutMs=200", using(session));
    await until(() => us.replica.waiting > 0);
    us.advance(200);
    const problem: Json = await (await reading).json();
    expect(problem).toMatchObject({ type: "session-not-met", status: 504 });
    expect(problem.missing).toHaveLength(1);
    expect(Object.values(problem.missing[0].vector)).toEqual([1]);
  });

  test("each write and read of a session carries what came last", async () => {
    const [eu, us] = [makeNode(0), makeNode(1)];
    await eu.call("PUT", "/v1/kv/b/k", { body: "first" });
    exchange(eu, us);
    const written = sessionOf(await eu.call("PUT", "/v1/kv/b/k", { body: "second" }));
    const read = sessionOf(await eu.call("GET", "/v1/kv/b/k"));
    for (const session of [written, read]) {
      const reading = us.call("GET", "/v1/kv/b/k?r=session&timeoutMs=5", using(session));
      await until(() => us.replica.waiting > 0);
      us.advance(5);
      expect(await slugOf(await reading)).toBe("session-not-met");
    }
  });

  test("only what concerns the key is waited for", async () => {
    const [eu, us] = [makeNode(0), makeNode(1)];
    const session = sessionOf(await eu.call("PUT", "/v1/kv/b/k", { body: "x" }));
    await us.call("PUT", "/v1/kv/b/other", { body: "y" });
    expect((await us.call("GET", "/v1/kv/b/other?r=session", using(session))).status).toBe(200);
  });

  test("r=node waits for nothing but carries the session on", async () => {
    const [eu, us] = [makeNode(0), makeNode(1)];
    const session = sessionOf(await eu.call("PUT", "/v1/kv/b/k", { body: "x" }));
    const response = await us.call("GET", "/v1/kv/b/k?r=node", using(session));
    expect(response.status).toBe(404);
    const reading = us.call("GET", "/v1/kv/b/k?r=session&timeoutMs=0", using(sessionOf(response)));
    await until(() => us.replica.waiting > 0);
    us.advance(0);
    expect(await slugOf(await reading)).toBe("session-not-met");
  });

  test("a write is taken though its session has seen more; what it names as read it replaces, also before that is there", async () => {
    const [eu, us] = [makeNode(0), makeNode(1)];
    const first = await eu.call("PUT", "/v1/kv/b/k", { body: "first" });
    const blind = await us.call("PUT", "/v1/kv/b/other", { ...using(sessionOf(first)), body: "x" });
    expect(blind.status).toBe(204);
    const headers = {
      "starling-session": sessionOf(blind),
      "starling-context": first.headers.get("starling-context") ?? "",
    };
    expect((await us.call("PUT", "/v1/kv/b/k", { headers, body: "second" })).status).toBe(204);
    exchange(eu, us);
    const read = await eu.call("GET", "/v1/kv/b/k");
    expect([await read.text(), read.headers.has("starling-conflict")]).toEqual(["second", false]);
  });

  test("requests at once lose nothing: a read that brings the tokens of all their answers sees what each wrote", async () => {
    const [eu, us, ap] = [makeNode(0), makeNode(1), makeNode(0)];
    const written = await Promise.all([
      eu.call("PUT", "/v1/kv/b/one", { body: "1" }),
      us.call("PUT", "/v1/kv/b/two", { body: "2" }),
    ]);
    const both = using(written.map(sessionOf).join(", "));
    const reading = ap.call("GET", "/v1/kv/b?values&r=session", both);
    await until(() => ap.replica.waiting > 0);
    ap.replica.receiveFrom(eu.replica);
    expect(ap.replica.waiting).toBe(1);
    ap.replica.receiveFrom(us.replica);
    const read = await reading;
    expect(((await read.json()) as Json).items.map((item: Json) => item.value)).toEqual(["1", "2"]);
    // The answer's one token stands for both.
    expect(sessionOf(read)).not.toContain(",");
    const empty = makeNode(0);
    const late = empty.call("GET", "/v1/kv/b?r=session&timeoutMs=5", using(sessionOf(read)));
    await until(() => empty.replica.waiting > 0);
    empty.advance(5);
    const { missing }: Json = await (await late).json();
    expect(missing).toHaveLength(2);
  });

  test("more tokens than a client can have open are refused, and so is a list of none", async () => {
    const node = makeNode();
    const tokens = [];
    for (let i = 0; i < 17; i++) tokens.push(sessionOf(await node.call("PUT", "/v1/kv/b/k", { body: `${i}` })));
    const status = async (list: string): Promise<number> => (await node.call("GET", "/v1/kv/b/k", using(list))).status;
    expect(await status(tokens.slice(1).join(","))).toBe(200);
    expect(await status([...tokens.slice(1), tokens[1], ""].join(","))).toBe(200);
    for (const bad of [tokens.join(","), ",", `${tokens[0]},x`]) expect([bad, await status(bad)]).toEqual([bad, 400]);
  });

  test("r=session without a token is refused with what to send", async () => {
    const node = makeNode();
    for (const path of ["/v1/kv/b/k?r=session", "/v1/kv/b?r=session"]) {
      const problem: Json = await node.json("GET", path);
      expect(problem).toMatchObject({
        type: "no-session",
        status: 400,
        detail: expect.stringMatching(/Starling-Session/),
      });
    }
  });

  test("a session that names too many writes which this node is missing is omitted, and a header says so", async () => {
    const node = makeNode();
    const { tokens } = node.app.parts.db.router.everywhere;
    const actorOf = (n: number) => makeActorId(parseNodeId(`n-${n}`), node.nowMs, 2 ** 32 - 1 - n);
    const sessions = Array.from({ length: MAX_SESSIONS }, (_, token) => {
      const vector = new VersionVector(Array.from({ length: 10 }, (_, i) => [actorOf(10 * token + i), 1]));
      return tokens.sessions.issue([{ partition: 0, vector }]);
    });
    const { status, headers } = await node.call("PUT", "/v1/kv/b/k", { ...using(sessions.join()), body: "x" });
    expect([status, headers.get("starling-session")]).toEqual([204, null]);
    expect(headers.get("starling-session-omitted")).toBe("too-large");
  });

  test("the context of a record with values of 120 owners is omitted, and a header says so", async () => {
    const [reader, writer] = [makeNode(0, { shards: 0 }), makeNode(1, { shards: 0 })];
    await writer.call("PUT", "/v1/kv/b/k", { body: "x" });
    const { log } = writer.replica;
    const entry = present(log[0], "the write has an entry");
    const owners = Array.from({ length: 120 }, (_, n) => ({ id: parseNodeId(`n-${n}`), region: parseRegion("eu") }));
    log.push(...owners.map(({ id }, n) => ({ ...entry, actor: makeActorId(id, writer.nowMs, 2 ** 32 - 1 - n) })));
    reader.replica.owners.set([...OWNERS, ...owners]);
    reader.replica.receiveFrom(writer.replica);
    const { headers } = await reader.call("GET", "/v1/kv/b/k");
    expect([headers.get("starling-context"), headers.get("starling-context-omitted")]).toEqual([null, "too-large"]);
  });

  test("a record of 30 writers gets a session and a context, and the session omits what all owners have", async () => {
    const nodes = Array.from({ length: 30 }, (_, i) =>
      makeNode(i % 2, {
        config: { node: { id: parseNodeId(`n-${i}`), region: parseRegion("eu"), zone: "", dataDir: "" } },
      }),
    );
    for (const node of nodes) await node.call("PUT", "/v1/kv/b/k", { body: node.replica.node });
    const reader = makeNode();
    for (const node of nodes) reader.replica.receiveFrom(node.replica);
    const { headers } = await reader.call("GET", "/v1/kv/b/k");
    for (const name of ["starling-session", "starling-context"])
      expect([name, headers.has(name), headers.get(`${name}-omitted`)]).toEqual([name, true, null]);
    // All owners have every write except that of n-9, so the token names only that write.
    reader.replica.notEverywhere = (seen) =>
      seen.map(({ partition, vector }) => ({ partition, vector: new VersionVector(vector.entries().slice(-1)) }));
    const session = sessionOf(await reader.call("GET", "/v1/kv/b/k"));
    const [other, last] = nodes.slice(8, 10) as [Node, Node];
    expect((await last.call("GET", "/v1/kv/b/k?r=session", using(session))).status).toBe(200);
    const reading = other.call("GET", "/v1/kv/b/k?r=session&timeoutMs=5", using(session));
    await until(() => other.replica.waiting > 0);
    other.advance(5);
    expect(await slugOf(await reading)).toBe("session-not-met");
  });

  test("a listing's session covers the partitions of its keys", async () => {
    const [eu, us] = [makeNode(0), makeNode(1)];
    await eu.call("PUT", "/v1/kv/b/k", { body: "x" });
    const session = sessionOf(await eu.call("GET", "/v1/kv/b"));
    const reading = us.call("GET", "/v1/kv/b/k?r=session&timeoutMs=0", using(session));
    await until(() => us.replica.waiting > 0);
    us.advance(0);
    expect(await slugOf(await reading)).toBe("session-not-met");
  });
});
