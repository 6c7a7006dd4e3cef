// Drives the console in a browser, against an ensemble of three that loses and regains members.
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { gunzipSync } from 'node:zlib';
import { control, DEADLINE_MS, Ensemble, end, eventually, SERVERS } from './ensemble.mjs';
import { shoot } from './shots.mjs';

const require = createRequire(new URL('../../../console/package.json', import.meta.url));
const { chromium } = require('playwright-core');
const axe = readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8');

/** Without them Chromium looks for hosts of its makers. */
const QUIET = [
  '--disable-gpu',
  '--disable-quic',
  '--no-first-run',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
];

/** Host names of the reverse proxy. The browser resolves them to the loopback address. */
const PROXY_NAMES = SERVERS.proxied.names;
const RESOLVER_RULES = `--host-resolver-rules=${PROXY_NAMES.map((name) => `MAP ${name} 127.0.0.1`).join(',')}`;

const require_ = (condition, what) => {
  if (!condition) throw new Error(what);
};
const same = (got, want, what) =>
  require_(JSON.stringify(got) === JSON.stringify(want), `${what}: got ${JSON.stringify(got)}, want ${JSON.stringify(want)}`);

/** It would run if any page made HTML of it. */
const BAD = '<img src=x onerror=alert(1)>';
const TURNED = 'evil\u202egnp.exe';

const SAMPLED = Boolean(process.env.INTEROP_SAMPLE);

const WIDTH = SAMPLED ? 20_000 : 100_000;
/** Nodes of one transaction, which has less than `jute.maxbuffer`. */
const TOGETHER = 5000;

const address = (...names) => `#/tree/${names.map(encodeURIComponent).join('/')}`;

export const VIEWS = {
  overview: '#/',
  tree: address('app', 'config'),
  directory: address('app'),
  acl: `${address('app', 'config')}?show=acl`,
  history: `${address('app', 'config')}?show=history`,
  deleted: address('app', 'retired'),
  sessions: '#/sessions',
  members: '#/members',
  charts: '#/charts',
  recipes: '#/recipes',
  backups: '#/backups',
  links: '#/links',
};

/** Both colours, and both widths: a phone and a desk. */
const LOOKS = [
  ['dark', 360],
  ['light', 1440],
];

/** Nodes that the checks need, made by other clients. */
function plant(ensemble) {
  ensemble.shell([
    'create /app',
    `create /app/config '{"color":"green","limits":{"rate":100,"burst":20},"id":12345678901234567890}'`,
    "create /app/motd 'hello'",
    `create '/app/${BAD}' '<b>bold</b>'`,
    `create '/app/${TURNED}' x`,
    'create /app/jobs',
    'create /app/retired old',
    'delete /app/retired',
    'create /locks',
    'create /many',
  ]);
}

const memberRow = (page, { id }) => page.getByRole('row').filter({ hasText: `#${id} ` });
const timelineEntry = (page, hasText) => page.getByRole('list', { name: 'Timeline' }).getByRole('listitem').filter({ hasText });

/** Only this login reaches the session history of the other members. */
async function logInAsAdministrator(page) {
  await page.locator('header').getByRole('button', { name: 'Log in' }).click();
  await page.getByRole('button', { name: 'Use an administrator secret' }).click();
  await page.getByLabel('Administrator secret').fill(SERVERS.secret);
  await page.keyboard.press('Enter');
  await page.getByRole('button', { name: 'Log out' }).waitFor();
}

const CHECKS = {
  'the overview reports a healthy ensemble': async ({ open, page }) => {
    await open('#/');
    await page.getByRole('heading', { name: 'Healthy' }).waitFor();
    same(await page.getByRole('table', { name: '' }).getByText('leader', { exact: false }).count(), 1, 'leaders');
  },

  'the overview and the sessions show the traffic of another member': async ({ open, page, ensemble, leader }) => {
    const load = ensemble.load(leader);
    const isBusy = async (cells) => (await cells.allTextContents()).some((text) => /\d\d/.test(text));
    await page.getByRole('region', { name: 'Busiest paths' }).getByText('/orders').first().waitFor();
    await eventually(() => isBusy(page.locator('.tile', { hasText: 'Requests/s' }).locator('.tile-value')), 'the total rate');
    await open('#/sessions');
    await eventually(
      () => isBusy(page.getByRole('region', { name: 'Sessions' }).locator('[data-label="Requests/s"]')),
      'a busy session',
    );
    await end(load);
  },

  'an administrator logs in with a secret': async ({ page }) => {
    await page.locator('header').getByRole('button', { name: 'Log in' }).click();
    await page.getByRole('button', { name: 'Use an administrator secret' }).click();
    const field = page.getByLabel('Administrator secret');
    await field.fill('0'.repeat(32));
    await field.press('Enter');
    await page.getByText('does not accept this secret').waitFor();
    await field.fill(SERVERS.secret);
    await field.press('Enter');
    await page.locator('.identity').getByText('administrator ops').waitFor();
  },

  'an operator without access sees how to log in': async ({ another, home }) => {
    const tls = SERVERS.initialised;
    await eventually(async () => (await fetch(`${tls.url}readyz`).catch(() => undefined))?.ok, 'the TLS ensemble serves');
    for (const [server, extraHTTPHeaders, cause] of [
      [tls, {}, 'requires a client certificate'],
      [{ ...home, secret: SERVERS.secret }, { 'X-Forwarded-For': '192.0.2.1' }, 'other machines'],
    ]) {
      const { page, wrong } = await another(server, { extraHTTPHeaders, viewport: { width: 390, height: 800 } });
      const notice = page.getByRole('alert').filter({ hasText: cause });
      await notice.getByText('admin.token').waitFor();
      await page.getByText('This server serves as').waitFor();
      same(await page.locator('.error').count(), 0, 'errors');
      await notice.getByRole('button', { name: 'Log in' }).click();
      await page.getByLabel('Administrator secret').fill(server.secret);
      await page.keyboard.press('Enter');
      await page.getByRole('region', { name: 'Members' }).getByText('leader').waitFor();
      if (server === tls) {
        // The login has opened a session, so this server has a client to rank.
        await page.getByRole('heading', { name: 'Traffic of this server' }).waitFor();
        await page.getByRole('region', { name: 'Busiest clients' }).waitFor();
      }
      await page.getByRole('button', { name: 'Log out' }).click();
      await notice.waitFor();
      same(wrong, [], 'what the page must not do');
      await page.close();
    }
  },

  'the overview has the headroom of each member': async ({ page, ensemble, leader, home }) => {
    ensemble.reload(leader, '--local', '--set', 'maxTreeBytes=500000000');
    ensemble.reload(home, '--local', '--set', 'maxTreeBytes=0');
    await memberRow(page, leader).getByText('0% of 500 MB').waitFor();
    await memberRow(page, home).getByText('no limit').waitFor();
    same(
      await page
        .locator('[data-label="Free disk"]')
        .getByText(/\d [MGT]B$/)
        .count(),
      3,
      'known disks',
    );
  },

  'the timeline has repairs, and changes of settings and members': async ({ open, page, ensemble, leader }) => {
    const reported = (title, by = 'servers 1, 2, 3') =>
      timelineEntry(page, title).getByText(`reported by ${by}`).first().waitFor();
    const reconfig = (change) => ensemble.shell(['addauth digest super:secret', `reconfig ${change}`]);
    await control('lose_file', leader);
    ensemble.reload(leader, '--set', 'maxCnxns=5000');
    ensemble.reload(leader, '--local', '--set', 'log.level=info');
    reconfig(`-add server.4=${SERVERS.observer}`);
    await open('#/members');
    try {
      await reported('member added: server.4', 'server');
      await memberRow(page, { id: 4 }).getByText('since an unknown time').waitFor();
      await page.getByText('The events of server 4 are unknown').waitFor();
    } finally {
      reconfig('-remove 4');
    }
    await reported('member removed: server.4', 'server');
    await reported('setting changed: maxCnxns');
    same(await timelineEntry(page, 'maxCnxns').count(), 1, 'entries for one change');
    await reported('setting changed: log.level', `server ${leader.id}`);
    await timelineEntry(page, `files repaired: server ${leader.id}`).waitFor();
  },

  'the tree has current child counts, also beyond its first page': async ({ open, page, ensemble }) => {
    const nodes = Array.from({ length: 250 }, (_, at) => `/app/jobs/j${100 + at}`);
    const body = JSON.stringify([...nodes, '/app/jobs/j348/a'].map((path) => ({ op: 'create', path })));
    await page.evaluate((body) => fetch('v1/multi', { method: 'POST', body }), body);
    const counted = (name, title) => page.getByRole('treeitem', { name }).getByTitle(title, { exact: true });
    await open(address('app', 'motd'));
    await counted('jobs', '250 children').waitFor();
    await page.getByRole('treeitem', { name: 'jobs' }).locator('.turn').click();
    await eventually(async () => {
      await page.getByRole('tree').evaluate((tree) => tree.scrollTo(0, tree.scrollHeight));
      return counted('j348', '1 child').count();
    }, 'a count on the second page');
    ensemble.shell(['create /app/jobs/j348/b']);
    await counted('j348', '2 children').waitFor();
  },

  'nodes are found by mouse, by search and by address': async ({ open, page }) => {
    await open('#/tree');
    await page.getByRole('treeitem', { name: 'app' }).locator('.turn').click();
    await page.getByRole('treeitem', { name: 'motd' }).click();
    await page.getByText('hello', { exact: true }).waitFor();
    require_(page.url().endsWith('#/tree/app/motd'), page.url());
    await page.getByRole('searchbox', { name: 'Search nodes' }).fill('conf');
    await page.keyboard.press('Enter');
    await page.getByRole('link', { name: '/app/config' }).click();
    await page.getByText('"color": "green"').waitFor();
    same(await page.locator('.json-key').first().textContent(), '"color"', 'the first highlighted key');
    // A number that JavaScript would round stays as it is.
    await page.getByText('12345678901234567890').waitFor();
    await page.goBack();
    await page.getByText('hello', { exact: true }).waitFor();
  },

  'names of nodes are text': async ({ open, page }) => {
    await open(address('app', BAD));
    await page.getByRole('treeitem', { name: BAD }).waitFor();
    await page.getByText('<b>bold</b>').waitFor();
    same(await page.locator('img[src=x], b:text-is("bold")').count(), 0, 'elements made of text');
    await page.getByRole('treeitem', { name: 'evil\\u{202e}gnp.exe' }).waitFor();
  },

  'without a login nothing can be changed': async ({ open, page }) => {
    await open(address('app', 'motd'));
    await page.getByText('hello', { exact: true }).waitFor();
    same(await page.getByRole('button', { name: /Edit|Delete|New child/ }).count(), 0, 'buttons that change something');
  },

  'a conflict shows both texts': async ({ open, page, ensemble, logIn }) => {
    await open(address('app', 'motd'));
    await logIn();
    await page.getByRole('button', { name: 'Edit' }).click();
    await page.getByLabel('Data').fill('mine\r\nin two lines');
    ensemble.shell(['set /app/motd theirs']);
    await page.getByRole('button', { name: 'Save' }).click();
    await page.getByRole('heading', { name: 'Another client changed this node' }).waitFor();
    same(await page.getByLabel('Yours').inputValue(), 'mine\nin two lines', 'own text');
    same(await page.getByLabel('On the server').inputValue(), 'theirs', 'other text');
    await page.getByRole('button', { name: 'Overwrite version 1' }).click();
    await page.getByRole('region', { name: 'Data' }).getByText('in two lines').waitFor();
    require_(ensemble.shell(['get /app/motd']).includes('mine\nin two lines'), 'the server has another text');
  },

  'a text outlives its node, and is not written over the next one': async ({ open, page, ensemble, logIn }) => {
    ensemble.shell(['create /app/again old']);
    await open(address('app', 'again'));
    await logIn();
    await page.getByRole('button', { name: 'Edit' }).click();
    await page.getByLabel('Data').fill('mine');
    ensemble.shell(['delete /app/again']);
    const gone = page.getByText('This node has been deleted.');
    await gone.waitFor();
    same(await page.getByLabel('Data').inputValue(), 'mine', 'the text without its node');
    ensemble.shell(['create /app/again new']);
    await gone.waitFor({ state: 'detached' });
    await page.getByRole('button', { name: 'Save' }).click();
    await page.getByText('It was deleted and recreated while you were editing.').waitFor();
    same(await page.getByLabel('On the server').inputValue(), 'new', 'the text of the other node');
  },

  'after a logout nothing is left that only the login could read': async ({ open, page, ensemble, logIn }) => {
    ensemble.shell(['addauth digest reader:word', "create /app/secret 'only for few' auth::cdrwa"]);
    await open(address('app', 'secret'));
    await logIn();
    await page.getByText('only for few').waitFor();
    await page.getByRole('button', { name: 'Log out' }).click();
    const denied = page.getByRole('alert').filter({ hasText: 'Permission denied' });
    await denied.waitFor();
    same(await page.getByText('only for few').count(), 0, 'places with the secret');
    await denied.getByRole('button', { name: 'Log in' }).click();
    await page.getByRole('dialog', { name: 'Log in' }).waitFor();
  },

  'a certificate is a login': async ({ ensemble, another }) => {
    const server = SERVERS.guarded;
    const options = { ignoreHTTPSErrors: true, clientCertificates: [server.certificate] };
    const { page, open, wrong } = await another(server, options);
    await page.locator('.identity', { hasText: 'super user' }).waitFor();
    await open('#/tree/');
    await page.getByRole('button', { name: 'New child' }).click();
    await page.getByLabel('Name', { exact: true }).fill('by-certificate');
    await page.getByRole('button', { name: 'Create' }).click();
    await page.locator('h1', { hasText: '/by-certificate' }).waitFor();
    const program = ensemble.lockAt(server, '/held');
    await open('#/recipes');
    await page.locator('.recipe', { hasText: '/held' }).locator('.holds a').click();
    await page.getByRole('button', { name: 'Close session' }).click();
    await page.getByRole('dialog').getByRole('button', { name: 'Close session' }).click();
    await eventually(() => program.exitCode !== null || program.signalCode !== null, 'the program has lost its lock');
    same(wrong, [], 'what the page must not do');
    await page.close();
  },

  'it works behind nginx under another host name': async ({ ensemble, another }) => {
    const server = SERVERS.proxied;
    const shell = (line) => ensemble.shell([line], `127.0.0.1:${server.client}`);
    const { page, open, logIn, wrong } = await another(server);
    await logIn();
    await open('#/tree/');
    await page.getByRole('button', { name: 'New child' }).click();
    await page.getByLabel('Name', { exact: true }).fill('by-proxy');
    await page.getByRole('button', { name: 'Create' }).click();
    await page.locator('h1', { hasText: '/by-proxy' }).waitFor();
    shell('set /by-proxy live-update');
    await page.getByText('live-update', { exact: true }).waitFor();
    same(wrong, [], 'what the page must not do');
    await page.goto(server.url.replace(...PROXY_NAMES));
    await page.getByText('admin.hostNames').first().waitFor();
    await page.close();
  },

  'links are shown, and what is closed': async ({ open, page, ensemble }) => {
    await open('#/links');
    await page.getByText('No replication links').waitFor();
    same(await page.locator('.warning, .error').count(), 0, 'warnings in an empty view');
    const state = (more) => `'${JSON.stringify({ version: 1, from: 'c0ffee', map: { '/a': '/app' }, applied: 12, ...more })}'`;
    ensemble.shell([
      'create /zooid',
      'create /zooid/links',
      `create /zooid/links/berlin ${state({ place: '0x9', head: '0x9', conflicts: { missing: 2 } })}`,
      `create /zooid/links/oslo ${state({ place: '0x7', head: '0x9', time: 1000, heard: 4000 })}`,
      `create /zooid/links/riga ${state({ place: '0x9', head: '0x9', sourceHeard: 1000, heard: 21000 })}`,
      'create /zooid/links/rome',
      'create /zooid/links/rome/end',
      'addauth digest super:secret',
      'create /zooid/closed /app/jobs',
    ]);
    const card = (name) => page.locator('.link', { hasText: name });
    await card('berlin').getByText('2 conflicts').waitFor();
    await card('berlin').getByText('running').waitFor();
    await card('oslo').getByText('3 s', { exact: true }).waitFor();
    await card('riga').getByText('source unreachable').waitFor();
    await card('riga').getByText('20 s', { exact: true }).waitFor();
    await card('rome').getByText('stopped').waitFor();
    await page.getByRole('region', { name: 'Write-fenced subtrees' }).getByRole('link', { name: '/app/jobs' }).waitFor();
    await open('#/');
    await page.locator('.findings li', { hasText: 'write fence' }).waitFor();
    ensemble.shell(['addauth digest super:secret', 'delete /zooid/closed']);
  },

  'charts have percentiles of reads and writes': async ({ open, page, ensemble, home }) => {
    const load = ensemble.load(home);
    await open('#/charts');
    for (const name of ['Read latency', 'Write latency', 'Log write latency']) {
      const chart = page.getByRole('figure').filter({ has: page.getByRole('heading', { name, exact: true }) });
      await chart.getByText(/p99 \d.* [µm]?s$/).waitFor();
    }
    await page.getByRole('region', { name: 'Subtrees by cost' }).getByText('/orders').first().waitFor();
    await page.getByRole('region', { name: 'Clients by cost' }).getByText('127.0.0.1').waitFor();
    await page.getByRole('region', { name: 'Busiest paths' }).getByText('/orders').first().waitFor();
    await end(load);
  },

  'charts start filled': async ({ open, page, home }) => {
    const history = async () => (await fetch(`${home.url}v1/metrics/history`)).json();
    await eventually(async () => (await history()).samples.length >= 3, 'the server has a history');
    // Without a second scrape, the line can only come from the history.
    let scrapes = 0;
    await page.goto('about:blank');
    await page.route(/\/metrics\?(?!.*subtree_)/, (route) => (scrapes++ === 0 ? route.continue() : route.abort()));
    await page.goto(home.url);
    await open('#/charts');
    const line = await page.getByRole('img', { name: 'Outstanding requests' }).locator('path').getAttribute('d');
    require_(new Set(line.split(/[ML]/).filter(Boolean)).size >= 3, `the line has too few points: ${line}`);
  },

  'clients of other members have an address': async ({ open, page, ensemble, home }) => {
    const other = ensemble.members.find((member) => member !== home);
    const program = ensemble.lockAt(other, '/locks/remote');
    await open('#/recipes?below=/locks/remote');
    const holder = page.locator('.recipe .holds');
    await holder.getByText(/127\.0\.0\.1:\d+/).waitFor();
    const id = (await holder.locator('a').getAttribute('href')).split('/').at(-1);
    await open('#/sessions');
    const row = page.getByRole('row').filter({ hasText: id });
    await row.getByText(/127\.0\.0\.1:\d+/).waitFor();
    same(await row.locator('[data-label=Server]').textContent(), `${other.id}`, 'its server');
    await end(program);
  },

  'the member table fits a phone': async ({ open, page }) => {
    await page.setViewportSize({ width: 390, height: 800 });
    await open('#/members');
    const table = page.getByRole('region', { name: 'Members' });
    same(await table.evaluate((box) => box.scrollWidth - box.clientWidth), 0, 'pixels off the screen');
    const lines = (element) => element.offsetHeight / Number.parseFloat(getComputedStyle(element).lineHeight);
    same(Math.round(await table.locator('.address').first().evaluate(lines)), 1, 'lines of an address');
  },

  'a lock changes hands': async ({ open, page, ensemble }) => {
    const first = ensemble.lock('/locks/deploy', 'host-1');
    await open('#/recipes?below=/locks');
    const card = page.locator('.recipe', { hasText: '/locks/deploy' });
    await card.getByText('holder').waitFor();
    const holder = await card.locator('.holds a').getAttribute('href');
    const second = ensemble.lock('/locks/deploy', 'host-2');
    await card.getByText('waiting').waitFor();
    await end(first);
    await eventually(async () => {
      const now = card.locator('.holds a');
      return (await now.count()) === 1 && (await now.getAttribute('href')) !== holder;
    }, 'the page shows the other holder');
    await card.locator('.holds a').click();
    await page.getByRole('link', { name: '/locks/deploy', exact: true }).waitFor();
    const nodes = page.locator('.card', { hasText: 'Ephemeral nodes' });
    await nodes
      .getByRole('link', { name: /^.locks.deploy./ })
      .first()
      .waitFor();
    await end(second);
  },

  'an ACL is edited, and the history shows it': async ({ open, page, ensemble, logIn }) => {
    ensemble.shell(['create /app/rights old', 'set /app/rights new']);
    await open(`${address('app', 'rights')}?show=acl`);
    await logIn();
    await page.getByRole('button', { name: 'Edit ACL' }).click();
    await page.getByRole('checkbox', { name: 'write' }).uncheck();
    await page.getByRole('button', { name: 'Save' }).click();
    await page.getByRole('button', { name: 'Edit ACL' }).waitFor();
    require_(/'world,'anyone\n: cdra/.test(ensemble.shell(['getAcl /app/rights'])), 'the ACL has another entry');
    await page.getByRole('link', { name: 'History' }).click();
    const past = page.locator('.history li');
    await past.nth(2).waitFor();
    same(await past.locator('.badge').allTextContents(), ['• acl', '• set', '✓ create'], 'what was done to the node');
    await past.nth(1).getByText('removed: ').waitFor({ state: 'attached' });
  },

  'a deleted node shows its client and the command that restores it': async ({ open, page, ensemble, leader }) => {
    // The page belongs to a follower, which has not served this client.
    const login = `addauth digest '${BAD}${TURNED}:word'`;
    ensemble.shell([login, 'create /app/lost precious', 'delete /app/lost'], `127.0.0.1:${leader.client}`);
    await open(address('app', 'lost'));
    const deletion = page.locator('.history li').first();
    await deletion.getByText('delete').waitFor();
    same(await page.locator('.client').count(), 0, 'clients that an anonymous user sees');
    await deletion.getByRole('link').click();
    await page.getByText('Only an administrator may see who held this session').waitFor();
    await logInAsAdministrator(page);
    const name = `digest:${BAD}evil\\u{202e}gnp.exe`;
    const history = page.getByRole('region', { name: 'Session history' });
    await history.locator('.badge', { hasText: 'ended' }).waitFor();
    await history.locator('.client', { hasText: name }).waitFor();
    await page.goBack();
    await deletion.locator('.client', { hasText: name }).waitFor();
    const command = await page.getByRole('region', { name: 'Restore' }).locator('pre').textContent();
    ensemble.administer(leader, ...command.split(' ').slice(1, -2));
    await page.getByRole('region', { name: 'Data' }).getByText('precious').waitFor();
  },

  'only an administrator sees the history below a deleted parent': async ({ open, page, ensemble }) => {
    ensemble.shell(['create /app/former', 'create /app/former/child', 'deleteall /app/former']);
    await open(address('app', 'former', 'child'));
    await page.getByText('No earlier node of this name is visible to you.').waitFor();
    await logInAsAdministrator(page);
    await page.getByRole('region', { name: 'Restore' }).waitFor();
    await page.evaluate((hash) => location.assign(hash), `${address('app')}?show=history`);
    await page.getByRole('heading', { name: 'History' }).waitFor({ state: 'hidden' });
    await page.getByRole('button', { name: 'Deleted nodes below' }).click();
    await page.getByRole('region', { name: 'Deleted nodes' }).getByRole('link', { name: '/app/former/child' }).waitFor();
  },

  'an ephemeral node leads to its session, also after that has ended': async ({ open, page, ensemble }) => {
    const program = ensemble.lock('/locks/brief', 'host-5');
    await open('#/recipes?below=/locks');
    await logInAsAdministrator(page);
    await page.locator('.recipe', { hasText: '/locks/brief' }).locator('.holds a').click();
    await page.locator('.card', { hasText: 'Ephemeral nodes' }).getByRole('link').first().click();
    await page.locator('.facts div', { hasText: 'Ephemeral owner' }).getByRole('link').click();
    const history = page.getByRole('region', { name: 'Session history' });
    await history.locator('.badge', { hasText: 'live' }).waitFor();
    await page.goBack();
    program.kill('SIGKILL');
    await page.getByRole('link', { name: 'its session' }).click();
    await history.locator('.badge', { hasText: 'ended' }).waitFor();
    await history.locator('.client', { hasText: '127.0.0.1:' }).waitFor();
  },

  'elections, queues and services are recognised': async ({ open, page, ensemble }) => {
    ensemble.shell(['create /made', 'create /made/queue', 'create -s /made/queue/qn- "first job"', 'create /made/leader']);
    const programs = [
      ensemble.run('elect', '--id', 'host-4', '/made/leader', '--', 'sleep', '1000'),
      ensemble.run('register', '--port', '8443', '--address', '10.0.0.5', '/made/billing'),
    ];
    await open('#/recipes?below=/made');
    const card = (name) => page.locator('.recipe', { hasText: name });
    await card('/made/leader').locator('.badge', { hasText: 'leader' }).waitFor();
    await card('/made/leader').getByText('host-4').waitFor();
    await card('/made/queue').getByText('first job').waitFor();
    await card('/made/billing').getByText('10.0.0.5:8443').waitFor();
    await Promise.all(programs.map((program) => end(program)));
  },

  'a session ends after a question': async ({ open, page, ensemble, logIn }) => {
    const program = ensemble.lock('/locks/ended', 'host-3');
    await open('#/recipes?below=/locks');
    await page.locator('.recipe', { hasText: '/locks/ended' }).locator('.holds a').click();
    await logIn();
    await page.getByRole('button', { name: 'Close session' }).click();
    await page.getByRole('dialog').getByRole('button', { name: 'Close session' }).click();
    await page.getByRole('heading', { name: 'Sessions', exact: true }).waitFor();
    await eventually(() => program.exitCode !== null || program.signalCode !== null, 'the program has lost its lock');
  },

  'a node shows the subtree ACL that covers it': async ({ open, page, ensemble }) => {
    ensemble.shell(['create /tenant', 'create /tenant/config']);
    const change = (...words) => ensemble.administer(ensemble.members[0], 'subtree-acl', ...words);
    change('set', '/tenant', 'ip:192.0.2.0/24:cdrwa', '--trial');
    await open(address('tenant', 'config'));
    await page.getByText('is on trial here: ip:192.0.2.0/24:cdrwa').waitFor();
    change('remove', '/tenant');
  },

  'the overview shows the usage of each tenant': async ({ page, ensemble }) => {
    const [full, odd] = ['/teams/full', `/teams/${BAD}`];
    ensemble.shell(['create /teams', `create ${full}`, `create ${full}/1 abc`, `create '${odd}'`, `setquota -n 2 ${full}`]);
    const change = (...words) => ensemble.administer(ensemble.members[0], 'subtree-acl', ...words);
    change('set', odd, 'ip:192.0.2.0/24:cdrwa', '--trial');
    const row = (hasText) => page.getByRole('region', { name: 'Usage by subtree' }).getByRole('row').filter({ hasText });
    await row(full).getByText('2 of 2').waitFor();
    await row(full).getByText('100%').waitFor();
    await row(odd).locator('[data-label="Nodes"]').getByText('1').waitFor();
    await row(odd).locator('[data-label="Requests/s"]').getByText('0').waitFor();
    change('remove', odd);
    ensemble.shell([`delquota ${full}`]);
  },

  'a restore is previewed': async ({ open, page, ensemble }) => {
    await open('#/backups');
    const point = page.getByRole('link', { name: 'Preview' }).last();
    await point.waitFor();
    ensemble.shell(['create /app/later 1']);
    await point.click();
    const preview = page.getByRole('region', { name: 'Preview' });
    await preview.getByText(/\d to delete$/).waitFor();
    await preview.getByText('Nothing was changed').waitFor();
    require_(ensemble.shell(['get /app/later']).includes('1'), 'the preview changed something');
  },

  'a node with very many children is as quick as others': async ({ open, page }) => {
    const name = (at) => `n${String(at).padStart(6, '0')}`;
    for (let at = 0; at < WIDTH; at += TOGETHER) {
      const nodes = Array.from({ length: TOGETHER }, (_, more) => ({ op: 'create', path: `/many/${name(at + more)}` }));
      const body = JSON.stringify(nodes);
      const status = await page.evaluate(async (body) => (await fetch('v1/multi', { method: 'POST', body })).status, body);
      same(status, 200, 'the status of a transaction that creates nodes');
    }
    await open(address('many'));
    const listed = (at) =>
      page
        .getByRole('region', { name: 'Children' })
        .getByRole('link', { name: name(at) })
        .waitFor();
    await listed(0);
    await page.getByRole('button', { name: 'Next' }).click();
    await listed(50);
    await page.getByRole('searchbox', { name: 'Filter children' }).fill(name(WIDTH - 1));
    await listed(WIDTH - 1);
    await page.getByRole('tree').focus();
    await page.keyboard.press('ArrowRight');
    await page.getByRole('treeitem', { name: name(0) }).waitFor();
    await page.getByRole('searchbox', { name: 'Search nodes' }).fill(name(WIDTH / 2));
    await page.keyboard.press('Enter');
    await page.getByRole('link', { name: `/many/${name(WIDTH / 2)}` }).click();
    await page.getByRole('button', { name: 'Back to the tree' }).click();
    await page.getByRole('tree').focus();
    await page.keyboard.press('End');
    await page.getByRole('treeitem', { name: 'zookeeper', selected: true }).waitFor();
    const top = await page.evaluate(async () => (await (await fetch('v1/children/')).json()).children);
    for (const node of top) if (node.name > 'many') await page.keyboard.press('ArrowUp');
    await page.getByRole('treeitem', { name: name(WIDTH - 1), selected: true }).waitFor();
    for (let at = 0; at < 9; at++) await page.keyboard.press('ArrowUp');
    await page.getByRole('treeitem', { name: name(WIDTH - 10), selected: true }).waitFor();
    const drawn = await page.getByRole('treeitem').count();
    require_(drawn < 100, `${drawn} rows are drawn`);
  },

  'keys alone are enough': async ({ open, page, logIn }) => {
    await open('#/');
    await logIn(true);
    await page.keyboard.press('g');
    await page.keyboard.press('t');
    await page.getByRole('tree').waitFor();
    await page.keyboard.press('/');
    await page.keyboard.type('/app/motd');
    await page.keyboard.press('Enter');
    await page.locator('h1', { hasText: '/app/motd' }).waitFor();
    // The arrow keys move among the rows that are loaded.
    await page.getByRole('treeitem', { name: 'config' }).waitFor();
    await page.keyboard.press('Tab');
    same(await page.evaluate(() => document.activeElement.getAttribute('role')), 'tree', 'where Tab leads from the search');
    await page.keyboard.press('ArrowUp');
    await page.keyboard.press('ArrowDown');
    await page.getByRole('button', { name: 'Edit' }).waitFor();
    await page.keyboard.press('e');
    await page.getByRole('textbox', { name: 'Data' }).waitFor();
    await page.keyboard.press('Control+A');
    await page.keyboard.type('by keys');
    await page.keyboard.press('Tab');
    await page.keyboard.press('Tab');
    await page.keyboard.press('Enter');
    await page.getByRole('region', { name: 'Data' }).getByText('by keys').waitFor();
    await page.keyboard.press('?');
    await page.getByRole('dialog', { name: 'Keyboard shortcuts' }).waitFor();
    await page.keyboard.press('Escape');
    same(await page.getByRole('dialog').count(), 0, 'windows');
  },

  'a key takes full effect before the next one': async ({ open, page, logIn }) => {
    await open(address('app', 'motd'));
    await logIn();
    await page.getByRole('treeitem', { name: 'config' }).waitFor();
    // Returns the state that the next input event would find, even if no frame is painted before it.
    const press = (key) =>
      page.evaluate(async (key) => {
        document.activeElement.dispatchEvent(new KeyboardEvent('keydown', { key, bubbles: true }));
        for (let turn = 0; turn < 10; turn++) await Promise.resolve();
        const isModal = document.querySelector('dialog:modal') !== null;
        return { focus: document.activeElement.tagName, isModal, isAborted: window.unanswered?.aborted };
      }, key);
    await page.evaluate(() => {
      const send = window.fetch;
      window.fetch = (url, options) => {
        if (!url.startsWith('v1/nodes/') || url.endsWith('/motd')) return send(url, options);
        window.unanswered = options.signal;
        return new Promise(() => {});
      };
    });
    await page.getByRole('tree').focus();
    await press('ArrowUp');
    await eventually(() => page.evaluate(() => window.unanswered !== undefined), 'the previous node is requested');
    const { isAborted } = await press('ArrowDown');
    await page.getByRole('button', { name: 'Edit' }).waitFor();
    const { isModal } = await press('?');
    await page.getByRole('dialog').getByRole('button', { name: 'Close' }).click();
    await page.getByRole('tree').and(page.locator(':focus')).waitFor();
    const { focus } = await press('e');
    same({ isAborted, isModal, focus }, { isAborted: true, isModal: true, focus: 'TEXTAREA' }, 'the state after each key');
  },

  'axe finds nothing, and nothing is wider than the window': async ({ open, page, logIn }) => {
    await open('#/');
    await logIn();
    await page.evaluate(axe);
    const found = [];
    for (const [colorScheme, width] of SAMPLED ? LOOKS.slice(0, 1) : LOOKS) {
      await page.emulateMedia({ colorScheme });
      await page.setViewportSize({ width, height: 800 });
      for (const [name, hash] of Object.entries(VIEWS)) {
        await open(hash);
        await settle(page);
        const { violations, wide } = await page.evaluate(async () => ({
          violations: (await window.axe.run(document, { resultTypes: ['violations'] })).violations,
          wide: document.documentElement.scrollWidth - innerWidth,
        }));
        const wrong = violations.map(({ id, nodes }) => `${id} at ${nodes[0].target}`);
        if (wide > 0) wrong.push(`${wide} pixels too wide`);
        found.push(...wrong.map((what) => `${name}, ${colorScheme}, ${width}: ${what}`));
      }
    }
    same(found, [], 'violations');
  },

  'a frozen follower is down since it fell silent': async ({ page, ensemble, home, leader }) => {
    const frozen = ensemble.members.find((member) => member !== home && member !== leader);
    await page.getByRole('heading', { name: 'Healthy' }).waitFor();
    const before = Date.now();
    await control('pause', frozen);
    try {
      const since = Date.parse(await page.locator('tr.down time').getAttribute('datetime'));
      require_(before <= since && since <= Date.now(), `down since ${since}, but paused at ${before}`);
      same(await memberRow(page, frozen).getByText('unknown', { exact: true }).count(), 2, 'its unknown memory and disk');
    } finally {
      await control('resume', frozen);
    }
  },

  'the leader dies, and the page shows it': async ({ open, page, ensemble, home, leader }) => {
    await open('#/');
    await page.getByRole('heading', { name: 'Healthy' }).waitFor();
    await control('kill', leader);
    await page.getByRole('heading', { name: 'Degraded' }).waitFor();
    await page.getByText(`server.${leader.id}`).first().waitFor();
    same(await page.locator('tr.down [data-label="Safe to stop"]').textContent(), '–', 'whether a stopped member can stop');
    await open('#/members');
    const next = await ensemble.leader();
    await page.getByText(`leader: server ${next.id}`, { exact: true }).waitFor();
    const elections = page.getByText(/^election took \d+ ms, cause: (?!startup)/);
    await elections.first().waitFor();
    await timelineEntry(page, `down: server ${leader.id}`).waitFor();
    await control('start', leader);
    await timelineEntry(page, 'started').first().getByText(`server ${leader.id}`).waitFor();
    await open('#/');
    await page.getByRole('heading', { name: 'Healthy' }).waitFor();
    await control('kill', home);
    await page.getByText('This server has not responded').waitFor();
    await control('start', home);
    await page.getByText('This server has not responded').waitFor({ state: 'detached' });
  },

  'without a quorum the survivor waits, and its recipes are stale': async ({ open, page, ensemble, home }) => {
    const holder = ensemble.lock('/locks/stale', 'stopped-job');
    await open('#/recipes?below=/locks/stale');
    await page.locator('.holds .good').waitFor();
    const others = ensemble.members.filter((member) => member !== home);
    for (const member of others) await control('kill', member);
    await page.getByText('This server has no leader').waitFor();
    await page.locator('.holds .calm').getByText('last holder').waitFor();
    await open('#/');
    await page.getByRole('row').filter({ hasText: 'this server' }).getByText('is running, but has no leader').waitFor();
    await Promise.all(others.map((member) => control('start', member)));
    await page.getByText('This server has no leader').waitFor({ state: 'detached' });
    await end(holder);
  },

  'a recovering member names the member that it waits for': async ({ open, page, home, leader }) => {
    await open('#/');
    await page.getByRole('heading', { name: 'Healthy' }).waitFor();
    await control('kill', home);
    await control('kill', leader);
    await control('start_empty', home);
    await page.getByText(`no quorum, waiting for server.${leader.id}.`).waitFor();
    await page.locator('code', { hasText: `zooid recover -c zoo.cfg --lost ${leader.id}` }).waitFor();
    const row = (member) => memberRow(page, member);
    await row(home).locator('[data-label=Data]').getByText('recovering').waitFor();
    await row(leader).getByText('awaited').waitFor();
    const status = async (probe) => (await fetch(`${home.url}${probe}`)).status;
    same(await Promise.all(['livez', 'readyz', 'stopz'].map(status)), [200, 503, 503], 'its probes');
    await control('start', leader);
    await page.getByRole('heading', { name: 'Healthy' }).waitFor();
    await row(home).getByText('intact').waitFor();
    same(await page.locator('.findings li').allTextContents(), [], 'findings after the repair');
    await open('#/members');
    await timelineEntry(page, `data recovered: server ${home.id}`).waitFor();
  },
};

/** Until nothing is being read for the first time. */
export const settle = (page) => page.waitForFunction(() => !document.querySelector('[aria-busy]'));

/** The files of the working tree in place of those in the binary. */
function fromDisk(route) {
  const name = new URL(route.request().url()).pathname.split('/').at(-1);
  const isPacked = /\.(js|css)$/.test(name);
  const content = readFileSync(new URL(`../../../console/dist/${name}${isPacked ? '.gz' : ''}`, import.meta.url));
  const types = { js: 'text/javascript', css: 'text/css', svg: 'image/svg+xml' };
  return route.fulfill({ body: isPacked ? gunzipSync(content) : content, contentType: types[name.split('.').at(-1)] });
}

/** A page of one member, which counts what it must not do. */
async function visit(browser, ensemble, home, options) {
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 }, ...options });
  page.setDefaultTimeout(DEADLINE_MS);
  const wrong = [];
  page.on('dialog', (dialog) => {
    wrong.push(`a script ran: ${dialog.message()}`);
    dialog.dismiss();
  });
  page.on('pageerror', (error) => wrong.push(error.message));
  page.on('console', (message) => /Content Security Policy|TrustedHTML/.test(message.text()) && wrong.push(message.text()));
  page.on('request', (request) => {
    if (!request.url().startsWith(home.url) && !request.url().startsWith('blob:'))
      wrong.push(`asks another host: ${request.url()}`);
  });
  if (process.argv.includes('--dist')) await page.route(/\/console\//, fromDisk);
  await page.goto(home.url);
  const open = (hash) => page.evaluate((hash) => location.assign(hash), hash);
  const logIn = async (byKeys) => {
    const button = page.locator('header').getByRole('button', { name: 'Log in' });
    if (await page.getByRole('button', { name: 'Log out' }).count()) return;
    if (byKeys) await button.focus();
    await (byKeys ? page.keyboard.press('Enter') : button.click());
    await page.getByLabel('User name').focus();
    await page.keyboard.type('super');
    await page.keyboard.press('Tab');
    await page.keyboard.type('secret');
    await page.keyboard.press('Enter');
    await page.getByRole('button', { name: 'Log out' }).waitFor();
  };
  const another = (home, options) => visit(browser, ensemble, home, options);
  return { page, open, logIn, another, ensemble, home, wrong };
}

async function main() {
  const words = process.argv.slice(2);
  const wanted = words.filter((word) => !word.startsWith('--'));
  let [passed, failed] = [0, 0];
  const one = async (name, check) => {
    const start = Date.now();
    try {
      await check();
      passed++;
      console.log(`ok ${name}`);
    } catch (error) {
      failed++;
      console.log(`FAIL ${name}: ${String(error.stdout ?? '')}${error.message.split('\n').join(' | ')}`);
    }
    console.log(`# ${name} took ${(Date.now() - start) / 1000} s`);
  };
  if (!words.length) {
    await one('types, linter, and the built files are those of the sources', () =>
      execFileSync('npm', ['run', '--silent', 'check'], { cwd: new URL('../../../console', import.meta.url), encoding: 'utf8' }),
    );
  }
  const ensemble = new Ensemble();
  const browser = await chromium.launch({
    executablePath: process.env.CHROMIUM ?? execFileSync('which', ['chromium'], { encoding: 'utf8' }).trim(),
    args: [...QUIET, RESOLVER_RULES],
  });
  plant(ensemble);
  const screenshots = ({ home, another }) => {
    ensemble.shell([BAD, TURNED].map((name) => `delete '/app/${name}'`));
    return shoot(ensemble, home, (options) => another(home, options));
  };
  for (const [name, check] of Object.entries(words.includes('--shots') ? { screenshots } : CHECKS)) {
    if (wanted.length && !wanted.some((word) => name.includes(word))) continue;
    // The page of a member that stays when the leader is killed.
    const leader = await ensemble.leader();
    const home = ensemble.members.find((member) => member !== leader);
    const visitor = await visit(browser, ensemble, home);
    await one(name, async () => {
      await check({ ...visitor, leader });
      same(visitor.wrong, [], 'what the page must not do');
    });
    await visitor.page.close();
  }
  await browser.close();
  console.log(`${passed} passed, ${failed} failed`);
  process.exitCode = failed ? 1 : 0;
}

await main();
