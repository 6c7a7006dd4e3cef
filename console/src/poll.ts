/** Polls the server while the page is visible. */

import { useCallback, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { Problem } from './api';

export interface Polled<T> {
  /** The last response. It outlives a failed request, unless that was denied. */
  data: T | undefined;
  problem: Problem | undefined;
  again: () => void;
}

interface State<T> {
  key: string;
  data?: T;
  problem?: Problem;
}

/** Keeps the previous data next to an error, unless the user has lost access to it. */
export function failed<T>(old: State<T>, key: string, problem: Problem): State<T> {
  const mayStay = old.key === key && old.data !== undefined && problem.status !== 401 && problem.status !== 403;
  return mayStay ? { key, data: old.data as T, problem } : { key, problem };
}

/** After an expensive request, polling pauses for this multiple of its duration. */
const BACKOFF_FACTOR = 10;
const MAX_BACKOFF_MS = 30_000;

/** The delay before the next expensive request. */
export const rest = (every: number, tookMs: number) => Math.max(every, Math.min(BACKOFF_FACTOR * tookMs, MAX_BACKOFF_MS));

/**
 * Calls `ask` now, when `key` changes, and `every` milliseconds after each response (0: never again). A hidden page sends
 * nothing. With `isExpensive`, slow requests are repeated less often.
 */
export function usePoll<T>(
  key: string,
  ask: (signal: AbortSignal) => Promise<T>,
  every = 0,
  { isExpensive = false } = {},
): Polled<T> {
  const [state, set] = useState<State<T>>({ key });
  const [turn, next] = useState(0);
  const latest = useRef(ask);
  latest.current = ask;
  // A passive effect aborts only after the next frame. Until then, the previous key's response could replace the state.
  useLayoutEffect(() => {
    const stop = new AbortController();
    let timer = 0;
    const run = async () => {
      if (document.hidden && every) {
        document.addEventListener('visibilitychange', run, { once: true, signal: stop.signal });
        return;
      }
      const begun = Date.now();
      try {
        const data = await latest.current(stop.signal);
        if (!stop.signal.aborted) set({ key, data });
      } catch (error) {
        if (stop.signal.aborted) return;
        const problem = error instanceof Problem ? error : new Problem(0, String(error), undefined);
        set((old) => failed(old, key, problem));
      }
      if (every && !stop.signal.aborted) {
        timer = window.setTimeout(run, isExpensive ? rest(every, Date.now() - begun) : every);
      }
    };
    run();
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }, [key, every, turn, isExpensive]);
  const again = useCallback(() => next((turn) => turn + 1), []);
  // The state may still belong to the previous key.
  const own = state.key === key ? state : { key };
  return { data: own.data, problem: own.problem, again };
}
