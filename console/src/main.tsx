/** The page: header, views and keyboard shortcuts. */

import { render } from 'preact';
import { useCallback, useEffect, useState } from 'preact/hooks';
import { ADMINISTRATOR_REQUIRED, hasLogin, isLeaderless, LOGIN_REQUESTED, logOut, silence, whoami } from './api';
import { Confirm } from './components';
import { Help, type Key, useKeys } from './keys';
import { Login, nameOf, proved } from './login';
import { usePoll } from './poll';
import { to, useRoute } from './route';
import { duration, SafeText } from './text';
import { Theme } from './theme';
import { areDrafts, dropDrafts } from './tree/edit';
import { forget } from './tree/store';
import { TreeView } from './tree/view';
import type { WhoAmI } from './types';
import { Backups } from './views/backups';
import { Charts } from './views/charts';
import { Links } from './views/links';
import { Members } from './views/members';
import { Overview } from './views/overview';
import { Recipes } from './views/recipes';
import { Sessions } from './views/sessions';
import type { ViewProps } from './views/views';

interface View {
  id: string;
  name: string;
  /** Pressed after `g`. */
  key: string;
  show: (props: ViewProps) => preact.ComponentChild;
}

const VIEWS: View[] = [
  { id: '', name: 'Overview', key: 'o', show: Overview },
  { id: 'tree', name: 'Tree', key: 't', show: TreeView },
  { id: 'sessions', name: 'Sessions', key: 's', show: Sessions },
  { id: 'members', name: 'Members', key: 'm', show: Members },
  { id: 'charts', name: 'Charts', key: 'c', show: Charts },
  { id: 'recipes', name: 'Recipes', key: 'r', show: Recipes },
  { id: 'backups', name: 'Backups', key: 'b', show: Backups },
  { id: 'links', name: 'Links', key: 'l', show: Links },
];

type Window = 'login' | 'logout' | 'help';

const PROBE_MS = 2000;

function Page() {
  const route = useRoute();
  const [who, know] = useState<WhoAmI>();
  const [needsSecret, requireSecret] = useState(false);
  const [window, open] = useState<Window>();
  const close = useCallback(() => open(undefined), []);
  // A change of identity remounts all views, because it changes what is visible.
  const [turn, next] = useState(0);
  const learn = (who: WhoAmI | undefined) => {
    know(who);
    forget();
    next((turn) => turn + 1);
  };
  const leave = async () => {
    logOut();
    dropDrafts();
    // Clear the data first: the request for a certificate identity may be slow.
    learn(undefined);
    whoami().then(know, () => {});
  };
  useEffect(() => {
    // A client certificate is already a login. If the API is closed, the view reports it.
    whoami().then(know, (problem) => requireSecret(problem.code === ADMINISTRATOR_REQUIRED));
    const showLogin = () => open('login');
    addEventListener(LOGIN_REQUESTED, showLogin);
    return () => removeEventListener(LOGIN_REQUESTED, showLogin);
  }, []);
  const view = VIEWS.find(({ id }) => id === route.view);
  useEffect(() => {
    document.title = `${view?.name ?? 'Zooid'} · ${location.host}`;
    // On a phone the navigation scrolls horizontally.
    document.querySelector('header nav [aria-current]')?.scrollIntoView({ block: 'nearest', inline: 'center' });
  }, [view]);
  const keys: Key[] = [
    ...VIEWS.map(({ id, name, key }) => ({ keys: `g ${key}`, name, act: () => location.assign(to(id)) })),
    { keys: '/', name: 'Search in this view', act: () => document.getElementById('search')?.focus() },
    { keys: 'e', name: 'Edit the selected node', act: () => document.getElementById('edit')?.click() },
    { keys: '?', name: 'Show keyboard shortcuts', act: () => open('help') },
  ];
  useKeys(keys, window === undefined);
  const identities = proved(who);
  const silentMs = useSilence();
  const hasNoLeader = usePoll('readyz', isLeaderless, PROBE_MS).data === true;
  const isStale = hasNoLeader || silentMs !== undefined;
  return (
    <>
      {/* biome-ignore lint/a11y/useValidAnchor: it is navigation within the page, whose address has the view */}
      <a class="skip" href="#main" onClick={skip}>
        Skip to content
      </a>
      <header>
        <a class="logo" href={to('')}>
          <img src="console/icon.svg" alt="" width="26" height="26" />
          Zooid
        </a>
        <nav aria-label="Views">
          {VIEWS.map(({ id, name }) => (
            <a key={id} href={to(id)} aria-current={id === route.view ? 'page' : undefined}>
              {name}
            </a>
          ))}
        </nav>
        <div class="user">
          {identities.length > 0 && (
            <span class="identity" title="Logged in as">
              <SafeText text={nameOf(identities)} />
            </span>
          )}
          {hasLogin() ? (
            <button type="button" onClick={() => (areDrafts() ? open('logout') : leave())}>
              Log out
            </button>
          ) : (
            identities.length === 0 && (
              <button type="button" onClick={() => open('login')}>
                Log in
              </button>
            )
          )}
          <Theme />
          <button
            type="button"
            class="icon"
            aria-label="Keyboard shortcuts"
            title="Keyboard shortcuts (?)"
            onClick={() => open('help')}
          >
            ?
          </button>
        </div>
      </header>
      {isStale && <StaleBanner ms={silentMs} />}
      <main id="main" tabIndex={-1} class={`view-${view?.id || 'overview'}`}>
        {view ? (
          <Shell key={`${view.id} ${turn}`} view={view} route={route} canEdit={identities.length > 0} isStale={isStale} />
        ) : (
          <p class="pending">Page not found.</p>
        )}
      </main>
      {window === 'login' && <Login close={close} needsSecret={needsSecret} known={learn} />}
      {window === 'logout' && (
        <Confirm title="Log out?" yes="Log out" act={leave} close={close}>
          <p>Your unsaved edits will be lost.</p>
        </Confirm>
      )}
      {window === 'help' && <Help keys={keys} close={close} />}
    </>
  );
}

/** The URL fragment selects the view, so this link only moves the focus. */
function skip(event: Event) {
  event.preventDefault();
  document.getElementById('main')?.focus();
}

const Shell = ({ view, ...props }: { view: View } & ViewProps) => {
  const Show = view.show;
  return <Show {...props} />;
};

function useSilence() {
  const [ms, set] = useState<number>();
  useEffect(() => {
    const timer = setInterval(() => set(silence()), 1000);
    return () => clearInterval(timer);
  }, []);
  return ms;
}

/** Warns that the data on screen is stale. `ms` is how long the server has been unresponsive, if it is. */
function StaleBanner({ ms }: { ms: number | undefined }) {
  if (ms === undefined) {
    return (
      <p class="contact" role="alert">
        This server has no leader. Its nodes, sessions and recipes are the last known state, and may be stale.
      </p>
    );
  }
  return (
    <p class="contact" role="alert">
      {/* Only the sentence is read aloud, and once. */}
      This server has not responded<span aria-hidden="true"> for {duration(ms)}</span>. The data shown is stale. Try the console
      of another member.
    </p>
  );
}

render(<Page />, document.body);
