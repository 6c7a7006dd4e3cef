/** The start page: the ensemble's health and traffic, and this server's key metrics. */

import type { ComponentChildren } from 'preact';
import { get, request } from '../api';
import { Spark } from '../chart';
import { ErrorMessage, type Level, Pending } from '../components';
import { type Point, type Scrape, useMetrics, value } from '../metrics';
import { usePoll } from '../poll';
import { to } from '../route';
import { bytes, count, duration, many } from '../text';
import type { EnsembleHealth as All } from '../types';
import { Busiest } from './busiest';
import { Findings, MemberTable, useRates } from './ensemble';
import { gauge, requests, stage, took } from './series';
import { SubtreeUsage } from './usage';

const REFRESH_MS = 2000;
const URL = 'v1/members?traffic=true';

const VERDICTS: Record<All['state'], { level: Level; sign: string; words: string }> = {
  healthy: { level: 'good', sign: '✓', words: 'Healthy' },
  warning: { level: 'warn', sign: '!', words: 'Degraded' },
  down: { level: 'bad', sign: '✕', words: 'Unavailable' },
};

export function Overview() {
  const scrapes = useMetrics();
  const { data, problem } = usePoll(URL, (signal) => get<All>(URL, signal), REFRESH_MS);
  return (
    <>
      {data ? (
        <Verdict all={data} isStale={problem !== undefined} />
      ) : (
        <Pending problem={problem} what="the members" title="Overview" />
      )}
      {data ? <ErrorMessage problem={problem} /> : problem && <Readiness />}
      <Tiles scrapes={scrapes} all={data} />
      {data && (
        <>
          <h2>
            <a href={to('members')}>Members</a>
          </h2>
          <MemberTable all={data} />
        </>
      )}
      <SubtreeUsage />
      <Traffic all={data} own={scrapes.at(-1)} />
    </>
  );
}

/** The health that needs no login. The page's banner reports a server that is not ready. */
function Readiness() {
  const { data, problem } = usePoll('readyz', async (signal) => (await request('readyz', { signal })).text(), REFRESH_MS);
  return data && !problem ? <p>This server {data.trim()}. The health of the other members is unknown.</p> : null;
}

/** Members that require a login withhold their traffic from each other. This server's own metrics then remain. */
function Traffic({ all, own }: { all: All | undefined; own: Scrape | undefined }) {
  const reported = all?.traffic;
  const traffic = reported && (reported.rates.length > 0 || reported.missing.length === 0) ? reported : undefined;
  const samples = (wanted: string) =>
    traffic?.rates.filter(({ metric }) => metric === wanted).map(({ labels, per_second }) => ({ labels, value: per_second })) ??
    own?.all.get(wanted);
  if (!reported && !samples('hot_client_requests_per_second')) return null;
  return (
    <>
      <h2>{traffic ? 'Traffic of all members' : 'Traffic of this server'}</h2>
      {traffic && traffic.missing.length > 0 && (
        <p class="notice">The traffic of {traffic.missing.join(', ')} is not included.</p>
      )}
      <Busiest samples={samples} />
      {reported && reported.missing.length > 0 && (
        <p class="quiet-text">
          With an administrator's context, <code>zooid top</code> ranks the traffic of all members.
        </p>
      )}
    </>
  );
}

function Verdict({ all, isStale }: { all: All; isStale: boolean }) {
  const { level, sign, words } = isStale ? { level: 'calm', sign: '?', words: 'Last known state' } : VERDICTS[all.state];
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

const OWN = 'this server';

const last = (points: Point[]) => points.at(-1)?.value;

function Tiles({ scrapes, all }: { scrapes: Scrape[]; all: All | undefined }) {
  const now = scrapes.at(-1);
  // Before the first scrape, every value is unknown.
  const known = (value: number | undefined, form: (value: number) => string, none = '–') =>
    value === undefined ? (now ? none : '–') : form(value);
  const show = (points: Point[], form: (value: number) => string, none?: string) => known(last(points), form, none);
  const rates = [...useRates(all).values()];
  const connections = all?.members.flatMap((member) => member.connections ?? []) ?? [];
  // Without access to the data API, only this server's value is known.
  const total = (values: number[], own: Point[]) => {
    const sum = all ? values.reduce((sum, one) => sum + one, 0) : last(own);
    return sum === undefined || (all && values.length === 0) ? '–' : count(Math.round(sum));
  };
  const scope = ({ length }: number[]) => (all ? length > 0 && `${length} of ${many(all.members.length, 'member')}` : OWN);
  const disk = stage(scrapes, 'disk', 0.99);
  const reads = took(scrapes, 'read', 0.99);
  const clients = gauge(scrapes, 'num_alive_connections');
  const free =
    all?.servers?.flatMap((server) => server.disk_free_bytes ?? []) ??
    now?.all.get('disk_free_bytes')?.map(({ value }) => value) ??
    [];
  const backup = value(now, 'backup_restorable_age_seconds');
  return (
    <section class="tiles" aria-label="Key metrics">
      <Tile name="Requests/s" value={total(rates, requests(scrapes))} href={to('members')}>
        {scope(rates)}
      </Tile>
      <Tile name="Connections" value={total(connections, clients)} href={to('sessions')}>
        {scope(connections)}
      </Tile>
      <Tile name="Log write p99" value={show(disk, duration, 'idle')} points={disk} href={to('charts')}>
        {OWN}
      </Tile>
      <Tile name="Read latency p99" value={show(reads, duration, 'idle')} points={reads} href={to('charts')}>
        {OWN}
      </Tile>
      <Tile name="Znodes" value={known(value(now, 'znode_count'), count)} href={to('tree')}>
        {known(value(now, 'approximate_data_size'), bytes)}
      </Tile>
      <Tile name="Lowest free disk" value={free.length ? bytes(Math.min(...free)) : '–'}>
        {scope(free)}
      </Tile>
      <Tile
        name="Last backup"
        value={known(backup, (s) => (s > UNKNOWN_AGE_S ? 'None known' : `${duration(Math.max(1, Math.round(s)) * 1000)} ago`))}
        href={to('backups')}
      >
        {now && backup === undefined && 'No backups configured'}
      </Tile>
    </section>
  );
}

/** Without a restorable point, the age of the backup counts from 1970. */
const UNKNOWN_AGE_S = 1e9;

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
