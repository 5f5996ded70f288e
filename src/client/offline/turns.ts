/** Runs a task when all earlier tasks have finished, whether they failed or not. */
export type InTurn = <T>(work: () => Promise<T> | T) => Promise<T>;

export function makeTurns(): InTurn {
  let last: Promise<unknown> = Promise.resolve();
  return (work) => {
    const result = last.then(work);
    last = result.catch(() => {});
    return result;
  };
}
