// Three members on this machine, and programs that use them. All of them end with the suite.
import { execFileSync, spawn } from 'node:child_process';
import { closeSync, existsSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const repo = new URL('../../..', import.meta.url).pathname;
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

/** The digest of `super:secret`, as DigestAuthenticationProvider computes it. */
const SUPER = 'super:lK75jTNcA+U9vtVEw5vB51mj/w4=';

const children = new Set();
// However the suite ends, nothing of it stays.
process.on('exit', () => {
  for (const child of children) child.kill('SIGKILL');
});

function launch(command, words, log) {
  const child = spawn(command, words, { stdio: ['ignore', log, log] });
  children.add(child);
  child.on('exit', () => children.delete(child));
  return child;
}

/** Ends a process and waits for it. */
export async function end(child, signal = 'SIGTERM') {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const ended = new Promise((done) => child.once('exit', done));
  child.kill(signal);
  await ended;
}

const freePorts = (count) =>
  execFileSync(join(repo, 'interop/harness/ports.sh'), [`${count}`], { encoding: 'utf8' })
    .trim()
    .split('\n')
    .map(Number);

export class Ensemble {
  constructor() {
    this.folder = mkdtempSync(join(tmpdir(), 'zooid-console-'));
    const ports = freePorts(12);
    this.members = [1, 2, 3].map((id) => {
      const [client, quorum, election, http] = ports.slice(4 * id - 4, 4 * id);
      return { id, client, quorum, election, http, folder: join(this.folder, `${id}`), url: `http://127.0.0.1:${http}/` };
    });
    for (const member of this.members) this.configure(member);
  }

  configure({ id, http, folder }) {
    mkdirSync(folder);
    writeFileSync(join(folder, 'myid'), `${id}\n`);
    const lines = [
      'tickTime=500',
      'initLimit=20',
      'syncLimit=8',
      // As in the Python harness: the checks need a stable leader while other suites load the machine.
      'failureTimeoutMs=2000',
      `dataDir=${folder}`,
      ...this.members.map((own) => `server.${own.id}=127.0.0.1:${own.quorum}:${own.election};127.0.0.1:${own.client}`),
      'admin.serverAddress=127.0.0.1',
      `admin.serverPort=${http}`,
      '4lw.commands.whitelist=*',
      `backup.place=${this.folder}/backup`,
      'backup.intervalInSeconds=1',
      `DigestAuthenticationProvider.superDigest=${SUPER}`,
    ];
    writeFileSync(join(folder, 'zoo.cfg'), `${lines.join('\n')}\n`);
  }

  async start() {
    for (const member of this.members) this.launch(member);
    await eventually(async () => (await this.leader()) && (await this.roles()).every(Boolean), 'three members serve');
  }

  launch(member) {
    const log = openSync(join(member.folder, 'server.log'), 'a');
    member.process = launch(zooid, ['serve', '--config', join(member.folder, 'zoo.cfg')], log);
    closeSync(log);
  }

  /** leader, follower or nothing, for each member. */
  roles() {
    return Promise.all(this.members.map(async ({ client }) => /Mode: (\w+)/.exec(await word(client, 'srvr'))?.[1]));
  }

  async leader() {
    const roles = await this.roles();
    return this.members[roles.indexOf('leader')];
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

  /** A command of zooid that runs until it is ended. */
  run(command, ...words) {
    return launch(zooid, [command, '--server', this.addresses, ...words], 'ignore');
  }

  /** A program that holds a lock at another server. */
  lockAt({ client }, path) {
    return launch(zooid, ['lock', '--server', `127.0.0.1:${client}`, path, '--', 'sleep', '1000'], 'ignore');
  }

  /** Clients of one member that read and write. */
  load({ client }) {
    const words = ['mixed', '--root', '/orders', '--keys', '5', '--connections', '4', '--rate', '400', '--seconds', '100'];
    return launch(zooid, ['bench', '--server', `127.0.0.1:${client}`, ...words], 'ignore');
  }

  /** A host that stands in line for a lock. */
  lock(path, id) {
    return this.run('lock', '--timeout', '4000', '--id', id, path, '--', 'sleep', '1000');
  }

  /** A server of its own that takes HTTPS only, from those with a certificate. `operator` has one, and is above all ACLs. */
  async guarded() {
    const folder = join(this.folder, 'guarded');
    mkdirSync(folder);
    const file = (name) => join(folder, name);
    const certify = (name, ...more) => {
      const words = ['req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-noenc', '-days', '2'];
      const files = ['-subj', `/CN=${name}`, '-keyout', file(`${name}.key`), '-out', file(`${name}.pem`)];
      execFileSync('openssl', [...words, ...files, ...more], { stdio: 'pipe' });
    };
    const byAuthority = ['-CA', file('authority.pem'), '-CAkey', file('authority.key'), '-addext', 'basicConstraints=CA:FALSE'];
    certify('authority');
    certify('server', ...byAuthority, '-addext', 'subjectAltName=IP:127.0.0.1');
    certify('operator', ...byAuthority);
    writeFileSync(file('both.pem'), readFileSync(file('server.key'), 'utf8') + readFileSync(file('server.pem'), 'utf8'));
    const [client, http] = freePorts(2);
    const lines = [
      `dataDir=${folder}`,
      `clientPort=${client}`,
      'clientPortAddress=127.0.0.1',
      'admin.serverAddress=127.0.0.1',
      `admin.serverPort=${http}`,
      'admin.forceHttps=true',
      'admin.needClientAuth=true',
      `ssl.quorum.keyStore.location=${file('both.pem')}`,
      `ssl.quorum.trustStore.location=${file('authority.pem')}`,
      'X509AuthenticationProvider.superUser=CN=operator',
      '4lw.commands.whitelist=*',
    ];
    writeFileSync(file('zoo.cfg'), `${lines.join('\n')}\n`);
    const server = { id: 'guarded', client, folder, url: `https://127.0.0.1:${http}/` };
    this.launch(server);
    await eventually(async () => /Mode: /.test(await word(client, 'srvr')), 'a server with TLS serves');
    const origin = server.url.slice(0, -1);
    const clientCertificates = [{ origin, certPath: file('operator.pem'), keyPath: file('operator.key') }];
    return { server, options: { ignoreHTTPSErrors: true, clientCertificates } };
  }

  /** A server of its own behind nginx, configured as docs/console.md describes. Of nginx's two names, it knows only `name`. */
  async proxied(name, otherName) {
    const folder = join(this.folder, 'proxied');
    mkdirSync(folder);
    const file = (name) => join(folder, name);
    const [client, http, proxyPort] = freePorts(3);
    const lines = [
      `dataDir=${folder}`,
      `clientPort=${client}`,
      'clientPortAddress=127.0.0.1',
      'admin.serverAddress=127.0.0.1',
      `admin.serverPort=${http}`,
      'api.access=all',
      `admin.hostNames=${name}`,
      `DigestAuthenticationProvider.superDigest=${SUPER}`,
    ];
    writeFileSync(file('zoo.cfg'), `${lines.join('\n')}\n`);
    const server = { id: 'proxied', client, folder, url: `http://${name}:${proxyPort}/` };
    this.launch(server);
    const manual = readFileSync(join(repo, 'docs/console.md'), 'utf8');
    const location = /```nginx\n(.*?)```/s.exec(manual)[1].replace('zk1:8080', `127.0.0.1:${http}`);
    const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((kind) => `${kind}_temp_path ${file(kind)};`);
    // Without a master process, one signal stops all of nginx.
    const config = `daemon off; master_process off; pid ${file('nginx.pid')}; events {}
      http { access_log off; ${temporary.join(' ')}
        server { listen 127.0.0.1:${proxyPort}; server_name ${name} ${otherName}; ${location} } }`;
    writeFileSync(file('nginx.conf'), config);
    const proxy = launch(process.env.NGINX ?? '/usr/sbin/nginx', ['-e', 'stderr', '-c', file('nginx.conf')], 2);
    const isUp = async () => (await fetch(`http://127.0.0.1:${http}/commands/ruok`).catch(() => null))?.ok;
    await eventually(async () => (await isUp()) && (await word(proxyPort, '?\r\n')), 'nginx and its server respond');
    await eventually(async () => /Mode: /.test(await word(client, 'srvr')), 'the server behind nginx serves');
    return { server, proxy };
  }

  log(member) {
    const file = join(member.folder, 'server.log');
    return existsSync(file) ? readFileSync(file, 'utf8').trim().split('\n').slice(-15) : [];
  }

  async end() {
    await Promise.all([...children].map((child) => end(child, 'SIGKILL')));
    if (!process.env.KEEP) rmSync(this.folder, { recursive: true, force: true });
  }
}

/** The answer to a four-letter word, empty when there is none. */
function word(port, text) {
  return new Promise((done) => {
    let answer = '';
    const socket = connect(port, '127.0.0.1', () => socket.end(text));
    socket.setTimeout(2000, () => socket.destroy());
    socket.on('data', (chunk) => {
      answer += chunk;
    });
    socket.on('error', () => {});
    socket.on('close', () => done(answer));
  });
}
