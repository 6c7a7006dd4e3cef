/** The clients, subtrees and paths with the highest cost, growth and request rates. */

import { isAdministrator } from '../api';
import { NodeLink, Table } from '../components';
import type { Sample } from '../metrics';
import { bytes, SafeText } from '../text';
import { rounded } from './series';

const COST = { heading: 'Cost/s', format: rounded, empty: 'No recent traffic.' };
const GROWTH = { heading: 'Growth/s', format: (value: number) => bytes(Math.ceil(value)), empty: 'No recent growth.' };
const REQUESTS = { ...COST, heading: 'Requests/s' };

const LISTS = [
  { title: 'Clients by cost', metric: 'hot_client_cost_per_second', label: 'client', ...COST },
  { title: 'Clients by growth', metric: 'hot_client_growth_bytes_per_second', label: 'client', ...GROWTH },
  { title: 'Busiest clients', metric: 'hot_client_requests_per_second', label: 'client', ...REQUESTS },
  { title: 'Subtrees by cost', metric: 'hot_subtree_cost_per_second', label: 'path', ...COST },
  { title: 'Subtrees by growth', metric: 'hot_subtree_growth_bytes_per_second', label: 'path', ...GROWTH },
  { title: 'Busiest paths', metric: 'hot_path_requests_per_second', label: 'path', ...REQUESTS },
];

export function Busiest({ samples }: { samples: (metric: string) => Sample[] | undefined }) {
  // A server that withholds its traffic looks like an idle one.
  if (LISTS.every(({ metric }) => !samples(metric)?.length)) {
    return (
      <p class="notice">
        No clients or paths are ranked. Either there were no recent requests, or{' '}
        {isAdministrator() ? <code>metricsProvider.hottest=0</code> : 'only an administrator may see their names'}.
      </p>
    );
  }
  return (
    <div class="columns halves">
      {LISTS.map((list) => (
        <List key={list.metric} {...list} samples={samples(list.metric) ?? []} />
      ))}
    </div>
  );
}

function List({ title, samples, label, heading, format, empty }: (typeof LISTS)[number] & { samples: Sample[] }) {
  const most = Math.max(1, ...samples.map(({ value }) => value));
  const head = (
    <>
      <th scope="col">{label === 'path' ? 'Path' : 'Client'}</th>
      <th scope="col" class="number">
        {heading}
      </th>
    </>
  );
  return (
    <section class="card">
      <h2>{title}</h2>
      {samples.length === 0 ? (
        <p class="pending">{empty}</p>
      ) : (
        <Table label={title} head={head}>
          {samples
            .toSorted((a, b) => b.value - a.value)
            .map(({ labels, value }) => {
              const name = labels[label] ?? '';
              return (
                <tr key={`${name} ${labels.kind}`}>
                  <th scope="row">
                    {label === 'path' ? <NodeLink path={name} /> : <SafeText text={name} />}
                    {labels.kind && <span class="tag">{labels.kind}</span>}
                  </th>
                  <td class="number bar">
                    <span class="fill" style={{ width: `${(value / most) * 100}%` }} aria-hidden="true" />
                    <span>{format(value)}</span>
                  </td>
                </tr>
              );
            })}
        </Table>
      )}
    </section>
  );
}
