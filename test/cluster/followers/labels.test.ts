import { expect, it } from "vitest";
import type { Config } from "../../../src/runtime/config/types.ts";
import { clientAt } from "../placement/records-kit.ts";
import { withFollower } from "./kit.ts";

const config = (base: Config, name: string): Config =>
  name === "ap" ? base : { ...base, settings: { ...base.settings, "node.labels": new Map([["rack", `"${name}"`]]) } };

it("members and followers show each other's labels, and their own as a metric", () =>
  withFollower(
    async (c, edge, eu) => {
      for (const ask of [edge, eu]) {
        const { nodes, followers } = (await ask("GET /cluster/status")).json;
        expect(nodes[0]).not.toHaveProperty("labels");
        expect([nodes.at(-1).labels, followers[0].labels]).toEqual([{ rack: '"us"' }, { rack: '"edge"' }]);
      }
      expect((await eu("GET /metrics")).text).toContain(
        '\nstarling_node_labels_info{node="eu",label_rack="\\"eu\\""} 1\n',
      );
      expect((await clientAt(c, "ap")("GET /metrics")).text).not.toContain("labels_info");
    },
    { config },
  ));
