import { Command } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { contextOf, withExamples } from "../framework/context.ts";
import { writeHeaders } from "./write-options.ts";

type BucketAnswer = ResponseOf<"GET /v1/buckets/{bucket}">;

/** A DELETE removes all settings of the bucket. It is the only way that nodes of feature level 2 know, which have no other settings. */
function hasOnlyTtl({ bucket: _bucket, version: _version, ttl: _ttl, ...others }: BucketAnswer): boolean {
  return Object.values(others).every((setting) => setting === null);
}

/** `starling kv ttl`: the expiry time of new records whose writers give none. */
export function ttlCommand(): Command {
  const command = new Command("ttl")
    .description("show or set the default expiry time for new records of a bucket; existing records keep theirs")
    .argument("<bucket>")
    .argument("[time]", "such as 90s, 12h or 30d; none: records never expire")
    .option("--reason <text>", "the reason for the change, which is stored with it")
    .action(async (bucket: string, time: string | undefined, options: { reason?: string }, self: Command) => {
      const { out, client } = contextOf(self);
      const path = `/v1/buckets/${encodeURIComponent(bucket)}` as const;
      const headers = writeHeaders(options);
      if (time === "none" && hasOnlyTtl(await client.get(path))) await client.send("DELETE", path, headers);
      else if (time !== undefined) await client.json("PUT", path, { ttl: time === "none" ? null : time }, { headers });
      const answer = await client.get(path);
      out.result(answer, () => out.line(answer.ttl ?? "for ever"));
    });
  return withExamples(
    command,
    ["sessions end after a day", "kv ttl sessions 24h"],
    ["show the current one", "kv ttl sessions"],
  );
}
