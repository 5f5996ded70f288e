// The page of offline-storage.test.ts.

import { connect, openOffline } from "../../src/client/offline/index.ts";
import { removeCopies } from "../../src/client/offline/sign-out.ts";
import { browserStorage } from "../../src/client/offline/storage/index.ts";
import { checkStorage } from "../../src/client/offline/test-kit/index.ts";

const away = connect({ nodes: ["http://eu"], fetch: () => Promise.reject(new TypeError("fetch failed")) });

Object.assign(globalThis, {
  NAME: JSON.stringify(["starling", "", "ada", "notes", ""]),
  browserStorage,
  checkStorage,
  removeCopies,
  copyOf: (person: string, bucket: string) => openOffline(away.bucket(bucket), { person }),
});
