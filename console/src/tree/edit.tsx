/** Edits and creates nodes. A save fails if the node changed after editing began. */

import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { get, of, Problem, request } from '../api';
import { areEqual, dataOf, fromHex, hexDigits, isJson, typable } from '../bytes';
import { asProblem, Dialog, ErrorMessage } from '../components';
import { Diff } from '../diff';
import { go, toNode } from '../route';
import type { Node } from '../types';
import { join } from './store';

const put = (path: string, body: Uint8Array, version: number) =>
  request(of('nodes', path), {
    method: 'PUT',
    headers: { 'Content-Type': 'application/octet-stream', 'If-Match': `"${version}"` },
    body: body as BodyInit,
  });

/** A text field normalises line endings to LF, so CRLF is restored on save. */
function lineEnds(text: string): 'CRLF' | 'LF' | 'both' {
  const crlf = text.split('\r\n').length - 1;
  if (crlf === 0) return 'LF';
  return crlf === text.split('\n').length - 1 ? 'CRLF' : 'both';
}

/** Unsaved edits, which survive navigation to another node. */
const drafts = new Map<string, { base: Node; text: string }>();
export const hasDraft = (path: string) => drafts.has(path);
export const areDrafts = () => drafts.size > 0;
/** The node as it was when editing began. */
export const begunWith = (path: string) => drafts.get(path)?.base;
/** Drafts must not be visible to the next user. */
export const dropDrafts = () => drafts.clear();

addEventListener('beforeunload', (event) => drafts.size && event.preventDefault());

const stored = (node: Node) => typable(node) ?? hexDigits(dataOf(node));
const toEdit = (node: Node) => stored(node).replaceAll('\r\n', '\n');

const GONE = 'Another client deleted this node. Your text was not saved: copy it to keep it.';

/** Versions restart when a node is recreated. */
const isSame = (one: Node, other: Node) => one.stat.czxid === other.stat.czxid && one.stat.version === other.stat.version;

export function Edit({ node, close }: { node: Node; close: () => void }) {
  // Polling continues in the background. The editor keeps the version that it opened with.
  const draft = drafts.get(node.path);
  const [base, rebase] = useState(draft?.base ?? node);
  const first = typable(base);
  const isText = first !== undefined;
  const ends = lineEnds(first ?? '');
  const [text, type] = useState(draft?.text ?? toEdit(base));
  const [other, meet] = useState<Node>();
  const [problem, fail] = useState<Problem>();
  const [busy, wait] = useState(false);
  const field = useRef<HTMLTextAreaElement>(null);
  // A passive effect runs after the next frame. Until then, typed text would trigger shortcuts.
  useLayoutEffect(() => field.current?.focus(), []);

  const write = (text: string, from = base) => {
    type(text);
    if (text === toEdit(from)) drafts.delete(node.path);
    else drafts.set(node.path, { base: from, text });
  };
  const leave = () => {
    drafts.delete(node.path);
    close();
  };
  const mine = isText && ends === 'CRLF' ? text.replaceAll('\n', '\r\n') : text;
  /** Whether the node is unchanged. If not, shows the conflict. */
  const isAsSeen = async (body: Uint8Array) => {
    const now = await get<Node>(of('nodes', node.path));
    if (isSame(now, other ?? base)) return true;
    // The response to an earlier attempt was lost, or another client wrote the same data.
    if (areEqual(dataOf(now), body)) leave();
    else meet(now);
    return false;
  };
  const save = async () => {
    const body = isText ? new TextEncoder().encode(mine) : fromHex(text);
    if (!body) return;
    wait(true);
    fail(undefined);
    try {
      if (await isAsSeen(body)) {
        await put(node.path, body, (other ?? base).stat.version);
        leave();
      }
    } catch (error) {
      const problem = asProblem(error);
      const isShown = problem.code === 'BadVersion' && !(await isAsSeen(body).catch(() => true));
      if (!isShown) fail(problem.code === 'NoNode' ? new Problem(404, GONE, problem.code) : problem);
    }
    wait(false);
  };
  const take = (node: Node) => {
    rebase(node);
    write(toEdit(node), node);
    meet(undefined);
  };
  const theirs = other && stored(other);
  const isWrong = !isText && !fromHex(text);
  return (
    <form
      class="edit"
      onSubmit={(event) => {
        event.preventDefault();
        save();
      }}
    >
      {other && (
        <div class="conflict" role="alert">
          <h2>Another client changed this node</h2>
          <p>
            {other.stat.czxid === base.stat.czxid
              ? `You edited version ${base.stat.version}; the current version is ${other.stat.version}.`
              : 'It was deleted and recreated while you were editing.'}{' '}
            Your changes are not saved.
          </p>
        </div>
      )}
      <div class={other ? 'both' : ''}>
        <label>
          <span>{other ? 'Yours' : isText ? 'Data' : 'Data (hex)'}</span>
          <textarea
            spellcheck={false}
            rows={Math.min(24, Math.max(8, text.split('\n').length + 1))}
            value={text}
            // Text typed during a save would be lost.
            readOnly={busy}
            ref={field}
            onInput={(event) => write(event.currentTarget.value)}
            onKeyDown={(event) => event.key === 'Escape' && !hasDraft(node.path) && close()}
          />
        </label>
        {other && (
          <label>
            <span>On the server, version {other.stat.version}</span>
            <textarea readOnly spellcheck={false} value={theirs} />
          </label>
        )}
      </div>
      {other && (
        <details open>
          <summary>Changes if you overwrite</summary>
          <Diff before={theirs ?? ''} after={mine} />
        </details>
      )}
      {isWrong && <p class="error">Enter pairs of hexadecimal digits.</p>}
      {isText && isJson(first) && !isJson(text) && <p class="warning">The data is no longer valid JSON.</p>}
      {ends === 'both' && <p class="warning">This text has mixed line endings. Saving converts them all to LF.</p>}
      <ErrorMessage problem={problem} />
      <div class="buttons">
        <button type="button" onClick={leave}>
          Cancel
        </button>
        {other && (
          <button type="button" onClick={() => take(other)}>
            Discard my changes
          </button>
        )}
        <button type="submit" class={other ? 'danger' : 'main'} disabled={busy || isWrong}>
          {other ? `Overwrite version ${other.stat.version}` : 'Save'}
        </button>
      </div>
    </form>
  );
}

const MODES = {
  persistent: 'remains until deleted',
  sequential: 'appends a counter to the name',
  container: 'is deleted after its last child',
};

export function Create({ parent, close }: { parent: string; close: () => void }) {
  const [problem, fail] = useState<Problem>();
  const submit = async (event: SubmitEvent) => {
    event.preventDefault();
    const form = new FormData(event.currentTarget as HTMLFormElement);
    const field = (name: string) => String(form.get(name) ?? '');
    try {
      const answer = await request(`${of('nodes', join(parent, field('name')))}?mode=${field('mode')}`, {
        method: 'POST',
        headers: { 'Content-Type': 'application/octet-stream' },
        body: new TextEncoder().encode(field('data').replaceAll('\r\n', '\n')),
      });
      const made = await answer.json().catch(() => undefined);
      close();
      go(toNode(made?.path ?? join(parent, field('name'))));
    } catch (error) {
      fail(asProblem(error));
    }
  };
  return (
    <Dialog title="New child" close={close}>
      <form onSubmit={submit}>
        <label>
          <span>Name</span>
          <input name="name" required autocomplete="off" spellcheck={false} />
        </label>
        <label>
          <span>Data</span>
          <textarea name="data" rows={5} spellcheck={false} />
        </label>
        <label>
          <span>Mode</span>
          <select name="mode">
            {Object.entries(MODES).map(([mode, about]) => (
              <option key={mode} value={mode}>
                {mode}: {about}
              </option>
            ))}
          </select>
        </label>
        <ErrorMessage problem={problem} />
        <div class="buttons">
          <button type="button" onClick={close}>
            Cancel
          </button>
          <button type="submit" class="main">
            Create
          </button>
        </div>
      </form>
    </Dialog>
  );
}
