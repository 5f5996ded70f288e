import { homesOfKey } from "../../control/home-commands.ts";
import type { ControlState } from "../../control/state.ts";
import type { PlaneApi } from "../../plane/api.ts";
import type { Agreement } from "../../replication/sealing/bucket-keys.ts";
import type { Closer } from "../../storage/closing.ts";

type Keys = ControlState["bucketKeys"];

/** The agreed keys of one home's buckets. A node that holds nothing of a home needs none of its keys. */
export function keysOf(plane: Pick<PlaneApi, "state" | "onChange">, home: string, closers: Closer[]): Agreement {
  let known: { readonly all: Keys; readonly bucketKeys: Keys } | null = null;
  return {
    get state() {
      const all = plane.state?.bucketKeys;
      if (!all) return null;
      if (known?.all !== all)
        known = { all, bucketKeys: new Map([...all].filter(([, key]) => homesOfKey(key).includes(home))) };
      return known;
    },
    onChange: (listener) => closers.push(plane.onChange(listener)),
  };
}
