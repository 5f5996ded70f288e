import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { createReadStream, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { GetObjectCommand, paginateListObjectsV2, S3 } from "@aws-sdk/client-s3";
import { Upload } from "@aws-sdk/lib-storage";
import { versionOf } from "./client-record.ts";

// The programs that people use with S3. Each is told its endpoint and keys, and gets no other environment.

export interface Access {
  readonly url: string;
  readonly id: string;
  readonly secret: string;
  /** Stands for the user's home folder. */
  readonly home: string;
}

export interface Program {
  readonly name: string;
  version(at: Access): Promise<string>;
  /** Sends what the bucket lacks. */
  up(at: Access, folder: string, bucket: string, isFirst: boolean): Promise<unknown>;
  down(at: Access, bucket: string, folder: string): Promise<unknown>;
}

export const NEEDS: readonly string[] = [
  "/usr/bin/aws",
  "restic",
  "rclone",
  "s3cmd",
  "/usr/lib/python3/dist-packages/boto3",
];

async function run(
  { url, id, secret, home }: Access,
  program: string,
  args: readonly string[],
  cwd = home,
): Promise<string> {
  const env = {
    PATH: "/usr/bin:/bin",
    HOME: home,
    LANG: "C.UTF-8",
    RESTIC_PASSWORD: "test",
    ENDPOINT: url,
    AWS_ACCESS_KEY_ID: id,
    AWS_SECRET_ACCESS_KEY: secret,
    AWS_DEFAULT_REGION: "us-east-1",
    AWS_EC2_METADATA_DISABLED: "true",
    RCLONE_S3_PROVIDER: "Other",
    RCLONE_S3_ENDPOINT: url,
    RCLONE_S3_ACCESS_KEY_ID: id,
    RCLONE_S3_SECRET_ACCESS_KEY: secret,
    RCLONE_S3_UPLOAD_CUTOFF: "5M",
  };
  return (await promisify(execFile)(program, args, { env, cwd, timeout: 600_000 })).stdout;
}

export const aws = (at: Access, ...args: string[]): Promise<string> =>
  run(at, "/usr/bin/aws", ["--endpoint-url", at.url, ...args]);

export const restic = (at: Access, bucket: string, args: readonly string[], cwd?: string): Promise<string> =>
  run(at, "restic", ["--no-cache", "--repo", `s3:${at.url}/${bucket}`, ...args], cwd);

export function s3cmd(at: Access, ...args: string[]): Promise<string> {
  const { host } = new URL(at.url);
  const keys = [`--access_key=${at.id}`, `--secret_key=${at.secret}`];
  return run(at, "s3cmd", [
    ...keys,
    `--host=${host}`,
    `--host-bucket=${host}`,
    "--no-ssl",
    "--multipart-chunk-size-mb=5",
    ...args,
  ]);
}

export function sdk({ url, id, secret }: Access, checksums: "WHEN_SUPPORTED" | "WHEN_REQUIRED" = "WHEN_SUPPORTED"): S3 {
  const credentials = { accessKeyId: id, secretAccessKey: secret };
  const quiet = { requestChecksumCalculation: checksums, defaultsMode: "standard", maxAttempts: 1 } as const;
  return new S3({ endpoint: url, region: "us-east-1", forcePathStyle: true, credentials, ...quiet });
}

/** The MD5 of each file, by its path in the folder. */
export function filesIn(folder: string): Record<string, string> {
  const names = readdirSync(folder, { recursive: true, encoding: "utf8" }).filter((name) =>
    statSync(join(folder, name)).isFile(),
  );
  return Object.fromEntries(
    names.map((name) => [
      name,
      createHash("md5")
        .update(readFileSync(join(folder, name)))
        .digest("hex"),
    ]),
  );
}

export function writeIn(folder: string, name: string, bytes: Uint8Array | string): void {
  mkdirSync(dirname(join(folder, name)), { recursive: true });
  writeFileSync(join(folder, name), bytes);
}

async function keysIn(client: S3, Bucket: string): Promise<string[]> {
  const keys: string[] = [];
  for await (const { Contents = [] } of paginateListObjectsV2({ client, pageSize: 4 }, { Bucket }))
    keys.push(...Contents.map(({ Key = "" }) => Key));
  return keys;
}

const BOTO = `
import boto3, os, pathlib, sys
way, bucket, folder = sys.argv[1], sys.argv[2], pathlib.Path(sys.argv[3])
s3 = boto3.client("s3", endpoint_url=os.environ["ENDPOINT"])
keys = [o["Key"] for page in s3.get_paginator("list_objects").paginate(Bucket=bucket, MaxKeys=4) for o in page.get("Contents", [])]
if way == "up":
    for file in folder.rglob("*"):
        if file.is_file() and str(file.relative_to(folder)) not in keys:
            s3.upload_file(str(file), bucket, str(file.relative_to(folder)))
else:
    for key in keys:
        (folder / key).parent.mkdir(parents=True, exist_ok=True)
        s3.download_file(bucket, key, str(folder / key))
`;
const python = (at: Access, ...args: string[]): Promise<string> => run(at, "/usr/bin/python3", ["-c", ...args]);
const rclone = (at: Access, ...args: string[]): Promise<string> => run(at, "rclone", ["--retries=1", ...args]);

/** boto3 presigns by version 2. */
export async function presignPut(at: Access, Bucket: string, Key: string): Promise<string> {
  const client = 'boto3.client("s3", endpoint_url=os.environ["ENDPOINT"])';
  const call = `generate_presigned_url("put_object", ${JSON.stringify({ Bucket, Key })})`;
  return (await python(at, `import boto3, os; print(${client}.${call})`)).trim();
}

/** A form for keys in `form/`, and files of 10 to 100,000 bytes. */
export async function presignForm(
  at: Access,
  bucket: string,
): Promise<{ url: string; fields: Record<string, string> }> {
  const config = 'botocore.config.Config(signature_version="s3v4")';
  const client = `boto3.client("s3", endpoint_url=os.environ["ENDPOINT"], config=${config})`;
  const conditions = '[["content-length-range", 10, 100000], ["starts-with", "$Content-Type", "text/"]]';
  const call = `generate_presigned_post("${bucket}", "form/\${filename}", Conditions=${conditions})`;
  return JSON.parse(await python(at, `import boto3, botocore.config, json, os; print(json.dumps(${client}.${call}))`));
}

export const PROGRAMS: readonly Program[] = [
  {
    name: "aws CLI",
    version: (at) => aws(at, "--version"),
    up: (at, folder, bucket) => aws(at, "s3", "sync", folder, `s3://${bucket}`),
    down: (at, bucket, folder) => aws(at, "s3", "sync", `s3://${bucket}`, folder),
  },
  {
    name: "boto3",
    version: (at) => python(at, "import boto3; print(boto3.__version__)"),
    up: (at, folder, bucket) => python(at, BOTO, "up", bucket, folder),
    down: (at, bucket, folder) => python(at, BOTO, "down", bucket, folder),
  },
  {
    name: "JavaScript SDK",
    version: async () => versionOf("@aws-sdk/client-s3"),
    async up(at, folder, Bucket) {
      const client = sdk(at);
      const there = await keysIn(client, Bucket);
      for (const Key of Object.keys(filesIn(folder)).filter((name) => !there.includes(name)))
        await new Upload({ client, params: { Bucket, Key, Body: createReadStream(join(folder, Key)) } }).done();
    },
    async down(at, Bucket, folder) {
      const client = sdk(at);
      for (const Key of await keysIn(client, Bucket)) {
        const { Body } = await client.send(new GetObjectCommand({ Bucket, Key }));
        writeIn(folder, Key, (await Body?.transformToByteArray()) ?? "no body");
      }
    },
  },
  {
    name: "s3cmd",
    version: (at) => s3cmd(at, "--version"),
    up: (at, folder, bucket) => s3cmd(at, "sync", `${folder}/`, `s3://${bucket}/`),
    down: (at, bucket, folder) => s3cmd(at, "sync", `s3://${bucket}/`, `${folder}/`),
  },
  {
    name: "rclone",
    version: (at) => rclone(at, "version"),
    up: (at, folder, bucket) => rclone(at, "sync", folder, `:s3:${bucket}`),
    down: (at, bucket, folder) => rclone(at, "sync", `:s3:${bucket}`, folder),
  },
  {
    name: "restic",
    version: (at) => run(at, "restic", ["version"]),
    async up(at, folder, bucket, isFirst) {
      if (isFirst) await restic(at, bucket, ["init"]);
      await restic(at, bucket, ["backup", "."], folder);
    },
    down: (at, bucket, folder) => restic(at, bucket, ["restore", "latest", "--target", folder]),
  },
];
