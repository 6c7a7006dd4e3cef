/** Parses routes: `#/tree/a/b?show=history` has the view `tree`, the segments `a` and `b`, and a query. */

import { useLayoutEffect, useState } from 'preact/hooks';

export interface Route {
  view: string;
  parts: string[];
  query: URLSearchParams;
}

export function parse(hash: string): Route {
  const [path = '', query = ''] = hash.replace(/^#\/?/, '').split(/\?(.*)/s);
  const [view = '', ...parts] = path.split('/').map(decoded);
  return { view, parts: parts.filter((part) => part !== ''), query: new URLSearchParams(query) };
}

function decoded(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

export const to = (view: string, parts: string[] = [], query: Record<string, string> = {}) => {
  const asked = new URLSearchParams(query).toString();
  return `#/${[view, ...parts.map(encodeURIComponent)].join('/')}${asked && `?${asked}`}`;
};

export const toNode = (path: string, query: Record<string, string> = {}) =>
  to('tree', path === '/' ? [] : path.slice(1).split('/'), query);

/** Navigates to a route. Moving within a list replaces the history entry, so that Back leaves the list. */
export function go(hash: string, replace = false) {
  if (hash === location.hash) return;
  if (replace) {
    history.replaceState(null, '', hash);
    dispatchEvent(new HashChangeEvent('hashchange'));
  } else location.hash = hash;
}

export function useRoute(): Route {
  const [hash, set] = useState(location.hash);
  useLayoutEffect(() => {
    const changed = () => set(location.hash);
    addEventListener('hashchange', changed);
    return () => removeEventListener('hashchange', changed);
  }, []);
  return parse(hash);
}
