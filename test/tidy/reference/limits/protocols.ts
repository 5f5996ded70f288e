import * as consulAgent from "../../../../src/api/consul/agent.ts";
import * as blockingQueries from "../../../../src/api/consul/blocking-queries.ts";
import * as checkQueue from "../../../../src/api/consul/check-queue.ts";
import * as dns from "../../../../src/api/consul/dns.ts";
import * as consulHttpApi from "../../../../src/api/consul/http-api.ts";
import * as consulInstance from "../../../../src/api/consul/instance.ts";
import * as consulReads from "../../../../src/api/consul/reads.ts";
import * as registration from "../../../../src/api/consul/registration.ts";
import * as hkpBodies from "../../../../src/api/hkp/bodies.ts";
import * as certificate from "../../../../src/api/hkp/certificate.ts";
import * as keyring from "../../../../src/api/hkp/keyring.ts";
import * as lookups from "../../../../src/api/hkp/lookups.ts";
import * as hkpSearch from "../../../../src/api/hkp/search.ts";
import * as hkpUploads from "../../../../src/api/hkp/uploads.ts";
import * as hkpValidation from "../../../../src/api/hkp/validation.ts";
import * as postgresConnection from "../../../../src/api/postgres/connection.ts";
import * as dialectOperators from "../../../../src/api/postgres/dialect/operators.ts";
import * as dialectTokens from "../../../../src/api/postgres/dialect/tokens.ts";
import * as frontendMessages from "../../../../src/api/postgres/frontend-messages.ts";
import * as postgresListener from "../../../../src/api/postgres/listener.ts";
import * as postgresMemory from "../../../../src/api/postgres/memory.ts";
import * as postgresTypes from "../../../../src/api/postgres/types.ts";
import * as downloads from "../../../../src/api/s3/operations/downloads.ts";
import * as operationsMetadata from "../../../../src/api/s3/operations/metadata.ts";
import * as multipart from "../../../../src/api/s3/operations/multipart.ts";
import * as payload from "../../../../src/api/s3/operations/payload.ts";
import * as recordsObjects from "../../../../src/api/s3/records/objects.ts";
import * as recordsUploads from "../../../../src/api/s3/records/uploads.ts";
import * as cors from "../../../../src/api/s3/settings/cors.ts";
import * as lifecycleRules from "../../../../src/api/s3/settings/lifecycle-rules.ts";
import * as policy from "../../../../src/api/s3/settings/policy.ts";
import * as tags from "../../../../src/api/s3/settings/tags.ts";
import * as formData from "../../../../src/api/s3/wire/form-data.ts";
import * as xml from "../../../../src/api/s3/wire/xml.ts";
import * as locks from "../../../../src/db/records/locks.ts";
import { LASTING_SHARE } from "../../../../src/runtime/env/memory-account.ts";
import { bytes, count, days, fraction, hours, minutes, seconds } from "./format.ts";
import type { Section } from "./section.ts";
import { defaultOf } from "./values.ts";

export const PROTOCOLS: readonly Section[] = [
  {
    heading: "S3 object store",
    rows: [
      ["one PUT or one part", bytes(payload.UPLOAD_BYTES_MAX)],
      ["object", bytes(multipart.OBJECT_BYTES_MAX)],
      ["parts of an object", count(downloads.PARTS_MAX)],
      ["smallest part, except the last", bytes(multipart.PART_BYTES_MIN)],
      ["lifetime of an unfinished upload", days(recordsUploads.UPLOAD_TTL_MS)],
      ["key", `${count(defaultOf("limits.key_bytes"))} bytes; can't begin with U+10FFFF`, "`limits.key_bytes`"],
      ["versions of a key", `${count(recordsObjects.VERSIONS_MAX)}, plus one delete marker`],
      ["all manifests of a key", `${bytes(defaultOf("limits.row_bytes"))} by default`, "`limits.row_bytes`"],
      ["XML in a request", `${bytes(payload.XML_BYTES_MAX)} and ${count(xml.ELEMENTS_MAX)} elements`],
      ["`x-amz-meta-*` headers", bytes(operationsMetadata.META_BYTES_MAX)],
      ["form fields before the file", bytes(formData.FIELDS_BYTES_MAX)],
      ["all objects in buckets without a [home](../protocols/objects-in-homes.md)", "the smallest disk", "503"],
    ],
  },
  {
    heading: "S3 bucket settings",
    rows: [
      ["XML of a setting", bytes(payload.SETTING_BYTES_MAX)],
      ["lifecycle rules", count(lifecycleRules.RULES_MAX)],
      ["CORS rules", count(cors.RULES_MAX)],
      ["headers in a CORS rule", `${count(cors.HEADERS_MAX)} allowed and ${count(cors.HEADERS_MAX)} exposed`],
      ["policy", bytes(policy.POLICY_BYTES_MAX)],
      ["tags", `${count(tags.OBJECT_TAGS_MAX)} for a version, ${count(tags.BUCKET_TAGS_MAX)} for a bucket`],
      [
        "length of a tag",
        `${count(tags.KEY_CHARS_MAX)} characters in the key, ${count(tags.VALUE_CHARS_MAX)} in the value`,
      ],
    ],
  },
  {
    heading: "OpenPGP key server",
    rows: [
      ["packet", bytes(hkpValidation.PACKET_BYTES_MAX), "larger packets are dropped"],
      ["photo or signature", bytes(hkpValidation.LARGE_PACKET_BYTES_MAX), "larger ones are dropped"],
      ["certificate", bytes(certificate.CERTIFICATE_BYTES_MAX), "revocations are still accepted"],
      [
        "upload",
        `${bytes(hkpBodies.UPLOAD.bytes)}, ${count(hkpBodies.PACKETS_MAX)} packets and ${count(hkpBodies.CERTIFICATES_MAX)} certificates`,
        "413",
      ],
      [
        "new data for one certificate in an upload",
        `${bytes(certificate.CERTIFICATE_BYTES_MAX)} and ${count(hkpValidation.CHECKS_MAX)} signatures to verify`,
        "413",
      ],
      ["new searchable subkeys, addresses and words", `${count(hkpSearch.TERMS_MAX)} in each upload`],
      ["request to forget a key", bytes(hkpBodies.SIGNATURE.bytes)],
      [
        "concurrent uploads at a node",
        `${count(hkpUploads.UNDER_WAY_MAX)}, interleaved with the node's other work`,
        "503",
      ],
      [
        "concurrent lookups at a node",
        `${count(lookups.LOOKUPS_MAX)}, interleaved with the node's other work`,
        "further lookups wait",
      ],
      [
        "certificates uploaded from one address without a token",
        `${count(defaultOf("hkp.uploads_per_minute"))} a minute by default; no limit on loopback`,
        "`hkp.uploads_per_minute`",
      ],
      ["search result", `${count(keyring.HITS_MAX)} certificates or ${bytes(keyring.HITS_BYTES_MAX)}`],
      [
        "certificates that a search examines",
        `the first ${count(keyring.CANDIDATES_MAX)} with the address or the longest word`,
      ],
    ],
  },
  {
    heading: "Service discovery",
    rows: [
      ["instances that one node owns", count(consulAgent.OWNED_MAX)],
      ["checks of an instance", `${count(consulInstance.CHECKS_MAX)}; maintenance counts as one critical check`],
      ["registration", bytes(consulHttpApi.BODY.bytes)],
      ["output of a check", `${count(registration.OUTPUT_CHARS_MAX)} characters`],
      ["name or id", `${count(registration.NAME_CHARS_MAX)} characters`],
      [
        "tags of an instance",
        `${count(registration.TAGS_MAX.count)}, with ${count(registration.TAGS_MAX.chars)} characters in total`,
      ],
      ["shortest `TTL` or `Interval`", seconds(registration.EVERY_MS_MIN), "shorter values are raised"],
      [
        "shortest `DeregisterCriticalServiceAfter`",
        minutes(consulInstance.REMOVE_AFTER_MS_MIN),
        "shorter values are raised",
      ],
      [
        "`Timeout` of a check",
        `${seconds(registration.TIMEOUT_MS)} by default, ${hours(registration.TIMEOUT_MS_MAX)} at most`,
      ],
      ["concurrent probes at a node", count(checkQueue.PROBES_MAX), "further probes wait"],
      [
        "`wait` of a blocking query",
        `${minutes(consulReads.WAIT_MS)} by default, ${minutes(consulReads.WAIT_MS_MAX)} at most`,
      ],
      ["open watches at a node", count(blockingQueries.WATCHES_MAX), "in addition to `limits.connections`"],
      ["TCP connections for DNS", count(dns.STREAMS_MAX)],
    ],
  },
  {
    heading: "Advisory locks",
    rows: [["`ttl` of a lease", `${seconds(locks.TTL_MS.min)} to ${hours(locks.TTL_MS.max)}`, "`bad-lock`"]],
  },
  {
    heading: "Postgres wire protocol",
    rows: [
      ["sessions at a node", count(postgresListener.SESSIONS_MAX), "SQLSTATE `53300`"],
      [
        "connections that haven't logged in",
        `${count(postgresListener.PENDING_MAX)}, each for ${seconds(postgresConnection.LOGIN_MS)}`,
        "a new one replaces the oldest, which gets SQLSTATE `53300`",
      ],
      ["parameters of a statement", count(dialectTokens.PARAMS_MAX)],
      [
        "one message, such as a query with several statements, or the parameters of a statement",
        bytes(frontendMessages.BYTES_MAX),
        "the connection is closed",
      ],
      [
        "one statement",
        `${count(dialectTokens.STATEMENT_CHARS_MAX)} characters, nested ${count(dialectOperators.DEPTH_MAX)} levels deep`,
        "`42601`",
      ],
      ["digits of the binary `numeric` parameters of a statement", count(postgresTypes.DIGITS_MAX), "`22P02`"],
      ["prepared statements, and portals, in a session", `${count(postgresMemory.NAMED_MAX)} each`],
      [
        "memory for the named statements, named portals and savepoints of one session",
        `${fraction(postgresMemory.NAMED_SHARE * LASTING_SHARE)} of the node's memory account`,
        "`53200`",
      ],
    ],
  },
];
