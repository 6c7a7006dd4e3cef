import type { Route } from '../route';

/** The properties of every view. */
export interface ViewProps {
  route: Route;
  /** Whether the user is logged in. The server still checks the ACL on each write. */
  canEdit: boolean;
  /** Whether this server has no leader or does not respond, so that its data may be outdated. */
  isStale: boolean;
}
