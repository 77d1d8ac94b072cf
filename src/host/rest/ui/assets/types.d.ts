// The documents that the page reads. Only tsc uses this file. All text in them is untrusted.
// A time (`at_ms`, `since_ms`, `until_ms`) counts from the Unix epoch, or from the start of a
// simulated run.

interface Data {
  source: "live" | "dump" | "simulation";
  scope: string;
  node: string | null;
  at_ms: number;
  summary: string;
  notices: string[];
  quorum: boolean | null;
  quorum_age_ms: number | null;
  votes: { voters: number; majority: number; can_lose: number; dead: string[] } | null;
  sites: Site[];
  backups: Backups | null;
  findings: Finding[];
  members: Member[];
  history: Step[];
  why: { no_primary: Outage | null; last_change: Change | null } | null;
  timeline: Timeline | null;
  /** Only the page of a dump has these two. */
  entries?: Entry[];
  problems?: Problems;
  gaps?: string[];
}

/** The leader's summary of the backups. Its times are in seconds since the Unix epoch. */
interface Backups {
  listed: {
    last: { label: string; ended_at: number } | null;
    periods: { from: number; until: number | null; gap: string | null }[];
  } | null;
  problem: string | null;
}

/** A transition, an event or a log line. An event of the cluster has no members. */
interface Entry {
  at: string;
  members: string[];
  source: string;
  text: string;
  details: string[];
  transition: number | null;
  severity: "warning" | "error" | null;
}

/** The distinct errors and warnings. `first` is an index into the entries. */
interface Problems {
  listed: { first: number; count: number }[];
  omitted: number;
}

/** What remains if all members of a site are lost. */
interface Site {
  name: string;
  members: string[];
  survivable: boolean;
  keeps_quorum: boolean;
  keeps_candidate: boolean;
  keeps_commits: boolean;
}

interface Finding {
  severity: "critical" | "warning" | "info";
  member: string | null;
  id: string;
  sentence: string;
  remedy: string;
}

interface Member {
  name: string;
  role: "primary" | "standby_leader" | "replica" | "witness" | "unknown";
  state: string;
  site: string | null;
  voter: boolean;
  arbiter: boolean;
  sync: "sync" | "quorum" | null;
  upstream: string | null;
  timeline: number | null;
  lag_bytes: number | null;
  replay_lag_bytes: number | null;
  sentence: string;
  responsive: boolean | null;
  age_ms: number | null;
  build: Build | null;
  step: { text: string; percent: number | null } | null;
  flows: Flow[];
  flows_problem: string | null;
  flows_age_ms: number | null;
  ui_url: string | null;
}

interface Build {
  method: string;
  phase: string;
  attempt: number;
  bytes_done: number;
  bytes_total: number;
  bytes_per_second: number;
  eta_s: number | null;
  problem: string;
  next_attempt_s: number | null;
}

/** A running flow. The flows of a recorded step lack the optional fields. */
interface Flow {
  flow: string;
  state: string;
  path: string[];
  since_ms?: number | null;
  waiting_for?: string;
  until_ms?: number | null;
}

interface Step {
  at_ms: number;
  member: string;
  flow: string;
  from: string | null;
  to: string;
  cause: string;
  flows: Flow[];
  /** The other members that are down or unreachable from this step until their next one. */
  absent: string[];
}

interface Outage {
  kind: string;
  description: string;
  cause: string | null;
  error: string | null;
  members: { member: string; reason: string }[];
  remedy: string;
}

interface Change {
  title: string;
  at: string;
  description: string;
  error: string | null;
  requested_by: { user: string; address: string } | null;
  notes: string[];
  choice: string;
  candidates: Candidate[];
  loss: { description: string } | null;
  remedy: string | null;
}

interface Candidate {
  member: string;
  timeline: number | null;
  position: string | null;
  outcome: "chosen" | "eligible" | "refused";
  reason: string;
}

/** The offsets count from `start_ms`, the old primary's last heartbeat. */
interface Timeline {
  start_ms: number;
  total_ms: number;
  phases: { name: string; label: string; from_ms: number; to_ms: number; member: string }[];
  lanes: { member: string; steps: { offset_ms: number; state: string }[] }[];
}

interface Chart {
  description: string;
  states: ChartState[];
  vocabulary: Record<string, string>;
}

interface ChartState {
  name: string;
  description: string;
  parent: string | null;
  activity: string | null;
  transitions: Transition[];
}

interface Transition {
  trigger: string;
  guard: string | null;
  target: string | null;
  actions: string[];
  description: string | null;
}
