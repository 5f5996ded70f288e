// Which test files run when. vitest.config.ts makes a project of each list; what no list names is in the project `in-process`.

/** What `npm test` runs, by the folder of the product that it tries. Set-up, build and lint leave these tests 100 s of processor time, so
 *  who adds a file measures what it costs. A name is a path below test/, without `.test.ts`. */
export const QUICK_BY_FOLDER: Readonly<Record<string, readonly string[]>> = {
  crdt: ["crdt/laws-{counter,set,types,write}"],
  gossip: [
    "gossip/{broadcasts,formulas,lifeguard,members,one-probe,probing}",
    "gossip/wire/memberlist",
    "gossip/antientropy/session",
    "gossip/discovery/{finder,notation}",
  ],
  "src/kernel": ["replica/changes", "crdt/version-vector"],
  "src/core/conflicts": ["core/conflicts/{ancestry,proposal}"],
  "src/core/raft": ["core/raft/{history,safety,stories}"],
  "src/core/metadata": ["core/metadata/{checks,levels,past,rotation,versions}"],
  "src/storage": ["storage/{blobs,checksum,platform,sqlite-version,store}"],
  "src/runtime/async": ["runtime/async"],
  "src/runtime/config": ["runtime/config/*"],
  "src/runtime/env": ["runtime/env/{env-clients,env-real}"],
  "src/runtime/logging": ["runtime/logging/{lasting-faults,log}"],
  "src/runtime/tracing": ["runtime/tracing/tracer"],
  "src/runtime/transport": ["runtime/transport/{link,listener}"],
  "src/replica": [
    "replica/{closing,durability,encryption,levels,migration,outbox,pipeline,retention,sessions}",
    "replica/documents/engines",
  ],
  "src/replica/documents/threads": ["e2e/engine-threads"],
  "src/cluster/backup": ["cluster/backup/{archive,chain,format,replaying,schedule,verify}"],
  "src/cluster/bootstrap": ["cluster/bootstrap/{invitations,search}"],
  "src/cluster/control-plane": ["cluster/control-plane/{autopilot-runner,going,raft-membership,rpc}"],
  "src/cluster/followers": ["cluster/followers/joining"],
  "src/cluster/placement": ["cluster/placement/{records-access,seen}"],
  "src/cluster/raft-driver": ["cluster/raft-driver/{coalesce,driver-seat,lost-log,sender,wire}"],
  "src/security/audit": ["security/audit/*"],
  "src/security/auth": ["api/http/limits"],
  "src/security/oidc": ["security/oidc/providers"],
  "src/security/pki": ["security/pki/*"],
  "src/db": ["db/{ranges,records}", "api/http/{atomic,batch,conflicts,deleting,kv,listing,session}"],
  "src/db/sql": ["db/sql/{erasing,homes,pure,queries,rules}"],
  "src/client": [
    "client/{answers,repeating,tokens,values}",
    "client/app/{client,define}",
    "client/offline/{copy,sign-out,test-kit}",
  ],
  "src/api/console": ["api/console/*"],
  "src/api/consul": ["api/consul/{dns-names,services-fan-out}"],
  "src/api/editors": ["api/editors/{many-open,readers}"],
  "src/api/gateway": ["api/s3/errors"],
  "src/api/health": ["api/http/cluster"],
  "src/api/hkp": ["api/hkp/key-server-work"],
  "src/api/http": [
    "api/http/{buckets,cluster,counters,every-operation,limits,origins,tokens}",
    "tidy/reference/errors",
  ],
  "src/api/listener": ["api/http/origins"],
  "src/api/metrics": ["api/http/metrics", "api/metrics/merged-text"],
  "src/api/postgres": ["api/postgres/{listener,statements}"],
  "src/api/redis": ["api/redis/regions"],
  "src/api/s3": ["api/s3/{bodies,errors}"],
  "src/node": ["runtime/config/{gossip-memory,peer-address}", "e2e/cut"],
  "src/cli": [
    "cli/apply/plan",
    "cli/{client,dev-regions,format,help,import-order,local-files,named-command,new,restore,role}",
  ],
  "src/testing": ["testing/*"],
};

const files = (...names: readonly string[]): string[] => names.map((name) => `test/${name}.test.ts`);

export const QUICK: readonly string[] = files("tidy", ...new Set(Object.values(QUICK_BY_FOLDER).flat()));

/** Tests that start processes, or use the machine's sockets and disks. Each file gets a process of its own. */
export const ISOLATED: readonly string[] = files("{e2e,mutants,fuzz,hunt,storage,runtime/env}/**/*");

/** Tests that need the machine for themselves. Two try how much load a node bears. The third adds and removes network interfaces,
 *  at which Chromium ends the requests of all its pages with ERR_NETWORK_CHANGED. */
export const ALONE: readonly string[] = files("e2e/flood", "e2e/memory-campaign/short-run", "e2e/faults-network");

/** Tests that rebuild the package, or measure time and memory. They run when no cluster does. */
export const LAST: readonly string[] = files("e2e/package", "e2e/new-project", "fuzz/fuzz");
