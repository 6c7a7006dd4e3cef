/** One timeline of this server's elections and of the events that the members report. */

import { Table } from '../components';
import { duration, SafeText, time } from '../text';
import type { Elections, EnsembleHealth, ServerEvent, ServerView } from '../types';

interface Term {
  from: number;
  to: number;
  leader: number | null;
  epoch: number | null;
  /** The election that began the term. */
  election: string | null;
}

/** The periods with and without a leader, oldest first. */
function terms({ roles }: Elections, now: number): Term[] {
  const out: Term[] = [];
  for (const { time_ms, leader, epoch, cause, without_leader_ms } of roles) {
    const last = out.at(-1);
    if (last && last.leader === leader && last.epoch === epoch) continue;
    if (last) last.to = time_ms;
    const election = cause && `election took ${without_leader_ms} ms, cause: ${cause.replaceAll('_', ' ')}`;
    out.push({ from: time_ms, to: now, leader, epoch, election });
  }
  return out;
}

const name = ({ leader }: Term) => (leader === null ? 'no leader' : `leader: server ${leader}`);

/** The number of colours for server IDs. None of them is orange, which looks like a warning. */
const COLOURS = 5;

const colour = ({ leader }: Term) => (leader === null ? 'none' : `term-${leader % COLOURS}`);

/** Members apply the same change at slightly different times. */
const SAME_EVENT_MS = 3000;

type SharedEvent = ServerEvent & { ids: ServerView['id'][] };

/** The events of all servers, oldest first. A change that several have applied together appears once. */
export function merge(servers: Pick<ServerView, 'id' | 'events' | 'down_since_ms'>[]): SharedEvent[] {
  const all = servers.flatMap(({ id, events = [], down_since_ms }) => {
    const down = down_since_ms ? [{ time_ms: down_since_ms, kind: 'down', subject: '' }] : [];
    return [...events, ...down].map((event) => ({ id, event }));
  });
  const merged: SharedEvent[] = [];
  for (const { id, event } of all.sort((a, b) => a.event.time_ms - b.event.time_ms)) {
    const same = merged.find(
      ({ kind, subject, time_ms, ids }) =>
        kind === event.kind && subject === event.subject && event.time_ms - time_ms <= SAME_EVENT_MS && !ids.includes(id),
    );
    // An event without a subject is about the server itself.
    if (same && event.subject) same.ids.push(id);
    else merged.push({ ...event, ids: [id] });
  }
  return merged;
}

const serverNames = (ids: ServerView['id'][]) =>
  ids.includes(null)
    ? 'this server'
    : `server${ids.length > 1 ? 's' : ''} ${ids.toSorted((a, b) => Number(a) - Number(b)).join(', ')}`;

export function Timeline({ elections, all: { servers = [], time_ms } }: { elections: Elections; all: EnsembleHealth }) {
  const now = Math.max(time_ms, elections.roles.at(-1)?.time_ms ?? 0);
  const periods = terms(elections, now);
  const entries = [
    ...merge(servers).map(({ time_ms, kind, subject, ids }) => ({
      at: time_ms,
      mark: kind === 'down' ? 'none' : 'event',
      title: `${kind.replaceAll('_', ' ')}: ${subject || serverNames(ids)}`,
      details: [subject && `reported by ${serverNames(ids)}`],
    })),
    ...periods.map((term) => ({
      at: term.from,
      mark: colour(term),
      title: name(term),
      details: [`for ${duration(term.to - term.from)}`, term.epoch !== null && `epoch ${term.epoch}`, term.election],
    })),
  ].sort((a, b) => a.at - b.at);
  const silent = servers.filter(({ events }) => !events?.length).map(({ id }) => id);
  return (
    <div class="timeline">
      <Leaders all={periods} now={now} />
      <ol class="terms" aria-label="Timeline">
        {entries.toReversed().map(({ at, mark, title, details }) => (
          <li key={`${at} ${title}`}>
            <time class="quiet-text">{time(at)}</time>
            <b>
              <span class={`key ${mark}`} aria-hidden="true" />
              <SafeText text={title} />
            </b>
            {details.map(
              (text) =>
                text && (
                  <span key={text} class="quiet-text">
                    {text}
                  </span>
                ),
            )}
          </li>
        ))}
      </ol>
      <p class="quiet-text">
        Elections are this server's view. A restart clears most of a member's events.
        {silent.length > 0 && ` The events of ${serverNames(silent)} are unknown.`}
      </p>
      <Epochs elections={elections} />
    </div>
  );
}

function Leaders({ all, now }: { all: Term[]; now: number }) {
  const [first] = all;
  if (!first) return null;
  const span = Math.max(1, now - first.from);
  const part = (ms: number) => (ms / span) * 100;
  return (
    <>
      <svg
        viewBox="0 0 100 10"
        preserveAspectRatio="none"
        role="img"
        aria-label="Leaders since this server started, as listed below"
      >
        {all.map((term) => (
          <rect
            key={term.from}
            class={colour(term)}
            x={part(term.from - first.from)}
            width={Math.max(0.4, part(term.to - term.from))}
            y="0"
            height="10"
          >
            <title>{`${name(term)}, ${duration(term.to - term.from)}`}</title>
          </rect>
        ))}
      </svg>
      <div class="ends">
        <span>{time(first.from)}</span>
        <span>now</span>
      </div>
    </>
  );
}

function Epochs({ elections: { epochs } }: { elections: Elections }) {
  if (epochs.length === 0) return null;
  const head = (
    <>
      <th scope="col">Epoch</th>
      <th scope="col">First zxid</th>
      <th scope="col">Time</th>
    </>
  );
  return (
    <details>
      <summary>Epochs in this server's transaction log</summary>
      <Table label="Epochs" head={head}>
        {epochs.toReversed().map((epoch) => (
          <tr key={epoch.epoch}>
            <th scope="row">{epoch.epoch}</th>
            <td>{epoch.zxid}</td>
            <td>{epoch.time_ms ? time(epoch.time_ms) : '–'}</td>
          </tr>
        ))}
      </Table>
    </details>
  );
}
