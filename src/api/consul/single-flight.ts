interface Line<T> {
  readonly running: Promise<T>;
  next?: Promise<T>;
}

/** Lets callers with the same question share the work. Each gets the result of a run that began after its call, so no result is too old. */
export class SingleFlight<T> {
  readonly #lines = new Map<string, Line<T>>();

  run(question: string, work: () => Promise<T>): Promise<T> {
    const line = this.#lines.get(question);
    if (!line) return this.#begin(question, work);
    const begin = (): Promise<T> => this.#begin(question, work);
    line.next ??= line.running.then(begin, begin);
    return line.next;
  }

  #begin(question: string, work: () => Promise<T>): Promise<T> {
    const line: Line<T> = { running: work() };
    const end = (): void => void (line.next || this.#lines.delete(question));
    this.#lines.set(question, line);
    line.running.then(end, end);
    return line.running;
  }
}
