/** The start page: the ensemble's health and this server's key metrics. */

import type { ComponentChildren } from 'preact';
import { get } from '../api';
import { Spark } from '../chart';
import { ErrorMessage, type Level, Pending } from '../components';
import { type Point, type Scrape, useMetrics, value } from '../metrics';
import { usePoll } from '../poll';
import { to } from '../route';
import { bytes, count, duration } from '../text';
import type { EnsembleHealth as All } from '../types';
import { Busiest } from './busiest';
import { Findings, MemberTable } from './ensemble';
import { gauge, requests, stage, took } from './series';

const REFRESH_MS = 2000;

const VERDICTS: Record<All['state'], { level: Level; sign: string; words: string }> = {
  healthy: { level: 'good', sign: '✓', words: 'Healthy' },
  warning: { level: 'warn', sign: '!', words: 'Degraded' },
  down: { level: 'bad', sign: '✕', words: 'Unavailable' },
};

export function Overview() {
  const scrapes = useMetrics();
  const { data, problem } = usePoll('v1/members', (signal) => get<All>('v1/members', signal), REFRESH_MS);
  return (
    <>
      {data ? <Verdict all={data} /> : <Pending problem={problem} what="the members" title="Overview" />}
      {data && <ErrorMessage problem={problem} />}
      <Tiles scrapes={scrapes} />
      {data && (
        <>
          <h2>
            <a href={to('members')}>Members</a>
          </h2>
          <MemberTable all={data} />
        </>
      )}
      <Busiest now={scrapes.at(-1)} />
    </>
  );
}

function Verdict({ all }: { all: All }) {
  const { level, sign, words } = VERDICTS[all.state];
  return (
    <section class={`verdict ${level}`} aria-label="State" role="status">
      <span class="sign" aria-hidden="true">
        {sign}
      </span>
      <div>
        <h1>{words}</h1>
        {/* The heading already names the state. */}
        <p>{all.summary.replace(`${words}: `, '')}</p>
        <Findings all={all} />
      </div>
    </section>
  );
}

const last = (points: Point[]) => points.at(-1)?.value;

function Tiles({ scrapes }: { scrapes: Scrape[] }) {
  const now = scrapes.at(-1);
  // Before the first scrape, every value is unknown.
  const known = (value: number | undefined, form: (value: number) => string, none = '–') =>
    value === undefined ? (now ? none : '–') : form(value);
  const show = (points: Point[], form: (value: number) => string, none?: string) => known(last(points), form, none);
  const asked = requests(scrapes);
  const disk = stage(scrapes, 'disk', 0.99);
  const reads = took(scrapes, 'read', 0.99);
  const clients = gauge(scrapes, 'num_alive_connections');
  const free = now?.all.get('disk_free_bytes')?.map(({ value }) => value) ?? [];
  const backup = value(now, 'backup_restorable_age_seconds');
  return (
    <section class="tiles" aria-label="Metrics of this server">
      <Tile name="Requests/s" value={show(asked, (own) => count(Math.round(own)))} points={asked} href={to('charts')} />
      <Tile name="Log write p99" value={show(disk, duration, 'idle')} points={disk} href={to('charts')} />
      <Tile name="Read latency p99" value={show(reads, duration, 'idle')} points={reads} href={to('charts')} />
      <Tile name="Connections" value={show(clients, count)} points={clients} href={to('sessions')} />
      <Tile name="Znodes" value={known(value(now, 'znode_count'), count)} href={to('tree')}>
        {known(value(now, 'approximate_data_size'), bytes)}
      </Tile>
      <Tile name="Free disk space" value={free.length ? bytes(Math.min(...free)) : '–'} />
      <Tile
        name="Last backup"
        value={known(backup, (s) => `${duration(Math.max(1, Math.round(s)) * 1000)} ago`)}
        href={to('backups')}
      >
        {now && backup === undefined && 'No backups configured'}
      </Tile>
    </section>
  );
}

interface TileProps {
  name: string;
  value: string;
  points?: Point[];
  href?: string;
  children?: ComponentChildren;
}

function Tile({ name, value, points, href, children }: TileProps) {
  const inner = (
    <>
      <span class="tile-name">{name}</span>
      <span class="tile-value">{value}</span>
      {points && <Spark points={points} />}
      {children && <span class="tile-more">{children}</span>}
    </>
  );
  return href ? (
    <a class="tile" href={href}>
      {inner}
    </a>
  ) : (
    <div class="tile">{inner}</div>
  );
}
