/** The login dialog. A login lasts until the page is closed. */

import { useState } from 'preact/hooks';
import { logIn, logInAsAdministrator, logOut, Problem, whoami } from './api';
import { asProblem, Dialog, ErrorMessage, SecretHelp, Tunnel } from './components';
import { SafeText } from './text';
import type { WhoAmI } from './types';

/** The authenticated identities: all but the IP address. */
export const proved = (who: WhoAmI | undefined) => who?.identities.filter(({ scheme }) => scheme !== 'ip') ?? [];

const ADMINISTRATOR = 'admin:';

export function nameOf(identities: WhoAmI['identities']) {
  const privileged = identities.filter(({ scheme }) => scheme === 'super');
  const administrator = privileged.find(({ id }) => id.startsWith(ADMINISTRATOR));
  if (administrator) return `administrator ${administrator.id.slice(ADMINISTRATOR.length)}`;
  return privileged.length > 0 ? 'super user' : identities.map(({ id }) => id).join(', ');
}

interface LoginProps {
  close: () => void;
  /** Whether a user name cannot give access. */
  needsSecret: boolean;
  /** Receives the new identity; undefined after a logout. */
  known: (who: WhoAmI | undefined) => void;
}

export function Login({ close, needsSecret, known }: LoginProps) {
  const [problem, fail] = useState<Problem>();
  const [powerless, doubt] = useState<WhoAmI>();
  const [prefersSecret, choose] = useState(false);
  const usesSecret = needsSecret || prefersSecret;
  const submit = async (event: SubmitEvent) => {
    event.preventDefault();
    const form = new FormData(event.currentTarget as HTMLFormElement);
    if (usesSecret) logInAsAdministrator(String(form.get('secret') ?? ''));
    else logIn(String(form.get('name') ?? ''), String(form.get('password') ?? ''));
    try {
      const who = await whoami();
      known(who);
      if (who.mayWrite || usesSecret) close();
      else doubt(who);
    } catch (error) {
      const problem = asProblem(error);
      // Without a quorum the server has accepted the secret, but cannot open the session that names its identity.
      if (usesSecret && problem.status === 503) {
        known(undefined);
        return close();
      }
      logOut();
      fail(
        usesSecret && problem.status === 401 ? new Problem(403, 'The server does not accept this secret.', undefined) : problem,
      );
    }
  };
  if (powerless) {
    const again = () => {
      logOut();
      known(undefined);
      doubt(undefined);
    };
    return (
      <Dialog key="powerless" title="No write permission on /" close={close}>
        <NoPermissions who={powerless} close={close} again={again} />
      </Dialog>
    );
  }
  return (
    <Dialog key="login" title="Log in" close={close}>
      <form onSubmit={submit}>
        {usesSecret ? (
          <>
            <label key="secret">
              <span>Administrator secret</span>
              <input name="secret" type="password" required autocomplete="off" />
            </label>
            <SecretHelp />
            <p class="quiet-text">Closing or reloading the page logs you out.</p>
          </>
        ) : (
          <>
            <label>
              <span>User name</span>
              <input name="name" required autocomplete="off" spellcheck={false} />
            </label>
            <label>
              <span>Password</span>
              <input name="password" type="password" autocomplete="off" />
            </label>
            <p class="quiet-text">
              Use the credentials that you would pass to <code>addauth digest</code>. ACLs determine what you can read and change.
              Closing or reloading the page logs you out.
            </p>
          </>
        )}
        {!needsSecret && (
          <div class="buttons start">
            <button type="button" onClick={() => choose(!usesSecret)}>
              {usesSecret ? 'Use a user name' : 'Use an administrator secret'}
            </button>
          </div>
        )}
        {!isSecureContext && (
          <div class="warning">
            This connection is not encrypted, so the password is sent in clear text. Use HTTPS or a tunnel. <Tunnel />
          </div>
        )}
        <ErrorMessage problem={problem} />
        <div class="buttons">
          <button type="button" onClick={close}>
            Cancel
          </button>
          <button type="submit" class="main">
            Log in
          </button>
        </div>
      </form>
    </Dialog>
  );
}

/** The digest scheme accepts any password, so a typo yields a different identity. */
function NoPermissions({ who, close, again }: { who: WhoAmI; close: () => void; again: () => void }) {
  return (
    <>
      <p>
        You are logged in as <SafeText text={nameOf(proved(who))} />. A mistyped password is accepted, but yields a different
        identity. Continue if your permissions start deeper in the tree.
      </p>
      <div class="buttons">
        <button type="button" onClick={close}>
          Continue
        </button>
        <button type="button" class="main" onClick={again}>
          Try again
        </button>
      </div>
    </>
  );
}
