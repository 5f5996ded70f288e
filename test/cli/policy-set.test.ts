import { expect, test } from "vitest";
import { Operator } from "./apply/kit.ts";

test("policy set names each option that the replaced policy had, and the new one lacks", async () => {
  const operator = await Operator.start();
  const lostBy = async (line: string): Promise<string[]> => {
    const { code, err } = await operator.run("policy", "set", "carts", ...line.split(" "));
    expect(code, err).toBe(0);
    return err.match(/(?<=no longer has )[^:]+/g) ?? [];
  };
  expect(await lostBy("union --settle --w quorum")).toEqual([]);
  // The bucket's policy has applied to this prefix, but isn't replaced.
  expect(await lostBy("union --prefix a/")).toEqual([]);
  expect(await lostBy("union --prefix a/ --settle")).toEqual([]);
  expect(await lostBy("lww --prefix a/")).toEqual(["--settle"]);
  expect(await lostBy("union --r quorum")).toEqual(["--settle", "--w quorum"]);
});
