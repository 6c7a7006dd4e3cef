/** Renders the tree as a virtualised list. */

import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { usePoll } from '../poll';
import { go, toNode } from '../route';
import { count, many, SafeText } from '../text';
import { close, listen, open, parentOf, type Row, readAll, readOn, recount, refresh, rows } from './store';

const ROW_PX = 30;
/** Rows rendered outside the viewport, so that fast scrolling shows no gaps. */
const SPARE = 12;
const REFRESH_MS = 5000;
/** Rows that scroll past faster than this cost no request. */
const DEBOUNCE_MS = 300;
/** The maximum indentation depth, which leaves space for the names. */
const MAX_INDENT = 12;

/** Expands all ancestors of a node. */
async function reveal(path: string) {
  await open('/');
  for (let at = path.indexOf('/', 1); at > 0; at = path.indexOf('/', at + 1)) await open(path.slice(0, at));
}

const isRow = (row: Row, path: string) => row.path === path && !row.more;

function useRows(chosen: string): Row[] {
  const [turn, next] = useState(0);
  useEffect(() => {
    const tell = () => next((old) => old + 1);
    const stop = listen(tell);
    // Something may have come before.
    tell();
    const timer = setInterval(() => document.hidden || refresh(), REFRESH_MS);
    return () => {
      stop();
      clearInterval(timer);
    };
  }, []);
  useEffect(() => {
    reveal(chosen);
  }, [chosen]);
  // There may be very many: neither scrolling nor another choice changes them, but for one that was not read yet.
  const read = useMemo(() => rows(''), [turn]);
  return useMemo(() => (read.some((row) => isRow(row, chosen)) ? read : rows(chosen)), [read, chosen]);
}

export function TreeList({ chosen }: { chosen: string }) {
  const all = useRows(chosen);
  const box = useRef<HTMLDivElement>(null);
  const [view, look] = useState({ top: 0, height: 600 });
  const at = all.findIndex((row) => isRow(row, chosen));
  // Key events may arrive faster than rendering, so each continues from the previous one's result.
  const place = useRef(at);
  place.current = at;

  useLayoutEffect(() => {
    const element = box.current;
    if (!element) return;
    const seen = () => look({ top: element.scrollTop, height: element.clientHeight });
    const watch = new ResizeObserver(seen);
    watch.observe(element);
    element.addEventListener('scroll', seen, { passive: true });
    return () => {
      watch.disconnect();
      element.removeEventListener('scroll', seen);
    };
  }, []);

  // Keep the selected row visible as rows load above it, until the user scrolls.
  const follows = useRef(true);
  const last = useRef('');
  if (last.current !== chosen) follows.current = true;
  last.current = chosen;
  useLayoutEffect(() => {
    const element = box.current;
    if (!element || at < 0 || !follows.current) return;
    const top = at * ROW_PX;
    if (top < element.scrollTop) element.scrollTop = top;
    else if (top + ROW_PX > element.scrollTop + element.clientHeight) element.scrollTop = top + ROW_PX - element.clientHeight;
  }, [chosen, at]);

  const first = Math.max(0, Math.floor(view.top / ROW_PX) - SPARE);
  const end = Math.min(all.length, Math.ceil((view.top + view.height) / ROW_PX) + SPARE);
  const seen = all.slice(first, end);
  // Who stands further down wants it only when he scrolls there.
  const unread = seen.find((row, index) => row.isUnread && (at < first + index || !follows.current))?.path;
  useEffect(() => {
    if (unread) readOn(unread);
  }, [unread, all]);
  const readCounts = async (signal: AbortSignal) => {
    await new Promise((done) => setTimeout(done, DEBOUNCE_MS));
    await recount(seen, signal);
  };
  usePoll(`${first} ${all.length}`, readCounts, REFRESH_MS, { isExpensive: true });

  const scrolled = () => {
    follows.current = false;
  };
  /** Jumps to the last child of a node, which loads all of its children. */
  const toLast = async (parent: string) => {
    const child = await readAll(parent);
    // Do not move the selection if the user navigated away during the load.
    if (child && last.current === chosen) go(toNode(child), true);
  };
  const choose = (index: number) => {
    const next = Math.max(0, Math.min(all.length - 1, index));
    const row = all[next];
    if (!row) return;
    if (!row.more) {
      place.current = next;
      go(toNode(row.path), true);
      return;
    }
    // Seen from above it is being read; a line that says why it cannot be is passed over.
    const isUp = next < place.current;
    const beyond = next + (isUp ? -1 : 1);
    if (row.isUnread) isUp && toLast(row.path);
    else if (beyond < all.length) choose(beyond);
  };
  const toEnd = () => {
    const end = all.at(-1);
    // The selected child comes after the children that are not loaded.
    const unread = all.slice(-2).find((row) => row.isUnread && (row === end || row.path === parentOf(end?.path ?? '')));
    if (unread) toLast(unread.path);
    else choose(all.findLastIndex((row) => !row.more));
  };
  const onKeyDown = (event: KeyboardEvent) => {
    const at = place.current;
    const row = all[at];
    const screen = Math.max(1, Math.floor(view.height / ROW_PX) - 1);
    const steps: Record<string, () => unknown> = {
      ArrowDown: () => choose(at + 1),
      ArrowUp: () => choose(at - 1),
      PageDown: () => choose(at + screen),
      PageUp: () => choose(at - screen),
      Home: () => choose(0),
      End: toEnd,
      ArrowRight: () => row && (row.isOpen ? choose(at + 1) : open(row.path)),
      ArrowLeft: () => row && (row.isOpen ? close(row.path) : go(toNode(parentOf(row.path)), true)),
      Enter: () => document.getElementById('node')?.focus(),
    };
    const step = steps[event.key];
    if (!step || event.ctrlKey || event.metaKey || event.altKey) return;
    event.preventDefault();
    step();
  };

  return (
    <div
      ref={box}
      class="tree"
      role="tree"
      aria-label="Nodes"
      tabIndex={0}
      aria-activedescendant={at >= first && at < end ? `row-${at}` : undefined}
      onKeyDown={onKeyDown}
      onWheel={scrolled}
      onPointerDown={scrolled}
      onTouchMove={scrolled}
    >
      <div class="tree-rows" role="presentation" style={{ height: `${all.length * ROW_PX}px` }}>
        {seen.map((row, index) => (
          <TreeRow
            key={`${row.more ? 'more ' : ''}${row.path}`}
            row={row}
            index={first + index}
            isChosen={first + index === at}
          />
        ))}
      </div>
    </div>
  );
}

function TreeRow({ row, index, isChosen }: { row: Row; index: number; isChosen: boolean }) {
  const place = {
    top: `${index * ROW_PX}px`,
    height: `${ROW_PX}px`,
    paddingLeft: `${6 + Math.min(row.depth, MAX_INDENT) * 16}px`,
  };
  if (row.more) {
    return (
      <div class="row more" role="presentation" style={place}>
        <SafeText text={row.more} />
      </div>
    );
  }
  const turn = (event: MouseEvent) => {
    event.stopPropagation();
    if (row.isOpen) close(row.path);
    else open(row.path);
  };
  return (
    // biome-ignore lint/a11y/useKeyWithClickEvents: the tree has the keys
    // biome-ignore lint/a11y/useFocusableInteractive: the tree has the focus, and names its active row
    <div
      id={`row-${index}`}
      class={`row${isChosen ? ' chosen' : ''}${row.isEphemeral ? ' ephemeral' : ''}`}
      role="treeitem"
      aria-level={row.depth + 1}
      aria-posinset={row.place}
      aria-setsize={row.total}
      aria-selected={isChosen}
      aria-expanded={row.childCount === 0 ? undefined : row.isOpen}
      style={place}
      onClick={() => go(toNode(row.path))}
    >
      <span class={`turn${row.childCount === 0 ? ' leaf' : ''}${row.isOpen ? ' open' : ''}`} aria-hidden="true" onClick={turn} />
      <span class="name">
        <SafeText text={row.name} />
      </span>
      {row.isEphemeral && (
        <span class="tag" title="Deleted when its session ends">
          ephemeral
        </span>
      )}
      {row.childCount !== 0 && (
        <span class="detail" title={row.childCount ? many(row.childCount, 'child', 'children') : 'Unknown number of children'}>
          {row.childCount ? count(row.childCount) : '?'}
        </span>
      )}
    </div>
  );
}
