/** The past changes of a node, from this server's log and its backup. */

import { useState } from 'preact/hooks';
import { get, of, type Problem } from '../api';
import { isJson, pretty } from '../bytes';
import { asProblem, Badge, ErrorMessage, NodeLink, Pending } from '../components';
import { Diff } from '../diff';
import { usePoll } from '../poll';
import { to } from '../route';
import { bytes, SafeText, time, When } from '../text';
import type { History, HistoryChange } from '../types';
import { ClientName } from '../views/session-history';
import { DeletedNodes } from './deleted';
import { parentOf } from './store';

const BATCH_SIZE = 20;

const KINDS: Record<string, 'good' | 'bad' | 'calm'> = { create: 'good', delete: 'bad' };

/** With `isMissing`, the node does not exist now, and the view says how to bring it back. */
export function HistoryView({ path, isMissing = false }: { path: string; isMissing?: boolean }) {
  const read = (signal?: AbortSignal, before?: string) =>
    get<History>(`${of('history', path)}?limit=${BATCH_SIZE}${before ? `&before=${encodeURIComponent(before)}` : ''}`, signal);
  const { data: first, problem } = usePoll(`history ${path}`, (signal) => read(signal));
  const [older, add] = useState<History[]>([]);
  const [failure, fail] = useState<Problem>();
  if (isMissing && problem?.code === 'NoNode') {
    return (
      <p class="quiet-text">
        No earlier node of this name is visible to you. If it was deleted with its parent, see <NodeLink path={parentOf(path)} />.
      </p>
    );
  }
  if (!first) return <Pending problem={problem} what="the history" />;
  const changes = [first, ...older].flatMap(({ changes }) => changes);
  const next = (older.at(-1) ?? first).next;
  const more = () =>
    read(undefined, next ?? '').then(
      (page) => add([...older, page]),
      (error) => fail(asProblem(error)),
    );
  return (
    <>
      {isMissing && changes[0]?.kind === 'delete' && <Restore path={path} deletion={changes[0]} />}
      {isMissing && changes.length > 0 && <h2>History</h2>}
      {changes.length === 0 && <p class="pending">{emptyText(isMissing, next !== null)}</p>}
      <ol class="history">
        {changes.map((change, at) => (
          <Entry
            key={`${change.zxid} ${change.kind} ${at}`}
            change={change}
            before={before(changes, at)}
            lost={next ? 'Load older changes to see the previous value.' : 'The previous value is no longer in the log.'}
          />
        ))}
      </ol>
      <ErrorMessage problem={failure} />
      {next && (
        <button type="button" onClick={more}>
          Older changes
        </button>
      )}
      <DeletedNodes key={path} path={path} />
    </>
  );
}

function emptyText(isMissing: boolean, hasOlder: boolean) {
  if (hasOlder) return 'The most recent part of the log has no changes to this node.';
  return isMissing ? 'The log has no earlier node of this name.' : 'The log no longer contains changes to this node.';
}

const shellWord = (text: string) => (/^[\w/.:@=,-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`);

function Restore({ path, deletion }: { path: string; deletion: HistoryChange }) {
  if (deletion.session_ended) {
    return (
      <p>
        This ephemeral node was deleted <When ms={deletion.time_ms} />, when{' '}
        <a href={to('sessions', [deletion.session])}>its session</a> ended. Only its client can create it again.
      </p>
    );
  }
  return (
    <section class="restore" aria-label="Restore">
      <p>
        It was deleted <When ms={deletion.time_ms} />. To bring it back, with the nodes that were deleted below it:
      </p>
      <pre>zooid undo {shellWord(path)} --context NAME</pre>
      <p class="quiet-text">
        On a member's host, use <code>-c zoo.cfg</code> instead of a context. Add <code>--dry-run</code> to list the nodes first.
      </p>
    </section>
  );
}

/** Expands single-line JSON to one value per line, so that the diff shows which value changed. */
const lines = (text: string) => (isJson(text) ? pretty(text) : text);

type Content = Pick<HistoryChange, 'data' | 'encoding' | 'hidden'>;

/** The node's data before a change, given changes newest first. Undefined if the history does not contain it. */
export function before(changes: HistoryChange[], at: number): Content | undefined {
  if (changes[at]?.kind === 'create') return { data: '' };
  return changes.slice(at + 1).find(({ kind }) => kind === 'create' || kind === 'set');
}

interface EntryProps {
  change: HistoryChange;
  before: Content | undefined;
  /** Explains why earlier history may be missing. */
  lost: string;
}

function Entry({ change, before, lost }: EntryProps) {
  const { encoding } = change;
  const data = change.data ?? (change.kind === 'set' && !change.hidden ? '' : undefined);
  const isText = encoding !== 'base64' && before?.encoding !== 'base64';
  const older = before && !before.hidden ? lines(before.data ?? '') : undefined;
  return (
    <li>
      <div class="history-head">
        <Badge level={KINDS[change.kind] ?? 'calm'}>{change.kind}</Badge>
        <When ms={change.time_ms} />
        <span class="quiet-text">{time(change.time_ms)}</span>
        <span class="quiet-text">{change.zxid}</span>
        {change.session !== '0x0' && <a href={to('sessions', [change.session])}>{change.session}</a>}
        {change.session_client ? (
          <ClientName client={change.session_client} />
        ) : (
          change.client && <SafeText text={change.client} />
        )}
      </div>
      {typeof data === 'string' && isText && <Diff before={older} after={lines(data)} />}
      {typeof data === 'string' && isText && older === undefined && (
        <p class="quiet-text">{before ? 'You may not read the previous value.' : lost}</p>
      )}
      {change.hidden && <p class="quiet-text">You may not read this value.</p>}
      {change.acl && (
        <p>
          <SafeText text={change.acl.map(({ scheme, id, permissions }) => `${scheme}:${id}:${permissions}`).join(', ')} />
        </p>
      )}
      {typeof data === 'string' && !isText && <p class="quiet-text">{bytes((data.length * 3) / 4)} of binary data</p>}
    </li>
  );
}
