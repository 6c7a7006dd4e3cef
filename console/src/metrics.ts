/** This server's metrics over the last ten minutes: its own history, then live scrapes. See docs/reference/metrics.md. */

import { useEffect, useState } from 'preact/hooks';
import { get, hasLogin, request } from './api';
import type { MetricsHistory } from './types';

export interface Sample {
  labels: Record<string, string>;
  value: number;
}

export interface Scrape {
  /** Unix milliseconds, by the browser's clock. */
  at: number;
  /** By name; histograms have `NAME_bucket`, `NAME_sum` and `NAME_count`. */
  all: Map<string, Sample[]>;
}

const NAMES = [
  'request_seconds_bucket',
  'request_stage_seconds_bucket',
  'operation_requests_total',
  'hot_path_requests_per_second',
  'hot_client_requests_per_second',
  'hot_client_cost_per_second',
  'hot_client_growth_bytes_per_second',
  'hot_subtree_cost_per_second',
  'hot_subtree_growth_bytes_per_second',
  'disk_free_bytes',
  'fsynctime_sum',
  'fsynctime_count',
  'outstanding_requests',
  'num_alive_connections',
  'znode_count',
  'approximate_data_size',
  'process_resident_memory_bytes',
  'backup_restorable_age_seconds',
];

const EVERY_MS = 2000;
const RETENTION_MS = 600_000;
/** A longer pause between scrapes is filled from the history. */
const MAX_PAUSE_MS = 3 * EVERY_MS;

const QUERY = NAMES.map((name) => `name[]=${name}`).join('&');

/** Parses the Prometheus text format: `name{label="value",..} number`. */
export function parse(text: string): Map<string, Sample[]> {
  const all = new Map<string, Sample[]>();
  for (const line of text.split('\n')) {
    const found = /^([a-zA-Z_:][\w:]*)(?:\{(.*)\})? (\S+)/.exec(line);
    if (!found?.[1]) continue;
    const labels: Record<string, string> = {};
    for (const [, name = '', value = ''] of (found[2] ?? '').matchAll(/(\w+)="((?:[^"\\]|\\.)*)"/g)) {
      labels[name] = value.replace(/\\(.)/g, (_, letter) => (letter === 'n' ? '\n' : letter));
    }
    const sample = { labels, value: Number(found[3]?.replace('Inf', 'Infinity')) };
    const same = all.get(found[1]);
    if (same) same.push(sample);
    else all.set(found[1], [sample]);
  }
  return all;
}

const kept: Scrape[] = [];
const readers = new Set<() => void>();
let timer = 0;
let hadLogin = false;

/** The samples of a history that are newer than `after`. Ages make the server's clock irrelevant. */
export function backfill({ series, samples }: MetricsHistory, after: number, now: number): Scrape[] {
  const scrapes = samples.map(({ age_ms, values }) => {
    const all = new Map<string, Sample[]>();
    series.forEach(({ name, labels }, index) => {
      const value = values[index];
      if (typeof value === 'number') all.set(name, [...(all.get(name) ?? []), { labels, value }]);
    });
    return { at: now - age_ms, all };
  });
  // Two scrapes in quick succession would give an imprecise rate.
  return scrapes.filter(({ at }) => at > after + EVERY_MS / 2 && at < now - EVERY_MS / 2);
}

async function read() {
  // A login can open the history, and a logout must hide the names that only the login could see.
  const restarts = hadLogin !== hasLogin();
  hadLogin = hasLogin();
  const last = restarts ? 0 : (kept.at(-1)?.at ?? 0);
  const isPaused = Date.now() - last > MAX_PAUSE_MS;
  // `/metrics` is public and the history is not, so live charts must work without it.
  const history = isPaused ? await get<MetricsHistory>('v1/metrics/history').catch(() => undefined) : undefined;
  const missed = history ? backfill(history, last, Date.now()) : [];
  if (restarts && (history || !hadLogin)) kept.length = 0;
  try {
    const text = await (await request(`metrics?${QUERY}`)).text();
    kept.push(...missed, { at: Date.now(), all: parse(text) });
    while ((kept[0]?.at ?? Infinity) < Date.now() - RETENTION_MS) kept.shift();
  } catch {
    // The banner reports an unresponsive server.
  }
  for (const notify of readers) notify();
  timer = readers.size ? window.setTimeout(read, EVERY_MS) : 0;
}

/** The retained scrapes. Polling continues while a component uses them. */
export function useMetrics(): Scrape[] {
  const [, turn] = useState(0);
  useEffect(() => {
    const tell = () => turn((old) => old + 1);
    readers.add(tell);
    if (!timer) {
      timer = 1;
      read();
    }
    return () => {
      readers.delete(tell);
    };
  }, []);
  return kept;
}

type Wanted = Record<string, string>;

function chosen(scrape: Scrape | undefined, name: string, wanted: Wanted): Sample[] {
  const samples = scrape?.all.get(name) ?? [];
  return samples.filter(({ labels }) => Object.entries(wanted).every(([name, value]) => labels[name] === value));
}

/** The sum over all samples with these labels, undefined where there is none. */
export function value(scrape: Scrape | undefined, name: string, wanted: Wanted = {}): number | undefined {
  const samples = chosen(scrape, name, wanted);
  return samples.length ? samples.reduce((sum, { value }) => sum + value, 0) : undefined;
}

export interface Point {
  at: number;
  value: number | undefined;
}

/** One point per pair of consecutive scrapes. A counter reset gives a point without a value. */
export function series(scrapes: Scrape[], of: (now: Scrape, before: Scrape) => number | undefined): Point[] {
  return scrapes.slice(1).map((now, index) => {
    const before = scrapes[index] as Scrape;
    return { at: now.at, value: of(now, before) };
  });
}

export function grown(now: Scrape, before: Scrape, name: string, wanted: Wanted = {}): number | undefined {
  const [new_, old] = [value(now, name, wanted), value(before, name, wanted) ?? 0];
  return new_ === undefined || new_ < old ? undefined : new_ - old;
}

export function rate(now: Scrape, before: Scrape, name: string, wanted: Wanted = {}): number | undefined {
  const more = grown(now, before, name, wanted);
  return more === undefined ? undefined : (more * 1000) / Math.max(1, now.at - before.at);
}

/** A quantile of the observations between two scrapes, like Prometheus's `histogram_quantile`. */
export function quantile(part: number, now: Scrape, before: Scrape, name: string, wanted: Wanted): number | undefined {
  const old = new Map(chosen(before, `${name}_bucket`, wanted).map(({ labels, value }) => [labels.le, value]));
  const buckets = chosen(now, `${name}_bucket`, wanted)
    .map(({ labels, value }) => ({
      to: Number(labels.le?.replace('+Inf', 'Infinity')),
      count: value - (old.get(labels.le) ?? 0),
    }))
    .sort((a, b) => a.to - b.to);
  const all = buckets.at(-1)?.count ?? 0;
  if (all <= 0) return undefined;
  const wantedCount = part * all;
  const at = buckets.findIndex(({ count }) => count >= wantedCount);
  const [bucket, lower] = [buckets[at], buckets[at - 1]];
  if (!bucket) return undefined;
  const from = lower?.to ?? 0;
  if (bucket.to === Infinity) return from;
  const within = bucket.count - (lower?.count ?? 0);
  return from + ((bucket.to - from) * (wantedCount - (lower?.count ?? 0))) / Math.max(1, within);
}
