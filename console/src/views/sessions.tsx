/** The sessions of the ensemble, with their ephemeral nodes, watches and locks. */

import { useEffect, useState } from 'preact/hooks';
import { get, hasLogin, request } from '../api';
import { Confirm, Empty, ErrorMessage, NodeLink, Pending, Table } from '../components';
import { usePoll } from '../poll';
import { go, to } from '../route';
import { count, duration, many, SafeText } from '../text';
import type { Sessions as Page, QueuePosition, Session } from '../types';
import { rounded } from './series';
import { SessionHistoryCard } from './session-history';
import type { ViewProps } from './views';

const BATCH_SIZE = 200;
const REFRESH_MS = 3000;

const SEARCH_MS = 10_000;
/** The debounce delay of the search field. */
const TYPING_MS = 300;
/** The page size of a search, and the number of sessions after which it stops. */
const SEARCHED = 1000;
const MAX_SEARCHED = 20_000;

const matches = (one: Session, wanted: string) => `${one.session} ${one.client ?? ''}`.toLowerCase().includes(wanted);

export interface Found {
  sessions: Session[];
  looked: number;
  /** Whether the search stopped before the last session. */
  isCut: boolean;
}

/** Searches session IDs and client addresses until a page is full. */
export async function seek(wanted: string, signal?: AbortSignal): Promise<Found> {
  const found: Found = { sessions: [], looked: 0, isCut: true };
  for (let after = ''; found.looked < MAX_SEARCHED && found.sessions.length < BATCH_SIZE;) {
    const page = await get<Page>(
      `v1/sessions?scope=ensemble&limit=${SEARCHED}${after && `&after=${encodeURIComponent(after)}`}`,
      signal,
    );
    found.looked += page.sessions.length;
    found.sessions.push(...page.sessions.filter((one) => matches(one, wanted)));
    if (page.next === null) return { ...found, isCut: false };
    after = page.next;
  }
  return found;
}

export function Sessions({ route, canEdit }: ViewProps) {
  const chosen = route.parts[0];
  const after = route.query.get('after');
  const url = `v1/sessions?scope=ensemble&limit=${BATCH_SIZE}${after ? `&after=${encodeURIComponent(after)}` : ''}`;
  const { data, problem } = usePoll(url, (signal) => get<Page>(url, signal), REFRESH_MS);
  const [text, type] = useState('');
  const [wanted, want] = useState('');
  useEffect(() => {
    const timer = setTimeout(() => want(text.trim().toLowerCase()), TYPING_MS);
    return () => clearTimeout(timer);
  }, [text]);
  const isSearch = wanted !== '' && !chosen;
  const search = usePoll(
    isSearch ? `search ${wanted}` : '',
    async (signal) => (isSearch ? seek(wanted, signal) : undefined),
    isSearch ? SEARCH_MS : 0,
  );
  if (chosen) return <One key={chosen} id={chosen} canEdit={canEdit} />;
  if (!data) return <Pending problem={problem} what="the sessions" title="Sessions" />;
  const found = search.data;
  const shown = isSearch ? (found?.sessions ?? data.sessions.filter((one) => matches(one, wanted))) : data.sessions;
  const head = (
    <>
      <th scope="col">Session</th>
      <th scope="col">Client</th>
      <th scope="col" class="number">
        Server
      </th>
      <th scope="col" class="number">
        Requests/s
      </th>
      <th scope="col" class="number">
        Ephemeral nodes
      </th>
      <th scope="col" class="number">
        Watches
      </th>
      <th scope="col" class="number">
        Timeout
      </th>
      <th scope="col" class="number">
        Last seen
      </th>
    </>
  );
  return (
    <>
      <div class="title">
        <h1>Sessions</h1>
        <p>{many(data.total, 'session')}</p>
        <input
          id="search"
          type="search"
          aria-label="Filter by session ID or client address"
          placeholder="Address or session ID"
          value={text}
          onInput={(event) => type(event.currentTarget.value)}
        />
      </div>
      <ErrorMessage problem={problem ?? search.problem} />
      {isSearch && !search.problem && (
        <p class="pending" role="status">
          {found
            ? `${count(found.sessions.length)} found in ${many(found.looked, 'session')}${found.isCut ? '; the search was cut short' : ''}`
            : 'Searching…'}
        </p>
      )}
      {data.unavailable?.map(({ member, reason }) => (
        <p key={member} class="notice">
          Client addresses from server {member} are missing: <SafeText text={reason} />
        </p>
      ))}
      <Table label="Sessions" head={head} stacks>
        {shown.map((one) => (
          <Line key={one.session} one={one} />
        ))}
      </Table>
      {shown.length === 0 && !isSearch && <Empty title="No sessions" />}
      {!isSearch && (
        <div class="buttons start">
          {after && <a href={to('sessions')}>First page</a>}
          {data.next && <a href={to('sessions', [], { after: data.next })}>Next {BATCH_SIZE}</a>}
        </div>
      )}
    </>
  );
}

export const clientLabel = ({ client }: Pick<Session, 'client'>) => client ?? 'unknown';

const heard = (one: Session) => (typeof one.last_heard_ms === 'number' ? `${duration(one.last_heard_ms)} ago` : '–');

const Line = ({ one }: { one: Session }) => (
  <tr>
    <th scope="row">
      <a href={to('sessions', [one.session])}>{one.session}</a>
    </th>
    <td data-label="Client" class={one.client ? 'address wide' : 'quiet-text wide'}>
      {clientLabel(one)}
    </td>
    <td data-label="Server" class="number">
      {one.member ?? '–'}
    </td>
    <td data-label="Requests/s" class="number">
      {typeof one.requests_per_second === 'number' ? rounded(one.requests_per_second) : '–'}
    </td>
    <td data-label="Ephemerals" class="number">
      {count(one.ephemerals)}
    </td>
    <td data-label="Watches" class="number">
      {typeof one.watches === 'number' ? count(one.watches) : '–'}
    </td>
    <td data-label="Timeout" class="number">
      {duration(one.timeout_ms)}
    </td>
    <td data-label="Last seen" class="number">
      {heard(one)}
    </td>
  </tr>
);

function One({ id, canEdit }: { id: string; canEdit: boolean }) {
  const url = `v1/sessions/${encodeURIComponent(id)}`;
  const { data: one, problem } = usePoll(url, (signal) => get<Session>(`${url}?scope=ensemble`, signal), REFRESH_MS);
  const [asks, ask] = useState(false);
  return (
    <>
      <div class="title">
        <h1>
          <a href={to('sessions')}>Sessions</a> / {id}
        </h1>
        {one && canEdit && (
          <button type="button" class="danger" onClick={() => ask(true)}>
            Close session
          </button>
        )}
      </div>
      {problem?.status === 404 ? (
        <p class="pending">This session has expired or was closed.</p>
      ) : (
        <ErrorMessage problem={problem} />
      )}
      {!one && !problem && <Pending problem={problem} what="the session" />}
      {one && problem?.status !== 404 && (
        <>
          <dl class="facts">
            <div>
              <dt>Client</dt>
              <dd>
                <SafeText text={clientLabel(one)} />
              </dd>
            </div>
            {one.member !== null && (
              <div>
                <dt>Server</dt>
                <dd>{one.member}</dd>
              </div>
            )}
            <div>
              <dt>Timeout</dt>
              <dd>{duration(one.timeout_ms)}</dd>
            </div>
            <div>
              <dt>Last seen</dt>
              <dd>{heard(one)}</dd>
            </div>
            {one.identities && one.identities.length > 0 && (
              <div>
                <dt>Identities</dt>
                <dd>
                  <SafeText text={one.identities.join(', ')} />
                </dd>
              </div>
            )}
          </dl>
          <div class="columns">
            <Places title="Holds" places={one.holds ?? []} none="No locks held." />
            <Places title="Waiting for" places={one.waits ?? []} none="Not waiting for a lock." />
            <Paths title="Ephemeral nodes" paths={one.ephemeral_paths ?? []} total={one.ephemerals} none="None." />
            <Paths
              title="Watches"
              paths={one.watched?.map(({ path }) => path) ?? []}
              total={one.watches ?? 0}
              none={one.watches === null ? 'Only the server that the client is connected to knows its watches.' : 'None.'}
            />
          </div>
        </>
      )}
      {(one || problem?.status === 404) && <SessionHistoryCard id={id} hasEnded={problem?.status === 404} />}
      {asks && one && (
        <Confirm
          title="Close this session?"
          yes="Close session"
          close={() => ask(false)}
          act={async () => {
            // Administrative requests count a certificate only if the header selects it.
            await request(url, { method: 'DELETE', headers: hasLogin() ? {} : { Authorization: 'x509' } });
            go(to('sessions'));
          }}
        >
          <p>
            The session loses {many(one.ephemerals, 'ephemeral node')}
            {one.holds?.length ? ` and ${many(one.holds.length, 'lock')}` : ''}. Most clients open a new session immediately.
          </p>
        </Confirm>
      )}
    </>
  );
}

const Places = ({ title, places, none }: { title: string; places: QueuePosition[]; none: string }) => (
  <section class="card">
    <h2>{title}</h2>
    {places.length === 0 && <p class="pending">{none}</p>}
    <ul class="plain">
      {places.map((place) => (
        <li key={place.node}>
          {place.kind} <NodeLink path={place.path} />
          {place.place ? <span class="quiet-text"> ({place.place} ahead)</span> : null}
        </li>
      ))}
    </ul>
  </section>
);

const Paths = ({ title, paths, total, none }: { title: string; paths: string[]; total: number; none: string }) => (
  <section class="card">
    <h2>{title}</h2>
    {total === 0 && <p class="pending">{none}</p>}
    <ul class="plain">
      {paths.map((path) => (
        <li key={path}>
          <NodeLink path={path} />
        </li>
      ))}
    </ul>
    {total > paths.length && <p class="pending">and {count(total - paths.length)} more</p>}
  </section>
);
