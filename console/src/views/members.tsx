/** The members of the ensemble and its timeline. */

import { get } from '../api';
import { ErrorMessage, Pending } from '../components';
import { usePoll } from '../poll';
import type { EnsembleHealth as All, Elections } from '../types';
import { Findings, MemberTable } from './ensemble';
import { Timeline } from './timeline';

const REFRESH_MS = 2000;

export function Members() {
  const { data, problem } = usePoll('v1/members', (signal) => get<All>('v1/members', signal), REFRESH_MS);
  const elections = usePoll('v1/elections', (signal) => get<Elections>('v1/elections', signal), REFRESH_MS);
  return (
    <>
      <div class="title">
        <h1>Members</h1>
        {data && <p>{data.summary}</p>}
      </div>
      {data ? (
        <>
          <ErrorMessage problem={problem} />
          <MemberTable all={data} />
          <Findings all={data} />
          <h2>Timeline</h2>
          {elections.data ? (
            <Timeline elections={elections.data} all={data} />
          ) : (
            <Pending problem={elections.problem} what="the elections" />
          )}
        </>
      ) : (
        <Pending problem={problem} what="the members" />
      )}
    </>
  );
}
