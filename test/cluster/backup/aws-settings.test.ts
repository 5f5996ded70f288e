import { S3Client } from "@aws-sdk/client-s3";
import { expect, it } from "vitest";
import {
  type AwsSettings,
  awsSettingsOf,
  type Environment,
} from "../../../src/runtime/env/real/backup-targets/aws-settings.ts";
import { s3PlaceOf } from "../../../src/runtime/env/real/backup-targets/s3.ts";

// No test here makes a request.

const KEYS = { AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "secret" };
const FILES: Readonly<Record<string, string>> = {
  "/me/.aws/credentials": `[default]\naws_access_key_id = usual\naws_secret_access_key = s
[own] # ours\r\naws_access_key_id=mine\r\naws_secret_access_key=s#1\r\naws_session_token = t==\r\n`,
  "/me/.aws/config": `[default]\nregion = eu-north-1\n[profile own]\nendpoint_url = https://all.example.com\nservices = local
[services local]\nsqs =\n  endpoint_url = https://sqs.example.com\ns3 =\n  endpoint_url = https://own.example.com
[profile role]\nrole_arn = arn:aws:iam::1:role/r\nsource_profile = default
[profile half]
role_arn = arn:aws:iam::1:role/r`,
  "/ca.pem": "-----BEGIN CERTIFICATE-----",
};
const settingsOf = (environment: Environment): AwsSettings =>
  awsSettingsOf("birds", { HOME: "/me", ...environment }, (path) => FILES[path] ?? null);
const keysOf = (environment: Environment): object => {
  const { keys } = settingsOf(environment);
  return typeof keys === "function" ? keys() : keys;
};
const [GENERAL, SPECIAL] = ["https://general.example.com", "https://special.example.com"];

it.each([
  [{}, "s3.us-east-1.amazonaws.com"],
  [{ AWS_DEFAULT_REGION: "eu-west-1" }, "s3.eu-west-1.amazonaws.com"],
  [{ AWS_DEFAULT_REGION: "eu-west-1", AWS_REGION: "cn-north-1" }, "s3.cn-north-1.amazonaws.com.cn"],
  [{ AWS_ENDPOINT_URL_S3: SPECIAL }, "special.example.com"],
  [{ AWS_ENDPOINT_URL_S3: SPECIAL, AWS_ENDPOINT_URL: GENERAL }, "special.example.com"],
  [{ AWS_ENDPOINT_URL: GENERAL, AWS_IGNORE_CONFIGURED_ENDPOINT_URLS: "true" }, "s3.us-east-1.amazonaws.com"],
  [{ AWS_USE_DUALSTACK_ENDPOINT: "true" }, "s3.dualstack.us-east-1.amazonaws.com"],
  [{ AWS_USE_FIPS_ENDPOINT: "true" }, "birds.s3-fips.us-east-1.amazonaws.com"],
  [{ AWS_USE_FIPS_ENDPOINT: "true", AWS_ENDPOINT_URL: GENERAL }, "general.example.com"],
  [{ AWS_PROFILE: "own" }, "own.example.com"],
  [{ AWS_PROFILE: "own", AWS_ENDPOINT_URL: GENERAL }, "general.example.com"],
  [{ AWS_CONFIG_FILE: "/me/.aws/config" }, "s3.eu-north-1.amazonaws.com"],
])("with %j, the endpoint is %s", (environment, host) => {
  const { endpoint, isBucketInHost } = settingsOf({ ...KEYS, ...environment });
  expect([endpoint.host, isBucketInHost]).toEqual([host, host.startsWith("birds.")]);
});

it("each partition of AWS has the host that AWS' library computes", () => {
  const { endpointProvider } = new S3Client({ region: "us-east-1" }).config;
  const isolated = ["us-iso-east-1", "us-isob-east-1", "us-isof-south-1", "eu-isoe-west-1"];
  for (const Region of ["eu-central-1", "us-gov-west-1", "cn-north-1", "eusc-de-east-1", ...isolated])
    for (const UseDualStack of [false, true]) {
      const { endpoint } = settingsOf({ ...KEYS, AWS_REGION: Region, AWS_USE_DUALSTACK_ENDPOINT: `${UseDualStack}` });
      expect(endpoint.host).toBe(endpointProvider({ Region, UseDualStack }).url.host);
    }
});

it("keys in variables come first, also beside a role or a profile that is missing", () => {
  for (const more of [{ AWS_PROFILE: "own" }, { AWS_PROFILE: "role" }, { AWS_PROFILE: "none" }, { AWS_ROLE_ARN: "r" }])
    expect(keysOf({ ...KEYS, ...more })).toMatchObject({ keyId: "id" });
  expect(keysOf({})).toMatchObject({ keyId: "usual" });
  expect(keysOf({ AWS_PROFILE: "own" })).toEqual({ keyId: "mine", secret: "s#1", sessionToken: "t==" });
});

it("authorities and attempts are those that the variables name", () => {
  const settings = settingsOf({ ...KEYS, AWS_CA_BUNDLE: "/ca.pem", AWS_MAX_ATTEMPTS: "2" });
  expect(settings).toMatchObject({ authorities: FILES["/ca.pem"], attempts: 2 });
});

it.each([
  [{ AWS_WEB_IDENTITY_TOKEN_FILE: "/token" }, "AWS_WEB_IDENTITY_TOKEN_FILE is set"],
  [{ AWS_PROFILE: "half" }, "role_arn of AWS' profile needs one of source_profile"],
  [{ HOME: "/nobody", AWS_EC2_METADATA_DISABLED: "true" }, "no keys and no role, and AWS_EC2_METADATA_DISABLED"],
  [{ AWS_PROFILE: "none" }, 'no profile "none"'],
  [{ AWS_ACCESS_KEY_ID: "half" }, "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"],
  [{ AWS_ENDPOINT_URL_S3: "example.com" }, "AWS_ENDPOINT_URL_S3 must"],
  [{ AWS_REGION: "example.com/" }, "AWS_REGION must"],
  [{ AWS_CA_BUNDLE: "/none" }, "AWS_CA_BUNDLE names /none"],
])("%j is refused by name", (environment, why) => expect(() => settingsOf(environment)).toThrow(why));

it("a bucket may have the names that Google Cloud Storage allows", () => {
  const longest = `${"a".repeat(54)}.`.repeat(4).concat("bc");
  for (const name of ["my_backups", longest]) expect(s3PlaceOf(`s3://${name}/birds`, KEYS).bucket).toBe(name);
  for (const name of ["_backups", "backups_", `${longest}d`])
    expect(() => s3PlaceOf(`s3://${name}`, KEYS)).toThrow("looks like s3://bucket/prefix");
  expect(() => s3PlaceOf("s3://my_backups", { ...KEYS, AWS_USE_FIPS_ENDPOINT: "true" })).toThrow("an underscore");
});
