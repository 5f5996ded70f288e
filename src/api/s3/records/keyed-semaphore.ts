import { Mutex } from "../../../storage/mutex.ts";

interface Road {
  readonly lanes: Mutex[];
  users: number;
  entered: number;
}

/** Runs a few jobs of one name at a time, and lets further ones wait. */
export class KeyedSemaphore {
  readonly #width: number;
  readonly #roads = new Map<string, Road>();

  constructor(width: number) {
    this.#width = width;
  }

  async run<T>(name: string, job: () => Promise<T>): Promise<T> {
    const road = this.#roads.get(name) ?? { lanes: [], users: 0, entered: 0 };
    this.#roads.set(name, road);
    const at = road.entered++ % this.#width;
    road.lanes[at] ??= new Mutex();
    road.users += 1;
    try {
      return await road.lanes[at].run(job);
    } finally {
      if (--road.users === 0) this.#roads.delete(name);
    }
  }
}
