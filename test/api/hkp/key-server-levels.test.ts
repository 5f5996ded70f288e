import { expect, it } from "vitest";
import { withArmor } from "../../../src/api/hkp/armor.ts";
import { askAt, withPorts } from "../gateway/ports.ts";
import { Owner } from "./owner.ts";

const QUORUM = { "hkp.bind": "HOST:11371", "consistency.write": "quorum", "consistency.read": "quorum" };

it("a lookup at r=quorum finds a key of a region to which there is no link, and is refused without a majority", () =>
  withPorts(1, QUORUM, async (c) => {
    const ann = new Owner("ann");
    const lookUp = async (): Promise<number> =>
      (await askAt(c, "us", 11371, `GET /pks/lookup?op=get&search=0x${ann.fingerprint}`)).status;
    c.kernel.cut("eu", "us");
    await askAt(c, "eu", 11371, "POST /pks/add", {
      body: new URLSearchParams({ keytext: withArmor(ann.certificate(ann.name("Ann"))) }).toString(),
      headers: { "content-type": "application/x-www-form-urlencoded" },
    });
    expect(await lookUp()).toBe(200);
    c.cutRegion("us");
    expect(await lookUp()).toBe(503);
  }));
