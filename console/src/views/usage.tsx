/** The nodes, data and requests of each subtree that has a quota or a subtree ACL. */

import { useRef } from 'preact/hooks';
import { hasLogin, request } from '../api';
import { Badge, NodeLink, Table } from '../components';
import { parse, rate, type Scrape, value } from '../metrics';
import { usePoll } from '../poll';
import { bytes, count, many } from '../text';
import { rounded } from './series';

const REFRESH_MS = 2000;
const MAX_ROWS = 20;
/** The threshold of the alert ZooKeeperQuotaNearlyUsed. */
const NEARLY_USED = 0.9;

const NAMES = [
  'nodes',
  'data_bytes',
  'sampled_requests_total',
  'quota_nodes',
  'quota_bytes',
  'quota_used_ratio',
  'quotas_unlisted',
];
const URL = `metrics?${NAMES.map((name) => `name[]=subtree_${name}`).join('&')}`;
const HEADINGS = ['Nodes', 'Data', 'Quota used', 'Requests/s'];

const byPath = (scrape: Scrape, name: string) =>
  new Map(scrape.all.get(`subtree_${name}`)?.map(({ labels, value }) => [labels.path ?? '', value]));

const percent = (ratio: number) => `${Math.floor(ratio * 100)}%`;

/** There can be thousands of series, so this keeps two scrapes instead of the charts' ten minutes. */
function useLastScrapes() {
  const last = useRef<Scrape | undefined>(undefined);
  const read = async (signal: AbortSignal) => {
    const all = parse(await (await request(URL, { signal })).text());
    const [before, now] = [last.current, { at: Date.now(), all }];
    last.current = now;
    return { before, now };
  };
  // A logout must hide the paths that only the login could see.
  return usePoll(`${URL} ${hasLogin()}`, read, REFRESH_MS, { isExpensive: true }).data;
}

export function SubtreeUsage() {
  const { before, now } = useLastScrapes() ?? {};
  if (!now) return null;
  const [ratios, sizes] = [byPath(now, 'quota_used_ratio'), byPath(now, 'data_bytes')];
  const order = (values: Map<string, number>, a: string, b: string) => (values.get(b) ?? -1) - (values.get(a) ?? -1);
  const listed = new Set([...sizes.keys(), ...byPath(now, 'sampled_requests_total').keys()]);
  const paths = [...listed].sort((a, b) => order(ratios, a, b) || order(sizes, a, b));
  const [unlisted, unlistedRatio] = [value(now, 'subtree_quotas_unlisted') ?? 0, ratios.get('')];
  if (paths.length + unlisted === 0) return null;
  const head = (
    <>
      <th scope="col">Path</th>
      {HEADINGS.map((heading) => (
        <th key={heading} scope="col" class="number">
          {heading}
        </th>
      ))}
    </>
  );
  return (
    <>
      <h2>Usage by subtree</h2>
      <p class="quiet-text">
        Paths with a quota or a subtree ACL. Requests are those to this server.
        {paths.length > MAX_ROWS && ` The metrics have ${many(paths.length - MAX_ROWS, 'more path')}.`}
        {unlisted > 0 && ` Unlisted: ${many(unlisted, 'quota')} with a private path or beyond the limit.`}
        {unlistedRatio !== undefined && ` The fullest is at ${percent(unlistedRatio)}.`}
      </p>
      {paths.length > 0 && (
        <Table label="Usage by subtree" head={head} stacks>
          {paths.slice(0, MAX_ROWS).map((path) => (
            <Row key={path} path={path} now={now} before={before} />
          ))}
        </Table>
      )}
    </>
  );
}

function Row({ path, now, before }: { path: string; now: Scrape; before: Scrape | undefined }) {
  const of = (name: string) => value(now, `subtree_${name}`, { path });
  const amount = (used: number | undefined, limit: number | undefined, form: (value: number) => string) =>
    (used === undefined ? 'counting' : form(used)) + (limit === undefined ? '' : ` of ${form(limit)}`);
  const ratio = of('quota_used_ratio');
  const wasListed = before && value(before, 'subtree_sampled_requests_total', { path }) !== undefined;
  const requests = wasListed ? rate(now, before, 'subtree_sampled_requests_total', { path }) : undefined;
  const cells = [
    amount(of('nodes'), of('quota_nodes'), count),
    amount(of('data_bytes'), of('quota_bytes'), bytes),
    ratio === undefined ? '–' : ratio > NEARLY_USED ? <Badge level="warn">{percent(ratio)}</Badge> : percent(ratio),
    requests === undefined ? '–' : rounded(requests),
  ];
  return (
    <tr>
      <th scope="row">
        <NodeLink path={path} />
      </th>
      {HEADINGS.map((heading, index) => (
        <td key={heading} class="number" data-label={heading}>
          {cells[index]}
        </td>
      ))}
    </tr>
  );
}
