import { expect, it } from "vitest";
import { assign, FakeNode, Scene } from "./fake-node.ts";
import { checkProof } from "./stability.ts";

it.each([
  [2_500, []],
  [3_500, ["stable nodes have heard all"]],
])("an owner loses a write at 2000 ms, and gets it again at 3000 ms: a proof for %i ms", async (completeMs, broken) => {
  for (const way of ["entry", "snapshot"]) {
    const scene = new Scene();
    const [eu, us, ap] = [new FakeNode(scene, "eu"), new FakeNode(scene, "us"), new FakeNode(scene, "ap")];
    const empty = us.image();
    scene.nowMs = 1_000;
    const entry = await eu.write([assign("first")], "1");
    await us.receive(entry);
    scene.nowMs = 2_000;
    scene.ledger.restored("us", us.image(), empty);
    const emptied = new FakeNode(scene, "us");
    scene.nowMs = 3_000;
    await (way === "entry" ? emptied.receive(entry) : emptied.adopt(eu));
    checkProof({ node: ap.name, others: ["us"], vectors: [], completeMs }, scene.ledger, scene.violations);
    expect(scene.broken, way).toEqual(broken);
  }
});
