/** Sends requests to this server. The login is kept only in the memory of the page. */

import type { WhoAmI } from './types';

/** An error response. Status 0 means that the server did not respond. */
export class Problem extends Error {
  constructor(
    readonly status: number,
    message: string,
    /** ZooKeeper's error name, such as `NoNode`. */
    readonly code: string | undefined,
  ) {
    super(message);
  }
}

let login: string | undefined;

/** Sets the credentials for all later requests. */
export function logIn(name: string, password: string) {
  const user = `${name}:${password}`;
  // `digest` sends the text unencoded; characters that a header cannot carry need `Basic`.
  const isPlain = /^[!-~]*$/.test(user);
  login = isPlain ? `digest ${user}` : `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(user)))}`;
}

/** Sets an administrator's secret for all later requests. */
export function logInAsAdministrator(secret: string) {
  login = `Bearer ${secret.trim()}`;
}

export function logOut() {
  login = undefined;
}

export const hasLogin = () => login !== undefined;
export const isAdministrator = () => login?.startsWith('Bearer') ?? false;

/** Any view can ask the page to open the login dialog. */
export const LOGIN_REQUESTED = 'login-requested';
export const requestLogin = () => dispatchEvent(new Event(LOGIN_REQUESTED));

const contact = { answered: Date.now(), failed: false, waiting: 0 };

/** A stalled server returns no errors. Any response resets this timer, so one slow request does not trigger it. */
const SILENT_MS = 10_000;

/** How long the server has been unresponsive, in milliseconds; undefined while it responds. */
export function silence(): number | undefined {
  const ms = Date.now() - contact.answered;
  return contact.failed || (contact.waiting > 0 && ms > SILENT_MS) ? ms : undefined;
}

/** Enough for every request except a restore preview. */
const TIMEOUT_MS = 30_000;

/** A request with an extended timeout does not count towards `silence`. */
export async function request(path: string, init: RequestInit = {}, timeoutMs = TIMEOUT_MS): Promise<Response> {
  const isSlow = timeoutMs > TIMEOUT_MS;
  const headers = new Headers(init.headers);
  if (login && (path.startsWith('v1/') || (isAdministrator() && path.startsWith('metrics')))) headers.set('Authorization', login);
  const late = AbortSignal.timeout(timeoutMs);
  const signal = init.signal ? AbortSignal.any([init.signal, late]) : late;
  let answer: Response;
  // The previous request may be old, so the timer starts now.
  if (!isSlow && contact.waiting++ === 0 && !contact.failed) contact.answered = Date.now();
  try {
    answer = await fetch(path, { ...init, headers, signal, cache: 'no-store' });
  } catch (error) {
    if (init.signal?.aborted) throw error;
    if (isSlow && late.aborted) throw new Problem(0, 'The request timed out.', undefined);
    contact.failed = true;
    throw new Problem(0, 'This server is not responding.', undefined);
  } finally {
    if (!isSlow) contact.waiting--;
  }
  contact.failed = false;
  contact.answered = Date.now();
  if (!answer.ok) throw await problem(answer);
  return answer;
}

/** The code of a refusal that an administrator's secret can lift. */
export const ADMINISTRATOR_REQUIRED = 'AdministratorRequired';

/** Those refusals, by the setting that the server's message suggests. */
const RESTRICTIONS = [
  ['api.access=all', 'This server restricts access from other machines (api.access).'],
  ['admin.needClientAuth', "This server requires a client certificate or an administrator's secret."],
] as const;

async function problem(answer: Response): Promise<Problem> {
  const text = await answer.text().catch(() => '');
  try {
    const { detail, title, code } = JSON.parse(text);
    // The server's advice is about HTTP headers, which a console user does not set.
    if (code === 'NoAuth') return new Problem(answer.status, 'Permission denied by the ACL.', code);
    const restriction = RESTRICTIONS.find(([setting]) => answer.status === 403 && !code && String(detail).includes(setting));
    if (restriction && !isAdministrator()) return new Problem(403, restriction[1], ADMINISTRATOR_REQUIRED);
    return new Problem(answer.status, String(detail ?? title ?? text), code);
  } catch {
    return new Problem(answer.status, text.trim() || `The server returned HTTP ${answer.status}.`, undefined);
  }
}

export async function get<T>(path: string, signal?: AbortSignal, timeoutMs?: number): Promise<T> {
  const answer = await request(path, signal ? { signal } : {}, timeoutMs);
  return (await answer.json()) as T;
}

/** The API URL of a node: `of('nodes', '/a b')` is `v1/nodes/a%20b`. */
export const of = (route: string, path: string) => `v1/${route}${path.split('/').map(encodeURIComponent).join('/')}`;

export const whoami = () => get<WhoAmI>('v1/whoami');

/** Whether this server has no leader, so that its data may be outdated. The probe needs no login. */
export async function isLeaderless(signal: AbortSignal): Promise<boolean> {
  try {
    return (await (await request('readyz', { signal })).text()).includes('read-only');
  } catch (error) {
    if (error instanceof Problem && error.status === 503) return true;
    throw error;
  }
}
