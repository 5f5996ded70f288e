import { expect, it } from "vitest";
import { sendJson } from "../../sim/homes.ts";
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

it("a full bucket with versioning takes the delete markers of clients and of lifecycle rules, one for each object", () =>
  withBox(2, async ([eu], c) => {
    await eu.setVersioning("/box", "Enabled");
    for (const key of ["a", "tmp/b"]) await eu.ask(`PUT /box/${key}`, content(key, 600_000));
    await sendJson(c, "eu", "PUT", "/v1/buckets/box", { quota: "1MiB" });
    await c.kernel.sleep(10_000);
    expect(await eu.tries("PUT /box/more", "")).toMatch(/QuotaExceeded/);
    expect(await eu.tries("DELETE /box/a")).toBe("204");
    for (const key of ["a", "never"]) expect(await eu.tries(`DELETE /box/${key}`)).toMatch(/QuotaExceeded/);
    const rule =
      "<Filter><Prefix>tmp/</Prefix></Filter><Status>Enabled</Status><Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration>";
    expect(
      await eu.tries("PUT /box?lifecycle", `<LifecycleConfiguration><Rule>${rule}</Rule></LifecycleConfiguration>`),
    ).toBe("200");
    await c.kernel.sleep(600_000);
    expect([await eu.tries("GET /box/a"), await eu.tries("GET /box/tmp/b")]).toEqual([
      "404 NoSuchKey",
      "404 NoSuchKey",
    ]);
  }));
