"""What scripts/sabotage breaks: (name, layer, promises that may catch it, [(file, old, new), ...]).

Where two promises are named, whichever a seed shows first is right.
"""
ARBITER, LEASE = "src/pure/consensus/arbiter.rs", "src/pure/consensus/lease/arithmetic.rs"
HELD = "src/pure/consensus/raft/unpersisted.rs"
HOLDER, PROPOSAL = "src/pure/consensus/lease/holder.rs", "src/pure/consensus/lease/holder/proposal.rs"
APPLY, ELIGIBILITY = "src/pure/cluster/state/apply/lease.rs", "src/pure/cluster/failover/eligibility.rs"
ASSESS = "src/pure/node/assess.rs"
FOUNDING = "src/pure/consensus/membership/founding.rs"
MACHINE, SYNC = "src/pure/machine/mod.rs", "src/pure/cluster/sync.rs"
GOSSIP = "src/pure/consensus/peers/gossip.rs"
FLOW = "src/pure/flow/"
STACK = "src/pure/machine/stack.rs"
SLOTS = "src/pure/cluster/slots.rs"
LOGICAL, REPLICA = "src/pure/cluster/slots/logical.rs", "src/pure/cluster/slots/replica.rs"
WATCHDOG = "src/pure/watchdog.rs"
FAILSAFE, PROMISE = "src/pure/consensus/lease/failsafe.rs", "src/pure/consensus/lease/promise.rs"
COMPUTE = "src/pure/node/situation/compute.rs"

SABOTAGES = [
    ("a daemon finishes the stop of the one before it", "machine", "P7", [
        (STACK, "!flows::stops(frame.machine())", "!frame.machine.is_ended()")]),
    ("a shorter ttl counts though the guard's deadline has passed", "lease", "P1", [
        (PROPOSAL, "held.is_bound_to(wanted) && held.is_live(ctx.now)", "held.is_bound_to(wanted)")]),
    ("who applies an entry counts as who proposed it", "election", "P1", [
        ("src/pure/consensus/apply.rs", "(origin, entry.index), command, bytes)",
         "(own, entry.index), command, bytes)")]),
    ("a slip of the section unbinds what its leader writes", "sites", "P2", [
        ("src/pure/cluster/standby.rs", "if on != Some(0) {", "if on != Some(u32::MAX) {")]),
    ("a silent remote counts as one that does not write", "sites", "P1", [
        ("src/pure/node/situation/standby.rs", "facts.answered_by.is_none() && has_host =>",
         "facts.answered_by.is_none() && has_host && false =>")]),
    ("a promotion takes the number of the other site's timeline", "sites", "P7", [
        (FLOW + "standby_leader.rs", "s.local.timeline.max(s.standby.remote_timeline)",
         "s.local.timeline")]),
    ("a child of an earlier arrival goes on", "supervision", "", [
        # Without it the simulator reads no record of an earlier arrival.
        (STACK, "self.resumes\n", "self.resumes || true\n"),
        (STACK, "let last = last.filter(|_| child_of.resumes);", ""),
        (STACK, ".filter(|run| run.parent == parent)?", ".filter(|_| !parent.is_empty() || true)?")]),
    ("a child that failed counts as one that succeeded", "supervision", "", [
        (STACK, "if self.machine.has_failed() {", "if false {")]),
    ("a leader heard before the log knows it counts for nothing", "election", "P2", [
        ("src/pure/consensus/election/leader_seen.rs", "only_follows(ctx.dynamic) && sql.in_recovery {",
         "only_follows(ctx.dynamic) {")]),
    ("a standby leader keeps the lease from who has the rest", "sites", "P7", [
        ("src/pure/node/situation/compute.rs", "return give_way(s).filter(|_| !paused);", "return give_way(s).filter(|_| false);")]),
    ("a leader whose disk hangs keeps the lease", "lease", "expectation", [
        ("src/pure/consensus/lease/renewal.rs", "hangs && can_end && self.another_can_lead()",
         "hangs && can_end && false")]),
    ("a slow primary gives way to nobody", "recovery", "P7", [
        (FLOW + "restart.rs", "Guard::MayFail => !self.is_primary() || self.another_can_lead,",
         "Guard::MayFail => true,")]),
    ("a grant judged under limits that were lowered since", "sync", "P2", [
        (ARBITER, "let config_version = Some(ctx.cluster.config_version);",
         "let config_version = None;")]),
    ("a lease given back counts again after a restart", "lease", "P7", [
        ("src/pure/consensus/membership/joining.rs", "self.record.relinquished_epoch = Some(epoch);", "let _ = epoch;")]),
    ("a request to call a copy off outlives the copy", "copies", "P7", [
        ("src/pure/node/requests.rs", "if from != to && !copies(to) {",
         "if from == State::Building && to != State::Building {")]),
    ("a failed creation known from a snapshot pauses for ever", "bootstrap", "P7", [
        ("src/pure/consensus/election/initializer.rs", "if ctx.cluster.initialize_failure.is_some() {",
         "if false {")]),
    # ---- found by the simulator and by torture, and mended since
    ("a copy that is not consistent waits for ever", "recovery", "P7", [
        (ASSESS, "None if waits && s.upstream.is_some()", "None if false && s.upstream.is_some()"),
        (ASSESS, "() if runs && own.is_an_attempt(s) && !leads =>",
         "() if runs && own.is_an_attempt(s) && !leads && false =>")]),
    ("timelines of one number taken for one", "timeline", "P7", [
        ("src/pure/postgres/wal/timeline_history.rs", "if timeline > leader.timeline || ours == theirs {",
         "if true {"),
        # Else none has the number of another.
        (ARBITER, "seen.max(newest).max(ctx.cluster.timeline) + 1",
         "0 * seen.max(newest)")]),
    ("what a second primary wrote is taken for the leader's past", "timeline", "P7", [
        ("src/pure/postgres/wal/timeline_history.rs", "|| by_hand && has_left)", "|| by_hand && has_left && false)")]),
    ("a promotion by hand that ends with its pause is forgotten", "timeline", "P7", [
        ("src/pure/cluster/failover/pause.rs", "(self.is_paused() || sql.timeline > 1)", "self.is_paused()")]),
    ("a copy that runs on is never stopped", "copies", "P7", [
        ("statecharts/replica_build.json",
         '{ "target": "stopping", "actions": ["note_failure", "note_refusal"], "description": "An earlier copy',
         '{ "target": "backing_off", "actions": ["note_failure", "note_refusal"], "description": "An earlier copy'),
        (FLOW + "replica_build.rs", "Guard::WasRefusedBefore => self.refused,",
         "Guard::WasRefusedBefore => self.refused && false,"),
        (ASSESS, "() if runs && own.is_an_attempt(s) && !leads =>",
         "() if runs && own.is_an_attempt(s) && !leads && false =>")]),
    ("a section frees from what was acknowledged", "sites", "P2", [
        ("src/pure/cluster/standby.rs", "map_or(led, |old| old.owes_demotion);",
         "map_or(led && false, |old| old.owes_demotion);"),
        ("src/pure/cluster/standby.rs", "self.holds_what_was_acknowledged(own)?;", "")]),
    ("leaving the other site sets no timeline aside", "sites", "P7", [
        ("src/pure/cluster/standby.rs", "on.map_or(0, |on| s.timeline.max(on) + 1);",
         "on.map_or(0, |_| 0);")]),
    ("the remote is not judged again", "sites", "P1", [
        ("src/pure/cluster/standby.rs", "judged_under.is_some_and(|version| version != self.config_version)",
         "judged_under.is_some_and(|_| false)")]),
    ("a lease that was given up counts again", "lease", "P1", [
        ("src/pure/consensus/lease/holder.rs", "let is_newer = Some(*epoch) > self.relinquished_epoch;",
         "let is_newer = false;")]),
    ("a copy made anew has been waited for all along", "sync", "P2", [
        (GOSSIP, "                && old.waits_for == copies\n", ""),
        (SYNC, "wanted.retain(|name| !known.contains(name) || self.is_counted(name));",
         ""),
        (SYNC, "let same = leader.waits_for.get(&standby.name) == Some(&standby.copy);",
         "let same = true;"),
        (SYNC, "sql.position() >= leader.waits_since", "sql.timeline > 0")]),
    ("another cluster's data is a synchronous standby", "sync", "P2", [
        (SYNC, "standby.copy != 0 && cluster.system_identifier() == Some(system_identifier)",
         "!(system_identifier.is_empty() && cluster.applied == 0)")]),
    ("a vote is given up that the others need", "membership", "P7", [
        ("src/pure/consensus/membership.rs", "if !self.can_spare(ctx, tools.gossip, id, voters) {", "if false {")]),
    ("a connection is taken for an answer", "membership", "P7", [
        (GOSSIP,
         "self.is_reachable(ctx, id) && self.answered.get(&id).is_some_and(lately)",
         "self.is_reachable(ctx, id) || self.answered.get(&id).is_some_and(lately)"),
        ("src/pure/consensus/membership.rs", "after && gossip.answers(ctx, *other)",
         "(after || true) && gossip.answers(ctx, *other)")]),
    ("messages to who we were are ours", "membership", "P7", [
        ("src/pure/consensus/input.rs", "if message.to != self.own.id ||", "if")]),
    ("a copy is thrown away for what is not its fault", "copies", "expectation", [
        (FLOW + "replica_build/trial.rs", "Some(StartFault::Elsewhere) | None => false,",
         "Some(StartFault::Elsewhere) | None => true,")]),
    ("another copy is wanted though nobody leads", "copies", "P7", [
        (FLOW + "replica_build.rs", "nobody_leads && self.permission != WipePermission::OwnLeftovers",
         "nobody_leads && false")]),
    ("a standby leader that was interrupted starts nothing", "sites", "P7", [
        (FLOW + "standby_leader.rs", "Guard::PostmasterIsGone => !s.local.postmaster_alive,",
         "Guard::PostmasterIsGone => false,"),
        ("statecharts/standby_leader.json",
         '"invoke": { "src": "clear_request", "onDone": "#standby_leader.serving.judging"',
         '"invoke": { "src": "clear_request", "onDone": "#standby_leader.serving.leading_standbys"')]),
    ("a guard is left armed for ever", "guard", "P7", [
        (ASSESS, "s.local.armed.is_some() && s.local.armed != s.epoch() && !s.local.guarded",
         "false && s.local.armed != s.epoch() && !s.local.guarded")]),
    ("a restart goes by what SQL said last", "sites", "P1", [
        (FLOW + "node.rs", "self.rules = s.policy.rejoin.clone();",
         "self.rules = s.policy.rejoin.clone();\n        self.writes = s.local.guarded && s.local.in_recovery != Some(true);"),
        (FLOW + "node/actions.rs", "Action::RestartAsStandby => self.writes = false,",
         "Action::RestartAsStandby => {}")]),
    ("a build that was called off has pointed its copy", "copies", "P7", [
        ("statecharts/node.json",
         '"onError": { "target": "waiting_to_retry", "actions": ["forget_reinit", "forget_upstream"]',
         '"onError": { "target": "waiting_to_retry", "actions": ["forget_reinit"]')]),
    ("data that are put back are not noticed", "copies", "expectation", [
        (FLOW + "node/conditions.rs", "s.local.data_is_back && own.has_no_copy()", "false")]),
    # ---- lease arithmetic
    ("drift omitted", "lease", "P1", [
        (LEASE, "ttl_ms + ttl_ms.div_ceil(DRIFT)", "ttl_ms")]),
    ("won_at ignored", "lease", "P1", [
        (LEASE, "known.map_or(self.won_at, |(_, at)| at.max(self.won_at)) + ttl_with_drift(ttl_ms)",
         "known.map_or(0, |(_, at)| at + ttl_with_drift(ttl_ms))")]),
    ("a guard's deadline only moves forward", "lease", "P1", [
        ("src/pure/guard.rs", "self.is_of(epoch).then(||",
         "(self.is_of(epoch) && self.deadline() < deadline).then(||")]),
    ("the log knows a shorter ttl before the guard", "lease", "P1", [
        (PROPOSAL, "if wanted < lease.ttl_ms && !bound {", "if !bound && false {")]),
    ("ending not checked", "lease", "P1", [(LEASE, "if self.ending == Some(epoch) {", "if false {")]),
    ("deadline from the answer", "lease", "P1", [
        (HOLDER, "let is_news = held.answered(epoch, serial, nonce, ttl_ms);",
         "let is_news = held.answered(epoch, serial, nonce, ttl_ms);\n        if is_news {\n"
         "            held.goes_on(ctx.now, lease.ttl_ms);\n        }")]),
    ("no margin for the guard", "lease", "P1", [
        (LEASE, "sent + ttl_ms.saturating_sub(MARGIN_MS)", "sent + ttl_ms")]),
    # ---- a leader without an arbiter
    ("a promise bars no lease", "failsafe", "P1", [
        ("src/pure/consensus/lease/promise.rs", "now < self.until && self.record.is_some_and(",
         "now > self.until && self.record.is_some_and(")]),
    ("one promise is enough", "failsafe", "P1", [
        ("src/pure/consensus/lease/failsafe.rs", "if !others.is_subset(&round.promised) {",
         "if round.promised.is_empty() {")]),
    ("a promise counts from its arrival", "failsafe", "P1", [
        ("src/pure/consensus/lease/failsafe.rs", "let counts = (round.sent, round.ttl_ms);",
         "let counts = (ctx.now + ttl_ms / 2, round.ttl_ms);")]),
    ("a promise leaves before it is written down", "failsafe", "I-FS", [
        ("src/pure/consensus/lease/renewal.rs", "self.joining.promised(&mut self.out, record);", "let _ = record;")]),
    ("a restart forgets what was promised", "failsafe", "I-FS", [
        ("src/pure/consensus/lease/promise.rs", "record.map_or(0, |promise| now + ttl_with_drift(promise.ttl_ms))",
         "record.map_or(0, |_| now)")]),
    ("a promise ends a second early", "failsafe", "I-FS", [
        ("src/pure/consensus/lease/promise.rs", "!self.is_in_force(now) && self.record.take().is_some()",
         "!self.is_in_force(now + 1_000) && self.record.take().is_some()")]),
    ("a promise is over after half of its time", "failsafe", "I-FS", [
        ("src/pure/consensus/lease/promise.rs", "self.until = self.until.max(now + ttl_with_drift(promise.ttl_ms));",
         "self.until = self.until.max(now + promise.ttl_ms / 2);")]),
    ("a leader without an arbiter asks no member", "failsafe", "expectation", [
        ("src/pure/consensus/lease/failsafe.rs", "silent && !ctx.cluster.is_paused()", "silent && ctx.cluster.is_paused()")]),
    ("a leader counts on more than was promised", "failsafe", "P1", [
        (FAILSAFE, "round.ttl_ms = round.ttl_ms.min(ttl_ms);", "let _ = ttl_ms;")]),
    ("a promise is forgotten with the state directory", "failsafe", "P1", [
        (PROMISE, "self.until = self.until.max(self.began + ttl_with_drift(ttl_ms));",
         "self.until = self.until.max(self.began);")]),
    ("who was granted the lease goes on promising it to the last leader", "failsafe", "expectation", [
        (HOLDER, "if !leads || self.held.as_ref().is_some_and(|held| held.is_live(ctx.now)) {",
         "if !leads && false {")]),
    ("the members are asked when the lease is over", "failsafe", "expectation", [
        (FAILSAFE, "ctx.now >= at + 2 * renew_every(ttl_ms)", "ctx.now >= at + 20 * renew_every(ttl_ms)")]),
    ("lease over at once", "lease", "P1", [
        (ARBITER, "|| !self.lease.is_over(ctx.now, lease) {",
         "|| !self.lease.is_over(ctx.now + lease.ttl_ms / 4, lease) {")]),
    ("a lease ends by time in a pause", "pause", "P1", [
        ("src/pure/cluster/failover/pause.rs", "self.keeps_lease(epoch) || judged_at.unwrap_or(0) < self.last_pause",
         "self.keeps_lease(epoch) && judged_at.is_some() && false"),
        (ARBITER, "if is_kept || !self", "if !self")]),
    ("a pause is over before the guard has a deadline", "pause", "P1", [
        (PROPOSAL, "if !held.is_bound_to_a_renewal(lease.ttl_ms) || !held.is_live(ctx.now) {", "if false {")]),
    # ---- servers that end in a pause
    ("a leader that ended in a pause is started again", "pause", "I-PA", [
        (ASSESS, "LeaderCrashed | LeaderToPromote | StandbyLeader if own.stopped_here => found,",
         "LeaderCrashed | LeaderToPromote | StandbyLeader => found,")]),
    ("a standby that ended in a pause is started again", "pause", "I-PA", [
        (ASSESS, "StoppedReplica | StoppedWithoutUpstream if own.stopped_here => found,",
         "StoppedReplica | StoppedWithoutUpstream => found,")]),
    ("a leader that a person has started in a pause is not led on with", "pause", "I-PA", [
        (ASSESS, "ReplicaToRebuild | LeaderWritable | LeaderUnguarded | RunningReplica => found,",
         "ReplicaToRebuild | LeaderUnguarded | RunningReplica => found,")]),
    # ---- a standby that a person promotes in a pause
    ("what was promoted by hand is stopped in its pause", "pause", "I-PA", [
        (ASSESS, "UnmanagedAtStop | Unmanaged | Replaceable | ForeignData | LeftOverGuard => found,",
         "UnmanagedAtStop | Unmanaged | Replaceable | ForeignData | LeftOverGuard => found,\n"
         "        WritableWithoutLease => found,")]),
    ("a daemon that comes back has forgotten the pause", "pause", "I-PA", [
        ("src/pure/consensus/raft/entry.rs", "moves_votes(entry) || may_pause(entry)", "moves_votes(entry)")]),
    ("what was promoted by hand outlives its pause", "pause", "I-PA", [
        (ASSESS, "if writable && !s.local.guarded && !own.waits_to_be_adopted(s) {",
         "if writable && !s.local.guarded && !own.waits_to_be_adopted(s) && s.policy.paused {")]),
    ("a second primary is not named", "pause", "I-PA", [
        ("src/pure/patroni/admin/pause.rs", "!sql.in_recovery && Some(sql.system_identifier.as_str())",
         "sql.in_recovery && Some(sql.system_identifier.as_str())")]),
    ("a pause ends beside a second primary without a word", "pause", "I-PA", [
        ("src/pure/patroni/admin/pause.rs", "second.iter().find(|one| resumes && !demote.contains(&one.name))",
         "second.iter().find(|one| resumes && demote.contains(&one.name))")]),
    ("what was written after a promotion by hand outranks the leader's", "pause", "P2", [
        ("src/pure/consensus/election/decide.rs",
         "let led_on = (last.epoch == ctx.cluster.epoch && last.on > 0).then_some(last.on);", "let led_on = None;")]),
    ("a second primary holds what the leader wrote on its timeline", "pause", "P2", [
        (ELIGIBILITY, "facts.sql.as_ref().filter(|sql| sql.is_beside())",
         "facts.sql.as_ref().filter(|sql| sql.is_beside() && false)"),
        ("src/pure/cluster/failover/eligibility/position.rs", "sql.timeline > *on || sql.is_beside())", "sql.timeline > *on)")]),
    ("a second primary that leads by order passes for a copy of the last leader", "pause", "P2/P7", [
        ("src/pure/cluster/failover/pause.rs", "let is_another = beside_on == timeline &&",
         "let is_another = beside_on == timeline && false &&")]),
    ("cycles answered without a majority", "lease", "P1", [
        ("src/pure/consensus/lease/renewal.rs", "            self.raft.read_index(round);\n",
         "            self.raft.read_index(round.clone());\n            arbiter.lease.confirmed(0, round);\n"
         "            self.answer_renewals();\n")]),
    # ---- replication slots
    ("a replica's slots leave the leader's behind", "slots", "I-SL", [
        (SLOTS, "let to = leaders.unwrap_or(redo).min(replayed);",
         "let to = leaders.unwrap_or(redo).max(redo).min(replayed);")]),
    ("a replica's slots stand still", "slots", "I-SL", [
        (SLOTS, "(to > own.restart_lsn).then_some(Step::Advance(to))",
         "(to < own.restart_lsn).then_some(Step::Advance(to))")]),
    ("a leader keeps WAL that the members of a cascade have", "slots", "I-SL", [
        (SLOTS, "has.filter(|at| *at > own.restart_lsn).map(Step::Advance)",
         "has.filter(|at| *at < own.restart_lsn).map(Step::Advance)")]),
    ("a member that is away loses its slot", "slots", "I-SL", [
        ("src/pure/node/slots.rs", "|| self.is_left(&slot_name(&member.name), is_source);",
         "|| self.is_left(&slot_name(&member.name), is_source) && false;")]),
    ("a slot that nobody claims has no time", "slots", "I-SL", [
        (SLOTS, "now >= since + dynamic.member_slots_ttl_ms;", "now >= *since;")]),
    ("another time for slots counts only for those that are unclaimed later", "slots", "I-SL", [
        (SLOTS, "self.0.extend(new.iter().map(|name| (name.clone(), now)));",
         "let due = now + dynamic.member_slots_ttl_ms;\n        self.0.extend(new.iter().map(|name| (name.clone(), due)));"),
        (SLOTS, "now >= since + dynamic.member_slots_ttl_ms;", "now >= *since;")]),
    ("the slot of a member that left stays", "slots", "I-SL", [
        (SLOTS, "now >= since + dynamic.member_slots_ttl_ms;", "now < *since;")]),
    # ---- logical slots and their consumers
    ("a copy of a logical slot moves ahead of its consumer", "slots", "I-SL", [
        (LOGICAL, "let to = leaders.confirmed_flush_lsn.min(replayed);", "let to = replayed;")]),
    ("copies of logical slots stand still", "slots", "I-SL", [
        (LOGICAL, "(to > own.confirmed_flush_lsn).then_some(Step::Advance(to))",
         "(to < own.confirmed_flush_lsn).then_some(Step::Advance(to))")]),
    ("a logical slot that was lost is made anew", "slots", "I-SL", [
        (LOGICAL, "!own.iter().any(|slot| slot.name == name) && !self.is_lost(name)",
         "!own.iter().any(|slot| slot.name == name)")]),
    ("a leader that leads again gives its logical slots up", "slots", "I-SL/expectation", [
        (LOGICAL, "left.timeline == self.led_on", "left.timeline == u32::MAX")]),
    ("a copy stays where no consumer will go on", "slots", "I-SL", [
        (REPLICA, "idle.filter(|_| known.knows(name)).map(|_| Step::Drop)",
         "idle.filter(|_| !known.knows(name)).map(|_| Step::Drop)")]),
    # ---- the watchdog device behind the guard
    ("renewals do not feed the watchdog", "watchdog", "I-WD", [
        (WATCHDOG, "Some(_) => Step::Feed,", "Some(_) => Step::Leave,")]),
    ("a leader that is cut off writes until its watchdog resets it", "watchdog", "I-WD", [
        (WATCHDOG, "(self.ttl_ms + STOP_MS).saturating_sub(MARGIN_MS + self.timeout_ms())", "0")]),
    ("the watchdog outlasts the lease", "watchdog", "I-WD", [
        (WATCHDOG, "None => ttl_s - MARGIN_S_MAX.min((ttl_s + 2) / 3),", "None => 3 * ttl_s,"),
        (WATCHDOG, "timeout_ms < least_ms || timeout_ms > most_ms", "timeout_ms < least_ms"),
        (WATCHDOG, "Some(self.timeout_s.min(left_s))", "Some(self.timeout_s)")]),
    ("in a pause the watchdog counts on", "watchdog", "I-WD", [
        (WATCHDOG, "Some(NEVER) => Step::Close,", "Some(NEVER) => Step::Leave,")]),
    ("a lease in force leaves the watchdog no time", "watchdog", "I-WD", [
        (HOLDER, "self.held.iter_mut().for_each(|held| held.reserve_ms = reserve_ms);", "")]),
    ("the guard hears of the watchdog with the next renewal only", "watchdog", "I-WD", [
        (HOLDER, "self.held.iter_mut().for_each(|held| held.reserve_ms = reserve_ms);\n        self.deadline()",
         "let before = self.deadline();\n"
         "        self.held.iter_mut().for_each(|held| held.reserve_ms = reserve_ms);\n        before")]),
    ("a watchdog that was closed takes its time off the lease still", "watchdog", "expectation", [
        (HOLDER, "|held| held.reserve_ms = reserve_ms", "|held| held.reserve_ms = held.reserve_ms.max(reserve_ms)")]),
    ("in a pause the watchdog takes its time off for ever", "watchdog", "I-WD", [
        (LEASE, "if latest == NEVER { NEVER } else { latest.saturating_sub(self.reserve_ms) }",
         "latest.saturating_sub(self.reserve_ms)")]),
    ("a leader with a watchdog renews too late", "watchdog", "expectation", [
        (LEASE, "_ => renew_every_watched(shortest),", "_ => 6 * renew_every_watched(shortest),")]),
    ("a watchdog that the ttl leaves no time stays open", "watchdog", "I-WD", [
        (WATCHDOG, "|| self.fits(self.ttl_ms)", "|| true")]),
    ("a watchdog may have less time than a renewal takes", "watchdog", "expectation", [
        (WATCHDOG, "3 * renew_every_watched(ttl_ms) + RENEWAL_MS + STOP_MS",
         "(renew_every_watched(ttl_ms) + RENEWAL_MS).min(STOP_MS)")]),
    ("the watchdog counts to the guard's deadline", "watchdog", "I-WD", [
        (WATCHDOG, "let lease_end = deadline + MARGIN_MS + self.reserve_ms();", "let lease_end = deadline;")]),
    # ---- epochs
    ("grant without LeaseOver", "epoch", "P1", [
        (ARBITER, "(Some(lease), _) => self.watch_lease(ctx, lease, &evidence.seen),",
         "(Some(l), _) if ctx.now < l.ttl_ms / 2 + gossip.received().get(&l.holder).map_or(0, |h| "
         "h.heard_at) => {\n                self.watch_lease(ctx, l, &evidence.seen)\n            }"),
        (ARBITER, "(None, Initialize::Absent) => self", "(_, Initialize::Absent) => self"),
        (ARBITER, "(None, Initialize::Done { .. }) => self", "(_, Initialize::Done { .. }) => self"),
        (APPLY, "if let Some(held) = &self.lease {",
         "if let Some(held) = self.lease.as_ref().filter(|_| false) {")]),
    ("a late release ends the next lease", "epoch", "P1", [
        (APPLY, "        self.with_lease(epoch, |s| {\n            s.lease = None;\n"
         "            s.widen_failsafe();",
         "        let epoch = self.lease.as_ref().map_or(epoch, |lease| lease.epoch);\n"
         "        self.with_lease(epoch, |s| {\n            s.lease = None;\n"
         "            s.widen_failsafe();")]),
    # ---- votes, terms and their disk
    ("term and vote are not written", "vote", "P6", [
        ("src/pure/consensus/raft/entry.rs", "hard_state: Some(bytes(ready.hs().unwrap_or(known))),",
         "hard_state: Some(bytes(known)).filter(|_| false),")]),
    ("messages before the write", "vote", "P6", [
        (HELD, "if alive && !vote_pending {", "if true {")]),
    ("acknowledged before the write", "vote", "P6", [
        (HELD, "if alive && !vote_pending {", "if !vote_pending {")]),
    ("a write counts for later ones", "vote", "P6", [
        (HELD, "if front.number > number && front.wrote {", "if false {")]),
    # ---- membership
    ("the snapshot forgets who votes", "membership", "P7/assertion", [
        ("src/pure/consensus/raft/group/ready.rs", "        meta.set_conf_state(log.conf_state.clone());\n", "")]),
    ("the first snapshot forgets a voter", "membership", "P7/assertion/P3/P1", [
        ("src/pure/consensus/message.rs",
         "conf.set_voters(self.voters.iter().map(|(id, _)| *id).collect());",
         "conf.set_voters(self.voters.iter().skip(1).map(|(id, _)| *id).collect());")]),
    ("the arbiter is told nothing of fresh facts", "membership", "P7", [
        ("src/pure/consensus/election/mod.rs", "asking.answered.extend(answers.map(|(id, _)| *id));", "drop(answers);")]),
    # ---- guard and promotion
    ("promotion without a guard", "guard", "P7", [
        (FLOW + "promote.rs", "Operation::ArmGuard { epoch: self.epoch }", "Operation::Checkpoint")]),
    ("guard stands down before the stop", "guard", "P1", [
        (FLOW + "demote.rs", "Activity::StopPostgres => Operation::StopPostgres { mode: self.mode },",
         "Activity::StopPostgres => Operation::DisarmGuard,")]),
    ("a lost lease is no reason to stop", "guard", "P7", [
        (FLOW + "node/conditions.rs", "Guard::LeaseIsLost => lease_is_lost(node, s),",
         "Guard::LeaseIsLost => lease_is_lost(node, s) && false,")]),
    ("the lease goes back while PostgreSQL runs", "guard", "P1", [
        (FLOW + "demote.rs", "Activity::StopPostgres => Operation::StopPostgres { mode: self.mode },",
         "Activity::StopPostgres => Operation::Checkpoint,"),
        (FLOW + "demote.rs", "Activity::DisarmGuard => Operation::DisarmGuard,",
         "Activity::DisarmGuard => Operation::Checkpoint,")]),
    ("handed over while PostgreSQL runs", "guard", "P1", [
        (FLOW + "switchover.rs", "Activity::StopPostgres => Operation::StopPostgres { mode: StopMode::Fast },",
         "Activity::StopPostgres => Operation::Checkpoint,"),
        (FLOW + "switchover.rs", "Activity::DisarmGuard => Operation::DisarmGuard,",
         "Activity::DisarmGuard => Operation::Checkpoint,")]),
    # ---- the bootstrap of a cluster
    ("script left out", "bootstrap", "P3", [
        (FLOW + "bootstrap.rs", "Guard::HasScript => self.has_script,", "Guard::HasScript => false,")]),
    ("recovery left out", "bootstrap", "P3", [
        (FLOW + "bootstrap.rs", "Guard::IsRestored => self.method_name() != INITDB,",
         "Guard::IsRestored => false,")]),
    ("seal left out", "bootstrap", "P3", [
        (FLOW + "bootstrap.rs", "Activity::SealCluster => Operation::SealCluster,",
         "Activity::SealCluster => Operation::Checkpoint,")]),
    ("a failed creation gives the lease back while it runs", "bootstrap", "P1", [
        ("statecharts/cluster_init.json",
         '"invoke": { "src": "run_bootstrap_flow", "onDone": "identifying", "onError": { "target": "quarantining"',
         '"invoke": { "src": "run_bootstrap_flow", "onDone": "identifying", "onError": { "target": "giving_up"')]),
    ("anybody founds alone", "bootstrap", "P3", [
        (FOUNDING, "self.configured.len() / 2 + 1", "self.configured.len() / 9 + 1")]),
    ("the promise is not written down", "bootstrap", "P3/P7", [
        ("src/pure/consensus/membership/joining.rs", "        self.record = record;\n        out.keep(self.record.clone());\n", "        self.record = record;\n")]),
    # ---- the machine and its journal
    ("stale visit accepted", "machine", "P5", [
        (MACHINE, "if input.visit().is_some_and(|visit| visit != self.visit) {",
         "if input.visit().is_some_and(|visit| visit > self.visit) {")]),
    ("effects before the record", "machine", "P6", [
        ("src/pure/machine/record.rs", "journal.append(self.record, self.input)?;",
         "let _ = journal.append(self.record, self.input);")]),
    ("a resumed machine begins nothing", "machine", "P5", [
        (MACHINE, "        (machine.visit, machine.seq) = (record.visit + 1, record.seq);\n"
         "        let effects = machine.arrival();",
         "        (machine.visit, machine.seq) = (record.visit + 1, record.seq);\n"
         "        let effects = vec![];")]),
    ("a resumed machine begins anew", "machine", "P6", [
        (MACHINE, "        let state = record.state();", "        let state = record.state().filter(|_| false);")]),
    ("timers are lost", "machine", "P7", [
        (MACHINE, "work.map(|operation| Effect::Begin { visit, operation }).into_iter().chain(wakes).collect()",
         "work.map(|operation| Effect::Begin { visit, operation }).into_iter().chain(wakes.take(0)).collect()")]),
    ("what was left goes on", "machine", "P5/P7", [
        (MACHINE, "let mut effects = if busy { vec![Effect::Cancel] } else { vec![] };",
         "let mut effects = if busy { vec![] } else { vec![] };")]),
    # ---- who may lead
    ("rank ignores the synchronous set", "rank", "P2", [
        (ELIGIBILITY, "synchronous(election, all, candidate, (kept_on, position))?;",
         "synchronous(election, all, candidate, (kept_on, position)).unwrap_or(false);")]),
    ("rank ignores lag", "rank", "P2", [
        ("src/pure/cluster/failover/eligibility/position.rs",
         "if !may_lag && lag_bytes > election.dynamic.maximum_lag_on_failover {", "if false {")]),
    ("what a new leader lacks is counted from where it is now", "timeline", "P2", [
        ("src/pure/cluster/failover/data_loss.rs", "known.kept(end.timeline, end.at)?;",
         "known.kept(end.timeline, end.at)?; let at = at.max(leader.position);")]),
    # ---- the synchronous set
    ("the old synchronous set outlives a grant", "sync", "P2", [
        (APPLY, "            self.name_synchronous_leader(copy, timeline);\n", "")]),
    ("named before it holds what was acknowledged", "sync", "P2", [
        (SYNC, "w.flush_lsn >= own.waits_since", "true"),
        (SYNC, "sql.position() >= leader.waits_since", "sql.timeline > 0")]),
    ("PostgreSQL stops waiting before the log knows", "sync", "P2", [
        (SYNC, "if kept != known || self.logged().is_none() {", "if self.logged().is_none() {")]),
    ("strict mode ends with the last standby", "sync", "I-QC", [
        (SYNC, "if wanted.is_empty() && self.dynamic.synchronous_mode_strict {", "if false {"),
        (SYNC, "(true, true) => STRICT_PLACEHOLDER.to_string(),", "(true, true) => String::new(),")]),
    ("with a quorum whoever answers may lead", "sync", "P2", [
        ("src/pure/cluster/failover/eligibility/quorum.rs", "if leader.is_none() && answered < needed {", "if needed == 0 {")]),
    ("with a quorum one answer too few is enough", "sync", "P2", [
        ("src/pure/cluster/failover/eligibility/quorum.rs", "(answers.len(), sync.quorum as usize + 1)",
         "(answers.len() + 1, sync.quorum as usize + 1)")]),
    ("a leader that may only be suspended keeps its standbys", "sync", "P2", [
        ("src/pure/cluster/failover/detach.rs", "sync.ended_at = index;", "sync.ended_at = 0 * index;")]),
    ("what a standby has confirmed and not replayed does not count", "sync", "P2", [
        ("src/pure/cluster/facts/sql.rs", "self.receive_lsn = end;", "")]),
    ("promoted again while its standbys count", "sync", "P2", [
        (SYNC, "cluster.has_keys() && cluster.sync.as_ref().is_some_and(is_its)",
         "cluster.has_keys() && cluster.sync.as_ref().is_some_and(is_its) && false")]),
    ("another setting before the log covers it", "sync", "P2", [
        ("src/pure/cluster/sync/quorum.rs", "let covered = known.covers(&target) ||", "let covered = true ||")]),
    ("a quorum of standbys that lack what was acknowledged before", "sync", "P2", [
        ("src/pure/cluster/sync/quorum.rs", "(holding.len() >= target.number).then", "(holding.len() <= target.number).then")]),
    # ---- planned exchanges
    ("any standby may take over, however far it is", "switchover", "I-SW", [
        ("src/pure/cluster/failover/wal_received.rs", "(counts && sql.has_received(timeline, end))",
         "(counts && sql.has_received(timeline, Lsn(end.0.min(1))))")]),
    ("a leader stops for a candidate that does not follow", "switchover", "I-SW", [
        (FLOW + "switchover.rs", "Activity::AwaitFollowed => self.await_ready(),",
         "Activity::AwaitFollowed => Operation::Checkpoint,")]),
    ("writers wait for long for what a candidate lacks", "switchover", "I-SW", [
        (FLOW + "switchover.rs", "Delay::AwaitTimeout => 5_000,", "Delay::AwaitTimeout => 30_000,")]),
    ("what was written after the checkpoint may be missing", "switchover", "I-SW", [
        (FLOW + "switchover.rs", "Activity::AwaitReceived => self.await_received(self.shutdown.as_ref()),",
         "Activity::AwaitReceived => self.await_received(self.checkpoint.as_ref()),")]),
    ("a candidate that lacks the rest leads after the wait", "switchover", "I-SW", [
        ("statecharts/switchover.json", '"after": { "await_timeout": { "target": "awaiting_any", "actions": ["let_arbiter_choose"] } }',
         '"after": { "await_timeout": "handing_over" }')]),
    ("a leader stops for a candidate that has not followed in time", "switchover", "I-SW", [
        ("statecharts/switchover.json", '"after": { "follow_timeout": "clearing" }',
         '"after": { "follow_timeout": "stopping" }')]),
    ("writers wait for long for any other member", "switchover", "I-SW", [
        (FLOW + "switchover.rs", "Delay::AwaitAnyTimeout => 1_000,", "Delay::AwaitAnyTimeout => 30_000,")]),
    ("a switchover that was given up is tried again and again", "switchover", "expectation", [
        (FLOW + "switchover.rs", "Activity::ClearRequest => {\n"
         "                Operation::Propose { command: Command::ClearFailover { expected: None } }\n            }",
         "Activity::ClearRequest => Operation::Checkpoint,")]),
    ("another leads than the member that was named", "switchover", "expectation", [
        (FLOW + "switchover.rs", "hand_over_to: self.candidate.clone(),", "hand_over_to: None,")]),
    ("in a pause no other member is named in place of the candidate", "switchover", "expectation", [
        (FLOW + "switchover.rs", "self.candidate = Some(by.clone());", "let _ = by;")]),
    ("a switchover that was ordered for later happens at once", "switchover", "expectation", [
        (COMPUTE, "time_of(request).is_some_and(|at| at <= now)", "time_of(request).is_some()")]),
    ("a switchover whose time comes in a pause is carried out", "switchover", "expectation", [
        (COMPUTE, "if !is_meant || stale || paused && at.is_some() {", "if !is_meant || stale {")]),
    # ---- copies and timelines
    ("a diverged copy is removed unasked", "copies", "P4", [
        (FLOW + "rejoin.rs",
         '_ => return Operation::MoveDataDirectoryAside { suffix: String::from("diverged") },',
         '_ => "remove_data_directory_on_diverged_timelines",')]),
    ("histories are not compared", "copies", "P7", [
        (FLOW + "rejoin.rs",
         "matches!(input, Input::Done { report: Report::Diverged { yes: false, .. }, .. })",
         "matches!(input, Input::Done { .. })")]),
    # ---- standby clusters
    ("promoted while the remote writes", "standby", "P1", [
        ("src/pure/cluster/standby.rs",
         "(RemoteRelation::Same, Some(facts)) if facts.accepts_writes != Some(false) => {",
         "(RemoteRelation::Same, Some(facts)) if facts.accepts_writes.is_none() => {")]),
    ("an old look at the remote counts", "standby", "P1", [
        ("src/pure/cluster/standby.rs",
         "let fresh = remote.filter(|facts| facts.config_version == self.config_version);",
         "let fresh = remote;")]),
    ("nobody asks the remote", "standby", "P1", [
        ("src/pure/cluster/standby.rs",
         "if order.even_if_remote_writes || section.host.is_none() {", "if true {")]),
]

# What was thought of and is not in the list, and which rule or test holds it instead.
COVERED = [
    ("a dozen more of the decisions: what a restart knows of votes, leases and children, how far the last leader was, "
     "another copy under a synchronous name, two votes in founding, …",
     "most were found by a seed once; later rules make up for them, or only thousands of runs show them. scripts/mutants "
     "plants them (the end of host_faults.py), and tests of the decisions notice"),
    ("a build that is left for a guard that is left over keeps its upstream", "a node disarms such a guard before it builds; "
     "`leaving_build_state_resets_upstream` in pure/flow/node/tests.rs holds it for every edge, and the simulator "
     "for every build that is left"),
    ("a promotion asks the log for its timeline", "the simulated operation did; tests/common/contract.rs demands the "
     "reserved number of both worlds"),
    ("the last leader's unacknowledged tail bars a synchronous standby",
     "the entry that ends a lease records where its holder's timeline began, which cuts that tail off in the story; "
     "`synchronous_standby_may_lack_unacknowledged_wal` in pure/cluster/eligibility/synchronous_tests.rs holds it"),
    ("LeaseOver ends any lease",
     "only a settled arbiter proposes it, into its own log, for the lease it has applied last, and every "
     "grant stands behind it there; the same rule (with_lease) is broken by `a late release ends the "
     "next lease`, where a holder's word can really come late"),
    ("named before PostgreSQL calls it synchronous",
     "in the simulator a setting that is shown is in force, so flush_lsn >= since says more; the walsender "
     "that has not reloaded yet exists only in a real PostgreSQL"),
    ("raft ids used twice", "the made-up nodes draw an id with every state directory, as the host does, which "
     "is not part of the package; tests/cluster/provision/wiped.rs holds it"),
    ("recovery with survivors", "`surus recover` runs on a stopped node; tests/cluster/membership/quorum_loss.rs and "
     "tests/pure/consensus hold it"),
    ("replica build verification", "a made-up copy is whole or absent; tests/pure/replica_build.rs and "
     "tests/postgres/provision/basebackup.rs hold it"),
    ("who we were is taken for another", "whoever streams from its former self is stopped by a later rule now, in the "
     "simulator; `lease_of_own_former_id_is_treated_as_unheld` in pure/situation/tests.rs was seen red"),
    ("whoever loses its data by order may lead", "it resigns, and another leads; "
     "`rebuilding_member_is_ineligible` in pure/cluster/rank.rs was seen red"),
    ("nobody waits longer for a slow PostgreSQL", "in the simulator none is slow once the faults have ended; "
     "`slow_member_eventually_becomes_leader` in tests/pure/consensus was seen red"),
]
