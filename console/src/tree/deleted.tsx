/** The deleted descendants of a node. The server may have to search its whole log, so they are loaded on request. */

import { useState } from 'preact/hooks';
import { get, type Problem } from '../api';
import { asProblem, ErrorMessage, NodeLink } from '../components';
import { When } from '../text';
import type { ReplayResult } from '../types';

const MAX_NODES = 100;
/** Longer than the server waits for its turn and then replays. */
const TIMEOUT_MS = 80_000;

export function DeletedNodes({ path }: { path: string }) {
  const [result, show] = useState<ReplayResult | 'loading'>();
  const [failure, fail] = useState<Problem>();
  const load = () => {
    show('loading');
    fail(undefined);
    const query = `path=${encodeURIComponent(path)}&depth=subtree&deletions=true&data=false&limit=${MAX_NODES}`;
    get<ReplayResult>(`v1/replay?${query}`, undefined, TIMEOUT_MS).then(show, (error) => {
      show(undefined);
      fail(asProblem(error));
    });
  };
  if (typeof result !== 'object') {
    return (
      <>
        <ErrorMessage problem={failure} />
        <button type="button" disabled={result === 'loading'} onClick={load}>
          Deleted nodes below
        </button>
      </>
    );
  }
  const deleted = result.records
    .flatMap((record) => (record.type === 'transaction' ? record.nodes.map((node) => ({ ...record, path: node.path })) : []))
    .filter((node) => node.path !== path)
    .reverse();
  return (
    <section aria-label="Deleted nodes">
      <h2>Deleted nodes below</h2>
      {deleted.length === 0 && <p class="quiet-text">This server's log has no deletion below this node that you may see.</p>}
      <ul>
        {deleted.slice(0, MAX_NODES).map((node) => (
          <li key={`${node.zxid} ${node.path}`}>
            <NodeLink path={node.path} /> <When ms={node.time_ms} />
          </li>
        ))}
      </ul>
      {deleted.length >= MAX_NODES && (
        <p class="quiet-text">
          These are the latest {MAX_NODES}. <code>zooid log --deleted</code> lists all.
        </p>
      )}
    </section>
  );
}
