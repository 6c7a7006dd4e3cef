/** The history of the leaders. */

import { Table } from '../components';
import { duration, time } from '../text';
import type { Elections } from '../types';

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

/** The number of colours for server IDs. */
const COLOURS = 6;

export function Timeline({ elections }: { elections: Elections }) {
  const now = Date.now();
  const all = terms(elections, now);
  const [first] = all;
  if (!first) return <p class="pending">No elections since this server started.</p>;
  const span = Math.max(1, now - first.from);
  const part = (ms: number) => (ms / span) * 100;
  return (
    <div class="timeline">
      <svg
        viewBox="0 0 100 10"
        preserveAspectRatio="none"
        role="img"
        aria-label="Leaders since this server started, as listed below"
      >
        {all.map((term) => (
          <rect
            key={term.from}
            class={term.leader === null ? 'none' : `term term-${term.leader % COLOURS}`}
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
      <ol class="terms">
        {all.toReversed().map((term) => (
          <li key={term.from}>
            <span class={`key ${term.leader === null ? 'none' : `term-${term.leader % COLOURS}`}`} aria-hidden="true" />
            <b>{name(term)}</b>
            <span>{duration(term.to - term.from)}</span>
            <span class="quiet-text">from {time(term.from)}</span>
            {term.epoch !== null && <span class="quiet-text">epoch {term.epoch}</span>}
            {term.election && <span class="quiet-text">{term.election}</span>}
          </li>
        ))}
      </ol>
      <Epochs elections={elections} />
    </div>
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
