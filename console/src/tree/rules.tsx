/** Shows the subtree ACLs that cover a node. */

import { get } from '../api';
import { NodeLink } from '../components';
import { usePoll } from '../poll';
import { SafeText } from '../text';
import type { CoveringRules } from '../types';

const REFRESH_MS = 10_000;

export function SubtreeRules({ path }: { path: string }) {
  const url = `v1/subtree-acl?path=${encodeURIComponent(path)}`;
  const { data } = usePoll(url, (signal) => get<CoveringRules>(url, signal), REFRESH_MS);
  return (
    <>
      {data?.rules.map((rule) => (
        <p key={rule.trial} class="notice">
          The subtree ACL of <NodeLink path={rule.path} /> {rule.trial ? 'is on trial here' : 'applies here'}
          {rule.acl ? (
            <>
              : <SafeText text={rule.acl.map(({ scheme, id, permissions }) => `${scheme}:${id}:${permissions}`).join(', ')} />
            </>
          ) : (
            '.'
          )}
        </p>
      ))}
    </>
  );
}
