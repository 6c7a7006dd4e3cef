// Generated from crates/model/src/api. Do not edit; run:
// UPDATE_CONSOLE_TYPES=1 cargo test -p zooid-server --lib openapi

export interface AclEntry {
  id: string;
  permissions: string;
  scheme: string;
}

export interface AclUpdate {
  acl: AclEntry[];
  aversion?: number | null;
  path?: string | null;
}

export interface BackupStatus {
  age_ms: number | null;
  failed: number | null;
  writes: boolean;
}

export interface BackupTimeline {
  bytes: number;
  from_ms: number | null;
  gaps: Span[];
  restorable: Span[];
  timeline: string;
  timelines: number;
  to_ms: number | null;
}

export interface Backups {
  age_ms?: number | null;
  bytes?: number;
  failed?: number | null;
  from_ms?: number | null;
  gaps?: Span[];
  health: string;
  place: string | null;
  points?: RestorePoint[];
  restorable?: Span[];
  timeline?: string;
  timelines?: number;
  to_ms?: number | null;
  trouble?: string;
  writes?: boolean;
}

export interface ChangeEvent {
  acl?: AclEntry[];
  before?: PreviousNode;
  data?: string | null;
  encoding?: Encoding;
  id: string;
  kind: ChangeKind;
  mode?: NodeMode;
  parentCversion?: number;
  path: string;
  session?: HexId;
  sha256?: string | null;
  stat?: ChangedStat;
  time: number;
  ttl?: number;
  zxid: HexId;
}

export type ChangeKind = "create" | "set" | "acl" | "delete";

export type ChangedStat = Stat | { dataLength: number; mtime: number; mzxid: HexId; version: number } | { aversion: number };

export interface Child {
  name: string;
  stat?: Stat | null;
}

export interface Children {
  children: Child[];
  next: string | null;
  path: string;
  total: number;
}

export interface ClosedSubtree {
  path: string;
  session: HexId | null;
}

export interface Content {
  data?: string | null;
  encoding?: Encoding;
  sha256?: string | null;
}

export interface CoveringRule {
  acl: AclEntry[] | null;
  path: string;
  trial: boolean;
}

export interface CoveringRules {
  rules: CoveringRule[];
}

export interface DeletedNodes {
  deleted: number;
  path: string;
}

export interface Elections {
  complete: boolean;
  epochs: Epoch[];
  roles: RoleChange[];
}

export type Encoding = "utf-8" | "base64";

export interface EnsembleHealth {
  integrity?: Integrity;
  leader: number | null;
  members: Member[];
  notes?: Finding[];
  own: number | null;
  servers?: ServerView[];
  serves: boolean;
  state: EnsembleState;
  summary: string;
  survives_one_loss: boolean;
  time_ms: number;
  traffic?: Traffic;
  warnings: Finding[];
}

export type EnsembleState = "healthy" | "warning" | "down";

export interface Epoch {
  epoch: number;
  time_ms: number;
  zxid: HexId;
}

export interface Finding {
  about: string;
  advice: string;
  text: string;
}

export interface Heartbeat {
  zxid: HexId;
}

export type HexId = string;

export interface History {
  changes: HistoryChange[];
  known_from: HexId;
  next: HexId | null;
  path: string;
  trouble: string | null;
}

export interface HistoryChange {
  acl?: AclEntry[];
  acl_version?: number;
  client: string | null;
  data?: string;
  data_length?: number;
  encoding?: Encoding;
  hidden?: boolean;
  kind: ChangeKind;
  session: HexId;
  session_client?: SessionClient;
  session_ended?: boolean;
  time_ms: number;
  version?: number;
  zxid: HexId;
}

export interface Identity {
  id: string;
  scheme: string;
}

export interface Integrity {
  groups: string[][];
  members: MemberData[];
  waiting_for: number[];
}

export interface LeaderTransfer {
  changed: boolean;
  duration_ms: number;
  epoch: number;
  new_leader: number;
  old_leader: number;
}

export interface Link {
  applied?: number | null;
  conflicts?: Record<string, number>;
  copies?: number | null;
  cut_off?: boolean;
  ended?: boolean;
  failed?: boolean;
  from?: string | null;
  lag_ms?: number | null;
  map?: Record<string, string>;
  missing_subtrees?: string[];
  name: string;
  place?: RawJson | null;
  source_heard_ms?: number | null;
  switching?: boolean;
  time_ms?: number | null;
  unreadable?: number;
  works: boolean;
  written_ms: number;
}

export interface LinkProgress {
  applied: number | null;
  conflicts: Record<string, number>;
  copies: number | null;
  cut_off: boolean;
  failed?: boolean;
  from: string | null;
  lag_ms: number | null;
  map: Record<string, string>;
  missing_subtrees?: string[];
  place: RawJson | null;
  source_heard_ms: number | null;
  time_ms: number | null;
  unreadable?: number;
}

export interface Links {
  closed: ClosedSubtree[] | null;
  complete: boolean;
  links: Link[];
}

export interface Member {
  address: string | null;
  connections?: number;
  epoch?: number;
  id: number | null;
  kind?: ServerKind;
  lag?: number | null;
  may_stop: boolean;
  may_stop_why: string;
  member_addresses: string[] | null;
  nodes?: number;
  presence: Presence;
  role?: string;
  since_ms?: number | null;
  trouble?: string;
  version?: string;
  votes: boolean | null;
  zooid_version?: string | null;
  zxid?: HexId;
}

export interface MemberData {
  address: string | null;
  cause: string | null;
  id: number | null;
  lost_after: HexId | null;
  needs_scrub_repair: boolean;
  preserved: PreservedData[];
  repairs: number;
  scrub_repairs: number;
  state: MemberDataState;
  waiting_for: number[];
}

export type MemberDataState = "intact" | "founding" | "recovering" | "foreign" | "disputed" | "unknown";

export interface MemberReport {
  connections: number;
  epoch: number;
  kind: ServerKind;
  nodes: number;
  role: string;
  since_ms: number | null;
  version: string;
  zooid_version: string | null;
  zxid: HexId;
}

export interface MetricSample {
  age_ms: number;
  values: (number | null)[];
}

export interface MetricSeries {
  labels: Record<string, string>;
  name: string;
}

export interface MetricsHistory {
  interval_ms: number;
  samples: MetricSample[];
  series: MetricSeries[];
}

export interface MissingNode {
  path: string;
}

export interface MultiResults {
  results: OperationResult[];
}

export interface Node {
  data: string | null;
  encoding: Encoding;
  path: string;
  stat: Stat;
}

export interface NodeAcl {
  acl: AclEntry[];
  aversion: number;
  path: string;
}

export type NodeMode = "persistent" | "ephemeral" | "container" | "ttl";

export interface Operation {
  acl?: AclEntry[];
  data?: string | null;
  encoding?: Encoding | null;
  mode?: string | null;
  op: OperationKind;
  path: string;
  ttl?: string | null;
  version?: number | null;
}

export type OperationKind = "create" | "set" | "delete" | "check";

export interface OperationResult {
  op: OperationKind;
  path: string;
  stat?: Stat;
}

export type Presence = "up" | "down" | "unknown";

export interface PreservedData {
  bytes: number;
  name: string;
  reason: string;
}

export interface Preview {
  changed: number;
  complete: boolean;
  created: number;
  deleted: number;
  first: PreviewChange[];
  time_ms: number;
  timeline: string;
  zxid: HexId;
}

export interface PreviewChange {
  kind: PreviewKind;
  path: string;
}

export type PreviewKind = "create" | "change" | "delete";

export interface PreviousNode {
  acl?: AclEntry[];
  data?: string | null;
  dataOmitted?: boolean;
  encoding?: Encoding;
  sha256?: string | null;
  stat: Stat;
}

export interface Problem {
  cause?: ProblemCause;
  code?: string;
  detail: string;
  number?: number;
  operation?: number;
  status: number;
  title: string;
  type: string;
}

export type ProblemCause = "blocked" | "diverged";

export interface QueuePosition {
  by: string;
  kind: RecipeKind;
  node: string;
  path: string;
  place: number;
}

export type RawJson = unknown;

export interface Recipe {
  by: string;
  kind: RecipeKind;
  members: RecipeMember[];
  name?: RawJson;
  path: string;
  total: number;
}

export type RecipeKind = "lock" | "read-write lock" | "semaphore" | "election" | "queue" | "group" | "service";

export interface RecipeMember {
  address?: RawJson;
  client?: string | null;
  data?: string | null;
  enabled?: RawJson;
  fence?: HexId;
  holds?: boolean;
  id?: RawJson;
  name?: RawJson;
  node: string;
  overlaps?: boolean;
  payload?: RawJson;
  place: number;
  port?: RawJson;
  serves?: boolean;
  session?: HexId | null;
  since_ms?: number;
  ssl_port?: RawJson;
}

export interface Recipes {
  complete: boolean;
  prefix: string;
  recipes: Recipe[];
}

export interface ReplayChange {
  after?: ReplayNode | null;
  before?: ReplayNode | null;
  path: string;
}

export interface ReplayNode {
  acl: AclEntry[];
  aversion: number;
  child_counter: number;
  ctime: number;
  czxid: HexId;
  data?: string | null;
  encoding: Encoding;
  ephemeral_owner: HexId;
  mtime: number;
  mzxid: HexId;
  pzxid: HexId;
  version: number;
}

export type ReplayRecord = { client?: SessionClient | null; nodes: ReplayChange[]; operation: string; session: HexId; time_ms: number; type: "transaction"; zxid: HexId } | { after: HexId; type: "gap"; upto: HexId } | { children?: string[] | null; node: ReplayNode; path: string; stat?: Stat | null; type: "node"; zxid: HexId } | { change: ReplayChange; type: "change" } | { first_zxid: HexId; nodes: number; root: string; transactions: number; type: "recursive_delete" };

export interface ReplayResult {
  complete: boolean;
  current?: boolean | null;
  earlier_nodes?: number | null;
  earlier_zxid?: HexId | null;
  history_start?: HexId | null;
  history_start_ms?: number | null;
  omitted: number;
  records: ReplayRecord[];
  unavailable: string[];
  zxid?: HexId | null;
}

export interface RestorePoint {
  kind: string;
  time_ms: number;
  zxid: HexId;
}

export type Role = "looking" | "leader" | "follower" | "observer";

export interface RoleChange {
  cause: string | null;
  epoch: number | null;
  leader: number | null;
  role: Role;
  time_ms: number;
  without_leader_ms: number | null;
}

export interface ServerEvent {
  kind: string;
  subject: string;
  time_ms: number;
}

export type ServerKind = "zooid" | "java";

export interface ServerView {
  address: string | null;
  disk_free_bytes?: number | null;
  down_since_ms?: number | null;
  events?: ServerEvent[];
  id: number | null;
  requests: number | null;
  role: string;
  settings: Record<string, string>;
  tree_bytes?: number | null;
  tree_limit_bytes?: number | null;
  voters: number[] | null;
}

export interface ServiceInstance {
  address: RawJson;
  enabled: RawJson;
  id: RawJson;
  name: RawJson;
  payload: RawJson;
  port: RawJson;
  serves?: boolean;
  ssl_port: RawJson;
}

export interface Session {
  client: string | null;
  ephemeral_paths?: string[];
  ephemerals: number;
  holds?: QueuePosition[];
  identities: string[] | null;
  last_heard_ms: number | null;
  local: boolean;
  member: number | null;
  requests_per_second?: number | null;
  session: HexId;
  since_ms: number | null;
  timeout_ms: number;
  waits?: QueuePosition[];
  watched?: WatchedPath[];
  watches: number | null;
}

export interface SessionClient {
  address: string;
  member: number | null;
  users: string[];
}

export interface SessionDetails {
  ephemeral_paths: string[];
  holds: QueuePosition[];
  waits: QueuePosition[];
  watched: WatchedPath[];
}

export interface SessionHistory {
  cause: string | null;
  client: SessionClient | null;
  ended_ms: number | null;
  events: SessionObservation[];
  session: HexId;
  state: string;
  summary: string;
  timeout_ms: number | null;
  unknown: string[];
}

export interface SessionObservation {
  member: number | null;
  text: string;
  time_ms: number;
}

export interface Sessions {
  next: HexId | null;
  sessions: Session[];
  total: number;
  unavailable?: UnavailableMember[];
}

export interface Span {
  from_ms: number;
  from_zxid: HexId;
  to_ms: number;
  to_zxid: HexId;
}

export interface Stat {
  aversion: number;
  ctime: number;
  cversion: number;
  czxid: HexId;
  dataLength: number;
  ephemeralOwner: HexId;
  mtime: number;
  mzxid: HexId;
  numChildren: number;
  pzxid: HexId;
  version: number;
}

export interface StateEvent {
  acl: AclEntry[];
  data?: string | null;
  encoding?: Encoding;
  kind: string;
  mode: NodeMode;
  path: string;
  sha256?: string | null;
  stat: Stat;
  ttl?: number;
}

export interface StreamEnd {
  cause?: ProblemCause;
  detail: string;
  next?: HexId;
  place: string;
  tooOld: boolean;
}

export interface Traffic {
  missing: string[];
  rates: TrafficRate[];
}

export interface TrafficRate {
  labels: Record<string, string>;
  metric: string;
  per_second: number;
}

export interface UnavailableMember {
  member: number;
  reason: string;
}

export interface WatchedPath {
  kinds: string[];
  path: string;
}

export interface WhoAmI {
  identities: Identity[];
  mayWrite: boolean;
}

export interface WrittenNode {
  path: string;
  stat: Stat;
}
