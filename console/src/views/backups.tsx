/** Lists restore points and previews a restore. This view is read-only. */

import { get } from '../api';
import { Badge, Empty, ErrorMessage, NodeLink, Pending, Table } from '../components';
import { usePoll } from '../poll';
import { go, to } from '../route';
import { count, duration, SafeText, time, When } from '../text';
import type { Backups as All, Preview } from '../types';
import type { ViewProps } from './views';

const REFRESH_MS = 10_000;
/** A preview reads a whole backup, which may be far away. */
const PREVIEW_MS = 600_000;
/** The server lacks the key, the point or the memory. That is no fault. */
const CANNOT_PREVIEW = [422, 507];

export function Backups({ route }: ViewProps) {
  const { data, problem } = usePoll('v1/backups', (signal) => get<All>('v1/backups', signal), REFRESH_MS);
  const chosen = route.query.get('zxid') ?? '';
  if (!data) return <Pending problem={problem} what="the backup" title="Backups" />;
  const choose = (event: SubmitEvent) => {
    event.preventDefault();
    const zxid = String(new FormData(event.currentTarget as HTMLFormElement).get('zxid') ?? '').trim();
    if (zxid) go(to('backups', [], { zxid }));
  };
  const head = (
    <>
      <th scope="col">Snapshot zxid</th>
      <th scope="col">Time</th>
      <th scope="col">Restore</th>
    </>
  );
  return (
    <>
      <div class="title">
        <h1>Backups</h1>
        {data.place && (
          <p>
            <SafeText text={data.place} />
            {typeof data.age_ms === 'number' && ` · last backup ${duration(data.age_ms)} ago`}
          </p>
        )}
      </div>
      <ErrorMessage problem={problem} />
      {data.place && data.health && data.health !== 'well' && (
        <p class="warning">
          <SafeText text={data.health} />
        </p>
      )}
      {!data.place && (
        <Empty title="No backups configured">
          To enable them, set <code>backup.location=DIRECTORY</code> in <code>zoo.cfg</code>.
        </Empty>
      )}
      {data.gaps?.map((gap) => (
        <p key={gap.from_ms} class="warning">
          The backup has a gap from {time(gap.from_ms)} to {time(gap.to_ms)}.
        </p>
      ))}
      {data.place && (
        <form class="line" onSubmit={choose}>
          <label>
            <span>Preview a restore to any zxid or time{data.from_ms ? ` since ${time(data.from_ms)}` : ''}</span>
            <input
              key={chosen}
              name="zxid"
              defaultValue={chosen}
              placeholder="0x100000005 or 2027-01-04T09:30:00Z"
              autocomplete="off"
            />
          </label>
          <button type="submit">Preview</button>
        </form>
      )}
      {chosen && <Changes key={chosen} zxid={chosen} place={data.place ?? ''} />}
      {data.points && data.points.length > 0 && (
        <Table label="Restore points" head={head}>
          {data.points.map((point) => (
            <tr key={point.zxid} class={point.zxid === chosen ? 'chosen' : ''}>
              <th scope="row">{point.zxid}</th>
              <td>
                {time(point.time_ms)} <span class="quiet-text">{<When ms={point.time_ms} />}</span>
              </td>
              <td>
                <a href={to('backups', [], { zxid: point.zxid })}>Preview</a>
              </td>
            </tr>
          ))}
        </Table>
      )}
    </>
  );
}

function Changes({ zxid, place }: { zxid: string; place: string }) {
  const url = `v1/backups?${/^0x/i.test(zxid) ? 'zxid' : 'time'}=${encodeURIComponent(zxid)}`;
  const { data, problem } = usePoll(url, (signal) => get<Preview>(url, signal, PREVIEW_MS));
  return (
    <section class="card preview" aria-label="Preview">
      <h2>Restore to {zxid}</h2>
      {problem && CANNOT_PREVIEW.includes(problem.status) ? (
        <p class="notice">
          No preview: <SafeText text={problem.message} />
        </p>
      ) : (
        !data && <Pending problem={problem} what="the backup (this can take minutes)" />
      )}
      {data && (
        <>
          <p>
            <Badge level="good">{count(data.created)} to create</Badge>{' '}
            <Badge level="warn">{count(data.changed)} to update</Badge> <Badge level="bad">{count(data.deleted)} to delete</Badge>
          </p>
          <ul class="plain">
            {data.first.map(({ kind, path }) => (
              <li key={path}>
                <span class="tag">{kind}</span> <NodeLink path={path} />
              </li>
            ))}
          </ul>
          {data.created + data.changed + data.deleted === 0 && <p class="pending">No differences.</p>}
          {!data.complete && <p class="warning">Nodes that you may not read were not compared.</p>}
          <p class="quiet-text">
            Nothing was changed. To restore a subtree, run:{' '}
            <code>
              zooid restore --backup <SafeText text={place} /> --at <SafeText text={`'${zxid}'`} /> --path /app --into{' '}
              {location.hostname}
            </code>
          </p>
        </>
      )}
    </section>
  );
}
