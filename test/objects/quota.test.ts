import { expect, it } from "vitest";
import { sendJson } from "../sim/homes.ts";
import { withBox } from "./box.ts";
import { content } from "./client.ts";

it("a quota counts the files of objects, those from before it too, until they are deleted", () =>
  withBox(1, async ([eu, us], c) => {
    await eu.ask("PUT /box/before", content("a", 600_000));
    expect((await sendJson(c, "eu", "PUT", "/v1/buckets/box", { quota: "1MiB" })).status).toBe(200);
    await c.kernel.sleep(10_000);
    expect(await eu.tries("PUT /box/crosses", content("b", 600_000))).toBe("200");
    expect(await eu.tries("PUT /box/more", "")).toMatch(/QuotaExceeded/);
    await c.kernel.sleep(10_000);
    expect(await us.tries("PUT /box/more", "")).toMatch(/QuotaExceeded/);
    expect(await us.tries("DELETE /box/before")).toBe("204");
    expect(await us.tries("PUT /box/more", "")).toBe("200");
  }));
