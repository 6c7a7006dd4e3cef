// The servers of test_console.py, and client programs that use them.
import { execFileSync, spawn } from 'node:child_process';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';

export const SERVERS = JSON.parse(process.env.SERVERS);
const zooid = process.env.ZOOID;

/** How long a condition may take: a machine that stands still for seconds must not fail a check. */
export const DEADLINE_MS = 60_000;

export async function eventually(condition, what) {
  const end = Date.now() + DEADLINE_MS;
  for (;;) {
    const value = await condition();
    if (value) return value;
    if (Date.now() > end) throw new Error(`not in ${DEADLINE_MS / 1000} s: ${what}`);
    await new Promise((done) => setTimeout(done, 50));
  }
}

/** Sends a request about a member to harness/control.py, and returns the value of its reply. */
export async function control(verb, { client }) {
  const socket = connect(Number(process.env.HARNESS_PORT), '127.0.0.1');
  socket.write(`${verb} ${client}\n`);
  const reply = await text(socket);
  if (!reply.startsWith('ok ')) throw new Error(`${verb} ${client}: ${reply}`);
  return reply.slice('ok '.length);
}

/** Starts a client. The harness kills those that outlive the suite. */
function launch(words) {
  const child = spawn(zooid, words, { stdio: 'ignore' });
  child.unref();
  return child;
}

/** Ends a process and waits for it. */
export async function end(child) {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const ended = new Promise((done) => child.once('exit', done));
  child.kill();
  await ended;
}

export class Ensemble {
  members = SERVERS.members;

  /** Waits until there is a leader. */
  leader() {
    return eventually(async () => {
      const modes = await Promise.all(this.members.map((member) => control('mode', member)));
      return this.members[modes.indexOf('leader')];
    }, 'a member leads');
  }

  get addresses() {
    return this.members.map(({ client }) => `127.0.0.1:${client}`).join(',');
  }

  /** Runs lines in the shell of ZooKeeper, all or none of which may fail. */
  shell(lines, addresses = this.addresses) {
    return execFileSync(zooid, ['cli', '-server', addresses, '-waitforconnection'], {
      input: `${lines.join('\n')}\n`,
      encoding: 'utf8',
      stdio: ['pipe', 'pipe', 'pipe'],
    });
  }

  /** Runs a command as the local administrator of a member. */
  administer({ config }, ...words) {
    execFileSync(zooid, [...words, '-c', config], { stdio: 'pipe' });
  }

  reload(member, ...words) {
    this.administer(member, 'reload', ...words);
  }

  /** A command of zooid that runs until it is ended. */
  run(command, ...words) {
    return launch([command, '--server', this.addresses, ...words]);
  }

  /** A program that holds a lock at another server. */
  lockAt({ client }, path) {
    return launch(['lock', '--server', `127.0.0.1:${client}`, path, '--', 'sleep', '1000']);
  }

  /** Clients of one member that read and write. */
  load({ client }) {
    const words = ['mixed', '--root', '/orders', '--keys', '5', '--connections', '4', '--rate', '400', '--seconds', '100'];
    return launch(['bench', '--server', `127.0.0.1:${client}`, ...words]);
  }

  /** A host that stands in line for a lock. */
  lock(path, id) {
    return this.run('lock', '--timeout', '4000', '--id', id, path, '--', 'sleep', '1000');
  }
}
