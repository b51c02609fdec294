/** A FIFO mutex for async calls. */
export class Mutex {
  #locked = false;
  readonly #waiting = new Set<() => void>(); // in order of insertion

  /** Acquires the mutex. Resolves with false if that takes longer than ms, or signal aborts. */
  async acquire(ms?: number, signal?: AbortSignal): Promise<boolean> {
    if (!this.#locked) {
      this.#locked = true;
      return true;
    }
    return new Promise((resolve) => {
      const end = (granted: boolean) => {
        clearTimeout(timer);
        signal?.removeEventListener("abort", giveUp);
        this.#waiting.delete(grant);
        resolve(granted);
      };
      const grant = () => end(true);
      const giveUp = () => end(false);
      const timer = ms === undefined ? undefined : setTimeout(giveUp, ms);
      signal?.addEventListener("abort", giveUp);
      this.#waiting.add(grant);
    });
  }

  /** Releases the mutex to the next waiter. */
  release(): void {
    const [next] = this.#waiting;
    if (next === undefined) this.#locked = false;
    else next();
  }
}
