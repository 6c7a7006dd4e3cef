/** Unit tests that need no browser. `npm run check` runs it. */

import { get, Problem, silence } from './api';
import { areEqual, dataOf, fromHex, hexDigits, isJson, pretty, textOf, tokens, typable } from './bytes';
import { differ } from './diff';
import { backfill, parse, quantile, rate, type Scrape } from './metrics';
import { failed as afterFailure, rest } from './poll';
import { parse as read, toNode } from './route';
import { bytes, duration } from './text';
import { before as hadBefore } from './tree/history';
import { find, type Search } from './tree/search';
import { forget, open, readAll, readOn, refresh, rows } from './tree/store';
import type { HistoryChange } from './types';
import { status } from './views/recipes';
import { took } from './views/series';
import { seek } from './views/sessions';
import { merge } from './views/timeline';

let failed = 0;

function same(got: unknown, want: unknown, what: string) {
  const [left, right] = [JSON.stringify(got), JSON.stringify(want)];
  if (left === right) return;
  failed++;
  console.error(`${what}: got ${left}, want ${right}`);
}

for (const path of ['/', '/a', '/a b/c?d#e', '/100%/%2F', '/<img src=x>', '/é/\u202e/😀']) {
  const { view, parts } = read(toNode(path, { show: 'acl' }));
  same([view, `/${parts.join('/')}`], ['tree', path], 'an address leads to its node');
}
same(read('#/tree/%ff').parts, ['%ff'], 'a broken address');

const json = '{"b":12345678901234567890,"a":[1.0,{}],"t":"x, {y}: \\"z\\"","e":[]}';
same(
  pretty(json),
  '{\n  "b": 12345678901234567890,\n  "a": [\n    1.0,\n    {}\n  ],\n  "t": "x, {y}: \\"z\\"",\n  "e": []\n}',
  'JSON with lines',
);
same(JSON.parse(pretty(json)), JSON.parse(json), 'it stays the same JSON');
same([isJson('{"a":1}'), isJson('{a:1}'), isJson('12'), isJson('')], [true, false, false, false], 'what is JSON');

same(Array.from(fromHex('00 ff\n0a') ?? []), [0, 255, 10], 'hexadecimal digits');
same([fromHex('0'), fromHex('0g')], [undefined, undefined], 'what are none');
same(hexDigits(new Uint8Array(33)).split('\n').length, 2, 'lines of digits');

const nothing = { data: null, encoding: 'utf-8' } as const;
same([textOf(nothing), typable(nothing), dataOf(nothing).length], ['', '', 0], 'a node without data');
const text = (data: string) => ({ data, encoding: 'utf-8' }) as const;
same(
  ['a\tb\n', 'a\r\nb\r\n', 'é😀', 'a\rb\n', 'a\r\r\n', '\0\0\0\r', '\x7f'].map((data) => typable(text(data)) === data),
  [true, true, true, false, false, false, false],
  'what a text field can hold',
);
same(typable({ data: '/w==', encoding: 'base64' }), undefined, 'bytes are not text');
const three = new Uint8Array([1, 2, 3]);
same(
  [three.slice(), three.subarray(1), new Uint8Array(3)].map((other) => areEqual(three, other)),
  [true, false, false],
  'bytes',
);

const kinds = (before: string, after: string) => differ(before, after).map(({ kind, line }) => `${kind} ${line}`);
same(kinds('a\nb\nc', 'a\nx\nc'), ['same a', 'old b', 'new x', 'same c'], 'a changed line');
same(kinds('', 'a'), ['new a'], 'a first text');
same(kinds('a\nb', 'b\na'), ['old a', 'same b', 'new a'], 'lines that change places');
same(kinds('a', 'a'), ['same a'], 'equal texts');

const scrape = (at: number, text: string): Scrape => ({ at, all: parse(text) });
const odd = parse('hot{path="/a\\"b\\\\c\\nd}",kind="read"} 4.5e1\n# HELP x y\nup 1\n');
same(odd.get('hot'), [{ labels: { path: '/a"b\\c\nd}', kind: 'read' }, value: 45 }], 'labels with everything in them');
const histogram = (a: number, b: number, all: number) =>
  `h_bucket{le="0.1"} ${a}\nh_bucket{le="0.5"} ${b}\nh_bucket{le="+Inf"} ${all}\nh_count ${all}`;
const [before, now] = [scrape(0, histogram(10, 10, 10)), scrape(2000, histogram(15, 20, 20))];
same(quantile(0.5, now, before, 'h', {}), 0.1, 'the median between two scrapes');
same(quantile(0.9, now, before, 'h', {}), 0.42000000000000004, 'within a bucket');
same(quantile(0.9, now, now, 'h', {}), undefined, 'without anything counted');
same([rate(now, before, 'h_count'), rate(before, now, 'h_count')], [5, undefined], 'a rate, and a counter set to zero');

const reads = (below: number, all: number) =>
  `request_seconds_bucket{kind="read",le="0.001"} ${below}\nrequest_seconds_bucket{kind="read",le="+Inf"} ${all}\n` +
  `request_seconds_bucket{kind="write",le="+Inf"} 9`;
same(
  took([scrape(0, reads(0, 0)), scrape(1, reads(0, 0)), scrape(2, reads(4, 4))], 'read', 0.5).map(({ value }) => value ?? null),
  [null, 0.5],
  'the median of reads, in milliseconds',
);

same([bytes(999), bytes(1000), bytes(999_950), bytes(12_345_678)], ['999 B', '1.0 kB', '1.0 MB', '12 MB'], 'sizes');
same(
  [0, 0.0001, 0.05, 0.9999, 1.5, 999, 61_000, 3_700_000].map(duration),
  ['0 ms', '1 µs', '50 µs', '1 ms', '1.5 ms', '999 ms', '1 min', '1 h 1 min'],
  'times',
);

const seen = { key: 'a', data: 1 };
const stays = ([key, status]: [string, number]) => afterFailure(seen, key, new Problem(status, '', undefined)).data;
same(
  (
    [
      ['a', 0],
      ['a', 503],
      ['b', 503],
      ['a', 401],
      ['a', 403],
    ] as [string, number][]
  ).map((one) => stays(one) ?? null),
  [1, 1, null, null, null],
  'what stays on the screen after a failure',
);

same([rest(2000, 20), rest(2000, 700), rest(2000, 60_000)], [2000, 7000, 30_000], 'how soon something dear is asked for again');

const change = (kind: HistoryChange['kind'], more: Partial<HistoryChange> = {}): HistoryChange => ({
  zxid: '0x1',
  time_ms: 0,
  session: '0x1',
  client: null,
  kind,
  ...more,
});
const past = [
  change('set', { data: 'c' }),
  change('acl'),
  change('set', { data: 'b' }),
  change('create', { data: 'a' }),
  change('delete'),
];
same(
  [0, 2, 3].map((at) => hadBefore(past, at)?.data),
  ['b', 'a', ''],
  'what a node had before a change',
);
same(hadBefore(past.slice(0, 2), 0), undefined, 'data before the retained history');

const highlighted = (text: string) => tokens(text).flatMap(({ kind, text }) => (kind === 'plain' ? [] : [`${kind} ${text}`]));
same(
  highlighted('{"a:" : "b\\"", "n": [-1.5e3, null, "x'),
  ['key "a:"', 'string "b\\""', 'key "n"', 'number -1.5e3', 'literal null', 'string "x'],
  'JSON tokens',
);
for (let end = 0; end <= json.length; end++) {
  const cut = json.slice(0, end);
  same(
    tokens(cut)
      .map(({ text }) => text)
      .join(''),
    cut,
    'highlighting keeps truncated text',
  );
}

const candidates = [true, false, false].map((holds, place) => ({ node: `/e/${place}`, place, holds }));
same(
  candidates.map((_, index) => status({ kind: 'election', members: candidates }, index)),
  ['leader', 'next', 'waiting'],
  'only one candidate is next',
);

const history = {
  interval_ms: 5000,
  series: [
    { name: 'a', labels: {} },
    { name: 'b', labels: {} },
  ],
  samples: [
    { age_ms: 15_000, values: [1] },
    { age_ms: 10_000, values: [2] },
    { age_ms: 5000, values: [null, 7] },
    { age_ms: 0, values: [4, 8] },
  ],
};
same(
  backfill(history, 86_000, 100_000).map(({ at, all }) => [at, [...all.keys()]]),
  [
    [90_000, ['a']],
    [95_000, ['b']],
  ],
  'the history fills only the pause',
);

const reloads = (...times: number[]) => times.map((time_ms) => ({ time_ms, kind: 'setting_changed', subject: 'maxCnxns' }));
same(
  merge([
    { id: 1, events: reloads(0, 1000) },
    { id: 2, events: reloads(10, 1010) },
    { id: 3, events: reloads(9000) },
    { id: 4 },
  ]).map(({ ids }) => ids),
  [[1, 2], [1, 2], [3]],
  'a repeated or a late change is a separate event',
);

/** Mocks the server with a JSON response, or an error with a status and code. */
function serve(answer: (url: URL) => object | [number, string]) {
  globalThis.fetch = async (path) => {
    const body = answer(new URL(String(path), 'http://localhost/'));
    return Array.isArray(body) ? Response.json({ detail: body[1], code: body[1] }, { status: body[0] }) : Response.json(body);
  };
}

async function search(refusal: [number, string]): Promise<Search | undefined> {
  const stat = { numChildren: 1 };
  serve(({ pathname }) => (pathname === '/v1/children/' ? { children: [{ name: 'a', stat }], next: null, total: 1 } : refusal));
  let last: Search | undefined;
  await find('/', 'x', new AbortController().signal, (search) => {
    last = search;
  });
  return last;
}
const ends = [await search([404, 'NoNode']), await search([403, 'NoAuth']), await search([503, 'ThrottledOp'])];
same(
  ends.map((search) => [search?.isOver, search?.isComplete, search?.problem?.status ?? null]),
  [
    [true, true, null],
    [true, false, null],
    [true, false, 503],
  ],
  'how a search ends',
);

/** Mocks the paginated child lists of a tree. */
let names = Array.from({ length: 1500 }, (_, at) => `n${String(at).padStart(4, '0')}`);
let last = 1;
let asked: string[] = [];
const tree = ({ pathname, searchParams }: URL): object => {
  asked.push(pathname);
  if (pathname.startsWith('/v1/nodes/')) return { stat: { pzxid: `0x${last}` } };
  const behind = names.filter((name) => name > (searchParams.get('after') ?? ''));
  const some = behind.slice(0, Number(searchParams.get('limit')));
  const next = some.length < behind.length ? some.at(-1) : null;
  return { children: some.map((name) => ({ name })), next, total: names.length };
};
const become = (now: string[]) => {
  names = now;
  last++;
};
const shown = () => rows('/').map(({ name }) => name);
serve(tree);
await open('/');
await readOn('/');
same(shown().slice(-2), ['n1199', '… 300 more'], 'a list that was read on');
asked = [];
await refresh('/');
same(asked.length, 2, 'requests for a long list that is the same');
become(names.filter((name) => name !== 'n0700'));
await refresh('/');
same([shown().includes('n0700'), shown().includes('n1200')], [false, true], 'a long list without a node that is gone');
become(names.map((name) => (name === 'n0800' ? 'n0800x' : name)));
await refresh('/');
same([shown().includes('n0800'), shown().includes('n0800x')], [false, true], 'a long list with as many other names');
serve(() => [503, 'ThrottledOp']);
await readOn('/');
same(shown().at(-1), 'ThrottledOp', 'a list that could not be read on');
serve(tree);
await refresh('/');
same(shown().at(-1), '… 299 more', 'and can again');
await readAll('/');
same([shown().length, shown().at(-1)], [1500, 'n1499'], 'a list that was read to its end');
become([...names, 'n1500', 'n1501']);
await refresh('/');
forget();
await Promise.all([refresh('/'), readOn('/'), readAll('/')]);
same([shown().length, shown().at(-1)], [1502, 'n1501'], 'a list that was read to its end while others looked at it');
serve(() => [403, 'NoAuth']);
await refresh('/');
same(shown(), ['/', 'Permission denied by the ACL.'], 'names that may not be seen any more');
become([]);
serve(tree);
for (let at = 0; at < 70; at++) await open(`/${at}`);
asked = [];
for (let at = 0; at < 3; at++) await refresh();
same(new Set(asked).size, 71, 'all opened nodes are looked at again by turns');

const sessions = Array.from({ length: 2500 }, (_, at) => ({ session: `0x${at.toString(16)}`, client: `10.0.0.${at}:1` }));
serve(({ searchParams }) => {
  const from = Number(searchParams.get('after') ?? -1) + 1;
  const some = sessions.slice(from, from + Number(searchParams.get('limit')));
  return { sessions: some, next: from + some.length < sessions.length ? some.at(-1)?.session : null, total: sessions.length };
});
const one = await seek('10.0.0.2400:');
same([one.sessions.map(({ session }) => session), one.looked, one.isCut], [['0x960'], 2500, false], 'a session far behind');

const clock = Date.now;
globalThis.fetch = () => new Promise(() => {});
get('v1/backups?zxid=0x1', undefined, 600_000);
Date.now = () => clock() + 20_000;
same(silence(), undefined, 'a server that looks through a backup is not silent');
get('v1/backups');
Date.now = () => clock() + 40_000;
same(silence() !== undefined, true, 'one that does not answer is');
Date.now = clock;

if (failed) throw new Error(`${failed} failed`);
