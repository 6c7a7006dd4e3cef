// The pictures of README.md and docs/guides/console.md, taken of an ensemble with something to do.
import { control, DEADLINE_MS, end, eventually } from './ensemble.mjs';

const folder = new URL('../../../docs/images/', import.meta.url).pathname;

/** What the charts need to have lines. */
const LOAD_MS = 25_000;

export async function shoot(ensemble, home, visit) {
  ensemble.shell([
    'create /services',
    'create /locks/deploy',
    'create /app/leader',
    `create /app/state '{"epoch":7}'`,
    `set /app/config '{"color":"blue","limits":{"rate":100,"burst":20}}'`,
    `set /app/config '{"color":"blue","limits":{"rate":250,"burst":20}}'`,
  ]);
  for (const id of ['build-1', 'build-2', 'build-3']) {
    ensemble.lock('/locks/deploy', id);
    await listed(ensemble, '/locks/deploy', id);
  }
  for (const id of ['billing-a', 'billing-b']) {
    ensemble.run('elect', '--id', id, '/app/leader', '--', 'sleep', '1000');
    await listed(ensemble, '/app/leader', id);
  }
  for (const port of ['8443', '8444']) ensemble.run('register', '--port', port, '--address', '10.0.0.5', '/services/billing');

  const take = async (name, hash, options, prepare) => {
    const { page, open, logIn } = await visit(options);
    page.setDefaultTimeout(DEADLINE_MS);
    await open(hash);
    await prepare?.({ page, logIn });
    await page.waitForFunction(() => !document.querySelector('[aria-busy]'));
    await page.screenshot({ path: `${folder}${name}.png` });
    await page.close();
  };
  const wide = { viewport: { width: 1200, height: 720 } };
  const dark = { ...wide, colorScheme: 'dark' };
  await take('tree', '#/tree/app/config?show=history', dark, ({ page }) => page.getByText('"rate": 250').first().waitFor());
  await take('recipes', '#/recipes', wide, ({ page }) => page.getByText('billing-b').waitFor());

  const load = ensemble.load(home);
  await take('overview', '#/', wide, ({ page }) => page.waitForTimeout(LOAD_MS));
  await take('charts', '#/charts', wide, ({ page }) => page.getByRole('img', { name: 'Read latency' }).waitFor());
  await end(load);
  ensemble.reload(home, '--set', 'maxClientCnxns=200');
  await control('kill', await ensemble.leader());
  await ensemble.leader();
  const warned = ({ page }) => page.locator('tr.down').waitFor();
  await take('phone', '#/', { viewport: { width: 390, height: 720 }, colorScheme: 'dark' }, warned);
  await take('members', '#/members', { viewport: { width: 1200, height: 920 } }, warned);
}

/** Waits until a host stands in a line, so that the next one comes after. */
const listed = (ensemble, path, id) =>
  eventually(() => {
    const names = /\[(.*)\]/.exec(ensemble.shell([`ls ${path}`]))?.[1] ?? '';
    return names.split(', ').some((name) => name && ensemble.shell([`get ${path}/${name}`]).includes(id));
  }, `${id} at ${path}`);
