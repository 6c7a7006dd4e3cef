/** The member table and the health findings, which the overview and the members view share. */

import { useRef } from 'preact/hooks';
import { Badge, type Level, Table } from '../components';
import { bytes, count, duration, SafeText, time } from '../text';
import type { EnsembleHealth, Member, MemberDataState, ServerView } from '../types';
import { rounded } from './series';

type Rates = Map<Member['id'], number>;

/** Each server's requests per second between the last two responses. */
export function useRates(all: EnsembleHealth | undefined): Rates {
  const seen = useRef<EnsembleHealth[]>([]);
  if (all && all.time_ms !== seen.current[0]?.time_ms) seen.current = [all, ...seen.current.slice(0, 1)];
  const [now, before] = seen.current;
  const rates: Rates = new Map();
  if (!now || !before) return rates;
  for (const { id, requests } of now.servers ?? []) {
    const earlier = before.servers?.find((one) => one.id === id)?.requests;
    const rate = (((requests ?? NaN) - (earlier ?? NaN)) * 1000) / (now.time_ms - before.time_ms);
    // A restart resets the counter.
    if (rate >= 0) rates.set(id, rate);
  }
  return rates;
}

export function Findings({ all }: { all: EnsembleHealth }) {
  const findings = [...all.warnings, ...(all.notes ?? [])];
  if (findings.length === 0) return null;
  return (
    <ul class="findings">
      {findings.map(({ about, text, advice }, index) => (
        <li key={`${about} ${text}`} class={index < all.warnings.length ? undefined : 'note'}>
          <b>
            <SafeText text={about} />
          </b>
          : <SafeText text={text} />
          {advice && (
            <div class="advice">
              → <Advice text={advice} />
            </div>
          )}
        </li>
      ))}
    </ul>
  );
}

/** Shows the commands between backticks as code. */
function Advice({ text }: { text: string }) {
  return (
    <>
      {text.split('`').map((part, index) => {
        const Tag = index % 2 ? 'code' : 'span';
        return (
          <Tag key={part}>
            <SafeText text={part} />
          </Tag>
        );
      })}
    </>
  );
}

export function MemberTable({ all }: { all: EnsembleHealth }) {
  const rates = useRates(all);
  const head = (
    <>
      <th scope="col">Server</th>
      <th scope="col">Role</th>
      <th scope="col">Data</th>
      <th scope="col">Safe to stop</th>
      <th scope="col" class="number">
        Epoch
      </th>
      <th scope="col" class="number">
        Lag
      </th>
      <th scope="col" class="number">
        Connections
      </th>
      <th scope="col" class="number">
        Requests/s
      </th>
      <th scope="col" class="number">
        Tree memory
      </th>
      <th scope="col" class="number">
        Free disk
      </th>
    </>
  );
  return (
    <Table label="Members" head={head} stacks>
      {all.servers?.map((server) => (
        <Row key={server.id} server={server} rate={rates.get(server.id)} all={all} />
      ))}
    </Table>
  );
}

const number = (value: number | null | undefined) => (typeof value === 'number' ? count(value) : '–');

const size = (value: number | null | undefined) => (typeof value === 'number' ? bytes(value) : 'unknown');

const NORMAL_STATES: MemberDataState[] = ['intact', 'founding'];

const LEVELS: Record<string, Level> = { leader: 'good', removed: 'warn', unlisted: 'warn' };

function Row({ server, rate, all }: { server: ServerView; rate: number | undefined; all: EnsembleHealth }) {
  // A server outside the membership is known only by its ID.
  const member: Partial<Member> = all.members.find(({ id }) => id === server.id) ?? {
    id: server.id,
    presence: 'up',
    may_stop: true,
  };
  const { members = [], waiting_for = [], groups = [] } = all.integrity ?? {};
  const data = members.find(({ id }) => id === member.id);
  const hasFault = data && !NORMAL_STATES.includes(data.state);
  const group = groups.findIndex((addresses) => addresses.includes(member.address ?? ''));
  // The state of the data is the better explanation of why a member does not serve.
  const trouble = !hasFault && member.trouble;
  const state = member.presence;
  const since = server.down_since_ms ?? member.since_ms;
  const { tree_bytes: used, tree_limit_bytes: limit } = server;
  const level = state === 'down' ? 'bad' : (LEVELS[server.role] ?? 'calm');
  return (
    <tr class={state}>
      <th scope="row">
        {member.id !== null && <b class="server-id">#{member.id}</b>} <span class="address">{member.address}</span>
        {member.id === all.own && <span class="tag">this server</span>}
        {waiting_for.some((id) => id === member.id) && <span class="tag">awaited</span>}
        {group >= 0 && <span class="tag">ensemble {group + 1}</span>}
        {member.version && (
          <div class="detail">{member.zooid_version ? `Zooid ${member.zooid_version}` : `ZooKeeper ${member.version}`}</div>
        )}
      </th>
      <td data-label="Role" class={trouble ? 'wide' : undefined}>
        <Badge level={level}>{server.role === data?.state ? 'waiting' : server.role}</Badge>
        {since ? (
          <time class="detail" dateTime={new Date(since).toISOString()} title={`Since ${time(since)}`}>
            for {duration(all.time_ms - since)}
          </time>
        ) : (
          server.role === 'down' && <div class="detail">since an unknown time</div>
        )}
        {trouble && (
          <div class="why">
            <SafeText text={trouble} />
          </div>
        )}
      </td>
      <td data-label="Data">
        {hasFault ? <Badge level={data.state === 'recovering' ? 'warn' : 'bad'}>{data.state}</Badge> : (data?.state ?? '–')}
      </td>
      <td data-label="Safe to stop" title={member.may_stop_why}>
        {state !== 'up' ? '–' : member.may_stop ? 'yes' : 'no'}
      </td>
      <td data-label="Epoch" class="number">
        {member.epoch ?? '–'}
      </td>
      <td data-label="Lag" class="number" title={member.zxid && `Last zxid: ${member.zxid}`}>
        {number(member.lag)}
      </td>
      <td data-label="Connections" class="number">
        {number(member.connections)}
      </td>
      <td data-label="Requests/s" class="number">
        {rate === undefined ? '–' : rounded(rate)}
      </td>
      <td data-label="Tree memory" class="number" title="The tree's estimated memory, and its share of maxTreeBytes">
        {size(used)}
        {typeof used === 'number' && (
          <div class="detail">{limit ? `${Math.floor((100 * used) / limit)}% of ${bytes(limit)}` : 'no limit'}</div>
        )}
      </td>
      <td data-label="Free disk" class="number">
        {size(server.disk_free_bytes)}
      </td>
    </tr>
  );
}
