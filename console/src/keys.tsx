/** Keyboard shortcuts and their help dialog. */

import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { Dialog } from './components';

export interface Key {
  /** The key sequence. */
  keys: string;
  name: string;
  act: () => void;
}

/** Shortcuts that the views handle themselves. */
const OF_VIEWS = [
  ['↑ ↓', 'Previous or next node'],
  ['→ ←', 'Expand or collapse a node, or go to its parent'],
  ['Enter', 'Focus the selected node'],
  ['Esc', 'Close a dialog or a search'],
];

/** The timeout for the second key of a sequence. */
const PAUSE_MS = 1500;

const KEY = 'zooid-keys';
const isOff = () => {
  try {
    return localStorage.getItem(KEY) === 'off';
  } catch {
    return false;
  }
};

/** Single-key shortcuts interfere with speech input, so they can be disabled. */
let areOff = isOff();

export function useKeys(keys: Key[], isActive: boolean) {
  const latest = useRef(keys);
  latest.current = keys;
  const before = useRef({ key: '', at: 0 });
  useLayoutEffect(() => {
    const pressed = (event: KeyboardEvent) => {
      const target = event.target as HTMLElement;
      if (!isActive || areOff || event.ctrlKey || event.metaKey || event.altKey) return;
      if (target.closest('input, textarea, select, dialog')) return;
      const { key, at } = before.current;
      const both = event.timeStamp - at < PAUSE_MS ? `${key} ${event.key}` : '';
      const found = latest.current.find(({ keys }) => keys === both) ?? latest.current.find(({ keys }) => keys === event.key);
      before.current = { key: event.key, at: event.timeStamp };
      if (!found) return;
      event.preventDefault();
      before.current.at = 0;
      found.act();
    };
    addEventListener('keydown', pressed);
    return () => removeEventListener('keydown', pressed);
  }, [isActive]);
}

export function Help({ keys, close }: { keys: Key[]; close: () => void }) {
  const [off, set] = useState(areOff);
  const turn = () => {
    areOff = !off;
    set(areOff);
    try {
      localStorage.setItem(KEY, areOff ? 'off' : 'on');
    } catch {
      // The setting still applies until the page is closed.
    }
  };
  return (
    <Dialog title="Keyboard shortcuts" close={close}>
      <dl class="keys">
        {[...keys.map(({ keys, name }) => [keys, name]), ...OF_VIEWS].map(([keys = '', name]) => (
          <div key={keys}>
            <dt>
              {keys.split(' ').map((key) => (
                <kbd key={key}>{key}</kbd>
              ))}
            </dt>
            <dd>{name}</dd>
          </div>
        ))}
      </dl>
      <label class="check">
        <input type="checkbox" checked={!off} onChange={turn} /> Enable single-key shortcuts
      </label>
      <div class="buttons">
        <button type="button" class="main" onClick={close}>
          Close
        </button>
      </div>
    </Dialog>
  );
}
