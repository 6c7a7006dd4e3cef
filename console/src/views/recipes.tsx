/** Locks, elections, queues and services, recognised by their node names. */

import { get } from '../api';
import { Badge, Empty, ErrorMessage, NodeLink, Pending } from '../components';
import { usePoll } from '../poll';
import { go, to } from '../route';
import { count, SafeText, When } from '../text';
import type { Recipes as All, Recipe, RecipeKind, RecipeMember } from '../types';
import type { ViewProps } from './views';

const REFRESH_MS = 2000;

const HOLDER: Partial<Record<RecipeKind, string>> = { election: 'leader', queue: 'in progress' };

/** The state of the participant at an index. Only the first waiting candidate of an election is next. */
export function status({ kind, members }: Pick<Recipe, 'kind' | 'members'>, index: number): string {
  if (members[index]?.holds) return HOLDER[kind] ?? 'holder';
  if (members[index]?.overlaps) return 'may also hold';
  return kind === 'election' && members.findIndex(({ holds }) => !holds) === index ? 'next' : 'waiting';
}

export function Recipes({ route, isStale }: ViewProps) {
  const prefix = route.query.get('below') ?? '/';
  const url = `v1/recipes?scope=ensemble&prefix=${encodeURIComponent(prefix)}`;
  const { data, problem } = usePoll(url, (signal) => get<All>(url, signal), REFRESH_MS, { isExpensive: true });
  const look = (event: SubmitEvent) => {
    event.preventDefault();
    const below = String(new FormData(event.currentTarget as HTMLFormElement).get('below') ?? '').trim();
    go(to('recipes', [], below && below !== '/' ? { below } : {}));
  };
  return (
    <>
      <div class="title">
        <h1>Recipes</h1>
        <p>Locks, elections, queues and services</p>
        <form onSubmit={look}>
          <input
            key={prefix}
            id="search"
            name="below"
            type="search"
            aria-label="Filter by path prefix"
            placeholder="Path prefix"
            defaultValue={prefix === '/' ? '' : prefix}
          />
        </form>
      </div>
      {data ? <ErrorMessage problem={problem} /> : <Pending problem={problem} what="the recipes" />}
      {data && !data.complete && (
        <p class="notice">The tree is too large to scan completely. Enter a path prefix to narrow the scan.</p>
      )}
      {data?.recipes.length === 0 && (
        <Empty title="No recipes in use">Locks, elections, queues and services of Curator, kazoo and zooid appear here.</Empty>
      )}
      <div class="columns">
        {data?.recipes.map((recipe) => (
          <Card key={`${recipe.kind} ${recipe.path}`} recipe={recipe} isStale={isStale || problem !== undefined} />
        ))}
      </div>
    </>
  );
}

function Card({ recipe, isStale }: { recipe: Recipe; isStale: boolean }) {
  return (
    <section class="card recipe">
      <h2>
        <NodeLink path={recipe.path} /> {isStale && <Badge level="warn">stale</Badge>}
      </h2>
      <p class="quiet-text">
        {recipe.kind}
        {recipe.by && `, ${recipe.by}`}
      </p>
      {recipe.members.length === 0 && <p class="pending">No participants.</p>}
      {recipe.members.some(({ overlaps }) => overlaps) && (
        <p class="notice">This lock probably has two holders, because Curator and kazoo ignore each other's nodes.</p>
      )}
      <ol>
        {recipe.members.map((member, index) => (
          <li key={member.node} class={member.holds ? 'holds' : ''}>
            {member.holds !== undefined && (
              <Badge level={member.overlaps ? 'warn' : member.holds && !isStale ? 'good' : 'calm'}>
                {isStale && member.holds && 'last '}
                {status(recipe, index)}
              </Badge>
            )}
            {member.serves === false && <Badge level="calm">out of service</Badge>}
            <Participant member={member} />
            {typeof member.since_ms === 'number' && (
              <span class="quiet-text">
                <When ms={member.since_ms} />
              </span>
            )}
          </li>
        ))}
      </ol>
      {recipe.total > recipe.members.length && <p class="pending">and {count(recipe.total - recipe.members.length)} more</p>}
    </section>
  );
}

/** A service's endpoint; otherwise the node's data, the client's address or the session ID. */
function Participant({ member }: { member: RecipeMember }) {
  const { address, port } = member;
  const host = typeof address === 'string' && address.includes(':') ? `[${address}]` : address;
  const place = typeof host === 'string' && (port ? `${host}:${port}` : host);
  const text = place || member.data || member.client || member.session || member.node.split('/').at(-1) || '';
  const name = <SafeText text={text} />;
  const beside = member.data && member.client && <span class="quiet-text address">{member.client}</span>;
  return (
    <span class="participant">
      {member.session ? <a href={to('sessions', [member.session])}>{name}</a> : name} {beside}
    </span>
  );
}
