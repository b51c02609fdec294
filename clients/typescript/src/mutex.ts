/** A FIFO mutex for async calls. */
export class Mutex {
  #locked = false;
  readonly #waiting: (() => void)[] = [];

  /** Acquires the mutex. Resolves with false if that takes longer than ms. */
  async acquire(ms?: number): Promise<boolean> {
    if (!this.#locked) {
      this.#locked = true;
      return true;
    }
    return new Promise((resolve) => {
      const grant = () => {
        clearTimeout(timer);
        resolve(true);
      };
      const timer =
        ms === undefined
          ? undefined
          : setTimeout(() => {
              this.#waiting.splice(this.#waiting.indexOf(grant), 1);
              resolve(false);
            }, ms);
      this.#waiting.push(grant);
    });
  }

  /** Releases the mutex to the next waiter. */
  release(): void {
    const next = this.#waiting.shift();
    if (next === undefined) this.#locked = false;
    else next();
  }
}
