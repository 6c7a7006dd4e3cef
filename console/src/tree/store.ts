/** Caches the children of expanded nodes, loaded one page at a time. */

import { get, of, Problem } from '../api';
import type { Child, Children, Node } from '../types';

/** Page sizes for children: small for the first page, larger when the user scrolls. */
const FIRST = 200;
const MORE = 1000;

export interface Opened {
  children: Child[];
  next: string | null;
  total: number;
  isReading: boolean;
  /** Resolves when the latest load completes. */
  done?: Promise<void>;
  error?: string;
  /** The last change of the children, as far as it was asked for. */
  pzxid?: string;
  /** The earliest time to reload, as Unix time in milliseconds. */
  restsUntil?: number;
}

export interface Row {
  path: string;
  name: string;
  depth: number;
  /** The position among its siblings, starting at 1. */
  place: number;
  total: number;
  isOpen: boolean;
  /** Undefined if unknown. */
  childCount: number | undefined;
  isEphemeral: boolean;
  /** A placeholder row for children that are not loaded yet or failed to load. */
  more?: string;
  isUnread?: boolean;
}

export const join = (parent: string, name: string) => (parent === '/' ? `/${name}` : `${parent}/${name}`);
export const parentOf = (path: string) => path.slice(0, Math.max(1, path.lastIndexOf('/')));

const opened = new Map<string, Opened>();
const readers = new Set<() => void>();
const changed = () => {
  for (const tell of readers) tell();
};

export function listen(tell: () => void): () => void {
  readers.add(tell);
  return () => readers.delete(tell);
}

/** Fetches children with their stats, which costs the server one more read each, or only their names. */
const page = (path: string, limit: number, query: string) => get<Children>(`${of('children', path)}?limit=${limit}${query}`);

export async function open(path: string) {
  if (opened.has(path)) return;
  const entry: Opened = { children: [], next: null, total: 0, isReading: true };
  opened.set(path, entry);
  changed();
  entry.done = fill(path, entry, () => page(path, FIRST, '&stat=true'));
  await entry.done;
}

export function close(path: string) {
  opened.delete(path);
  changed();
}

const next = (path: string, after: string, limit = MORE) => page(path, limit, `&after=${encodeURIComponent(after)}`);

/** Reads the next children of a node. */
export const readOn = (path: string) => readSome(path, MORE);

const lastChange = async (path: string) => (await get<Node>(of('nodes', path))).stat.pzxid;

/** The server's maximum page size. */
const MAX_PAGE = 10_000;
/** The number of children loaded at once when the user jumps to the end of a list. */
const MAX_CHILDREN = 300_000;

/** Loads all remaining children and returns the path of the last one. */
export async function readAll(path: string): Promise<string | undefined> {
  await opened.get(path)?.done;
  await readSome(path, MAX_CHILDREN);
  const last = opened.get(path)?.children.at(-1);
  return last && join(path, last.name);
}

async function readSome(path: string, most: number) {
  const entry = opened.get(path);
  if (!entry || entry.isReading || entry.next === null) return;
  entry.isReading = true;
  const enough = entry.children.length + most;
  entry.done = fill(path, entry, async () => {
    // The baseline for detecting later changes.
    entry.pzxid ??= await lastChange(path);
    const limit = Math.min(most, MAX_PAGE);
    let some = await next(path, entry.next ?? '', limit);
    while (some.next !== null && entry.children.length + some.children.length < enough && opened.get(path) === entry) {
      add(entry, some);
      some = await next(path, some.next, limit);
    }
    return some;
  });
  await entry.done;
}

function add(entry: Opened, { children, next, total }: Children) {
  for (const child of children) entry.children.push(child);
  entry.next = next;
  entry.total = total;
}

async function fill(path: string, entry: Opened, read: () => Promise<Children>) {
  try {
    add(entry, await read());
    delete entry.error;
  } catch (error) {
    entry.error = error instanceof Error ? error.message : String(error);
    entry.next = null;
  }
  entry.isReading = false;
  if (opened.get(path) === entry) changed();
}

/** The number of nodes refreshed per poll, in round-robin order. */
const MAX_REFRESHED = 30;
let turn = 0;
/** After reloading a long list, wait this multiple of the load time. */
const BACKOFF_FACTOR = 10;
const looking = new Set<Opened>();

/** Reloads expanded nodes whose children changed, and collapses deleted ones. `first` is refreshed immediately. */
export async function refresh(...first: string[]) {
  const paths = [...opened.keys()];
  if (turn >= paths.length) turn = 0;
  const some = paths.slice(turn, turn + MAX_REFRESHED);
  turn += MAX_REFRESHED;
  for (const path of new Set([...first, ...some])) {
    const entry = opened.get(path);
    if (!entry || entry.isReading || looking.has(entry)) continue;
    if (!first.includes(path) && Date.now() < (entry.restsUntil ?? 0)) continue;
    looking.add(entry);
    const known = entry.children.length;
    const now = await look(path, entry).catch((error) => afterFailure(entry, error));
    looking.delete(entry);
    // A concurrent load has newer data.
    const isOld = entry.isReading || entry.children.length !== known;
    if (now === entry || isOld || opened.get(path) !== entry) continue;
    if (now) opened.set(path, now);
    else opened.delete(path);
    changed();
  }
}

/** Returns the same entry if nothing changed, otherwise a new one with as many children as before. */
async function look(path: string, entry: Opened): Promise<Opened> {
  const begun = Date.now();
  const now = await page(path, FIRST, '');
  // The first page and the child count cannot reveal every change in a longer list.
  const isLong = entry.children.length > FIRST;
  const pzxid = isLong ? await lastChange(path) : undefined;
  const isSame =
    now.total === entry.total && pzxid === entry.pzxid && now.children.every(({ name }, at) => name === entry.children[at]?.name);
  if (isSame && !entry.error) return entry;
  const fresh: Opened = { children: [], next: null, total: 0, isReading: false };
  if (pzxid) fresh.pzxid = pzxid;
  add(fresh, await page(path, FIRST, '&stat=true'));
  while (fresh.next !== null && fresh.children.length < entry.children.length && opened.get(path) === entry) {
    add(fresh, await next(path, fresh.next, Math.min(MAX_PAGE, entry.children.length - fresh.children.length)));
  }
  fresh.restsUntil = Date.now() + BACKOFF_FACTOR * (Date.now() - begun);
  return fresh;
}

/** The entry after a failed read: none for a deleted node, and no child names if permission is denied. */
function afterFailure(entry: Opened, error: unknown): Opened | undefined {
  if (!(error instanceof Problem)) return entry;
  if (error.code === 'NoNode') return undefined;
  const isRefused = error.status === 401 || error.status === 403;
  const isKnown = entry.error === error.message && entry.children.length === 0;
  return !isRefused || isKnown ? entry : { children: [], next: null, total: 0, isReading: false, error: error.message };
}

/** Clears the cache, for example after a new login. */
export function forget() {
  const paths = [...opened.keys()];
  opened.clear();
  for (const path of paths) open(path);
}

/** Reads the stats of the rows on screen. A parent's list does not change with its children's counts, and later pages have none. */
export async function recount(visible: Row[], signal: AbortSignal) {
  const nodes = visible.filter(({ depth, more }) => depth > 0 && !more);
  for (const parent of new Set(nodes.map(({ path }) => parentOf(path)))) {
    const siblings = nodes.filter(({ path }) => parentOf(path) === parent);
    const from = (siblings[0]?.place ?? 1) - 1;
    const loaded = opened.get(parent)?.children ?? [];
    const shown = loaded.slice(from, from + siblings.length);
    if (signal.aborted || shown.length === 0) continue;
    const { children } = await page(parent, shown.length, `&stat=true&after=${encodeURIComponent(loaded[from - 1]?.name ?? '')}`);
    for (const child of shown) {
      const stat = children.find(({ name }) => name === child.name)?.stat ?? null;
      if (stat?.numChildren === child.stat?.numChildren) continue;
      child.stat = stat;
      changed();
    }
  }
}

const totalOf = (entry: Opened | undefined) => (entry && !entry.isReading && !entry.error ? entry.total : undefined);

/** The rows of all expanded nodes. Includes `chosen` even if it is beyond the loaded children. */
export function rows(chosen: string): Row[] {
  const root = opened.get('/');
  const out: Row[] = [
    { path: '/', name: '/', depth: 0, place: 1, total: 1, isOpen: Boolean(root), childCount: totalOf(root), isEphemeral: false },
  ];
  if (root) below('/', root, 1, chosen, out);
  return out;
}

function below(parent: string, entry: Opened, depth: number, chosen: string, out: Row[]) {
  // Until the children load, only the selected one is shown.
  const total = Math.max(1, entry.total);
  const push = (child: Child, place: number) => {
    const path = join(parent, child.name);
    const own = opened.get(path);
    out.push({
      path,
      name: child.name,
      depth,
      place,
      total,
      isOpen: own !== undefined,
      childCount: totalOf(own) ?? child.stat?.numChildren,
      isEphemeral: Number(child.stat?.ephemeralOwner ?? 0) !== 0,
    });
    if (own && own !== entry) below(path, own, depth + 1, chosen, out);
  };
  let isThere = false;
  const prefix = parent === '/' ? '/' : `${parent}/`;
  const wanted = chosen.startsWith(prefix) ? chosen.slice(prefix.length).split('/')[0] : undefined;
  entry.children.forEach((child, index) => {
    isThere ||= child.name === wanted;
    push(child, index + 1);
  });
  const line = (more: string, isUnread: boolean) =>
    out.push({
      path: parent,
      name: more,
      depth,
      place: total,
      total,
      isOpen: false,
      childCount: 0,
      isEphemeral: false,
      more,
      isUnread,
    });
  if (entry.error) line(entry.error, false);
  else if (entry.isReading || entry.next !== null) {
    line(
      entry.isReading && !entry.children.length
        ? 'Loading…'
        : `… ${(entry.total - entry.children.length).toLocaleString('en')} more`,
      true,
    );
    if (wanted && !isThere) push({ name: wanted }, total);
  }
}
