import { expect, it } from "vitest";
import { BUCKET as SERVICES } from "../../../src/api/consul/instance.ts";
import { BUCKET as KEY_SERVER } from "../../../src/api/hkp/layout.ts";
import { GATEWAY_BUCKETS } from "../../../src/core/metadata/gateway-buckets.ts";

it("the control plane reserves each bucket in which a gateway keeps its records", () => {
  expect([...GATEWAY_BUCKETS.keys()]).toEqual(["locks", ...Object.values(KEY_SERVER), SERVICES].sort());
});
