//! Public items of `pure` in 0.2.0.
items!(surus::pure;);
items!(surus::pure::chart; Chart Edge Fault Implementation Name Names Rows StateRow Text Trigger);
items!(surus::pure::chart::draw; mermaid section);
items!(surus::pure::chart::source; Fault);
items!(surus::pure::chart::step; Crossing Interpreter Walk enter step);
items!(surus::pure::cluster; Millis NEVER RaftId);
items!(surus::pure::cluster::apply;);
items!(surus::pure::cluster::command; Command Outcome);
items!(surus::pure::cluster::eligibility; Candidate Election Ineligible Kept eligible may_create may_lead);
items!(surus::pure::cluster::event_log; EVENTS_MAX);
items!(surus::pure::cluster::events; Event Operator);
items!(surus::pure::cluster::facts; BuildProgress DataDirectory Facts Phase RemoteFacts);
items!(surus::pure::cluster::failsafe;);
items!(surus::pure::cluster::handover; Token);
items!(surus::pure::cluster::known_keys; KnownKeys removed);
items!(surus::pure::cluster::last_leader; LastLeader);
items!(surus::pure::cluster::loss; Found Loss parted);
items!(surus::pure::cluster::merge; difference merge);
items!(surus::pure::cluster::node_key; NodeKey);
items!(surus::pure::cluster::pause;);
items!(surus::pure::cluster::phases; LeaderChange Phases);
items!(surus::pure::cluster::poll_sequence; PollSequence);
items!(surus::pure::cluster::promotion; Patience Replay hangs_since has_begun has_declined has_led_before);
items!(surus::pure::cluster::rank; furthest rank);
items!(surus::pure::cluster::received; awaited receiver);
items!(surus::pure::cluster::remote;
    Polled RemoteRelation SLOT_LOOKS is_behind_remote leader_lacks_timeline remote_lacks_timeline standing
);
items!(surus::pure::cluster::removal;);
items!(surus::pure::cluster::schedule; is_stale);
items!(surus::pure::cluster::slots; Orphans Step holds leaders_step replicas_step);
items!(surus::pure::cluster::slots::awaited; awaited_slots);
items!(surus::pure::cluster::slots::logical; Known Step step wanted);
items!(surus::pure::cluster::slots::replica; Replica);
items!(surus::pure::cluster::slots::restarts; Restarts);
items!(surus::pure::cluster::slots::unusable; unusable);
items!(surus::pure::cluster::slots::way; is_fed_by_archive way_to_the_leader);
items!(surus::pure::cluster::sql_facts; ANY_TIMELINE Slot SqlFacts SqlFailure Walsender);
items!(surus::pure::cluster::standby;);
items!(surus::pure::cluster::state;
    ClusterState CopyId DECISIONS_MAX Decision FailoverRequest Failsafe HistoryRow Initialize InitializeFailure Kept
    Lease MEMBERS_MAX Member Order Pause Purpose REMOVED_MAX Standby Status Sync Verdict
);
items!(surus::pure::cluster::sync;
    STRICT_PLACEHOLDER SyncStep commits_wait_for counts_on_standbys_of names_before_promotion next_step
    waits_for_nobody waits_in_vain
);
items!(surus::pure::cluster::timelines; Timelines);
items!(surus::pure::cluster::tokens; IssuedToken TokenRole usable);
items!(surus::pure::config;
    BinNames Bootstrap Callbacks ClientTls CommandOption Config CreateMethod Credentials Ctl CustomMethod Decoding
    Dynamic FAST_STOP_MS_MAX Fault HISTORY_MAX HostPort IgnoredSlot JoinToken LIBPQ_KEYWORDS Log LogField LogFormat
    NotAnAddress POLL_MS_MAX PeerAccess PermanentSlot PgUser PostgresSettings Postgresql REST_PORT Raft RaftTls Reading
    ReplicaMethod RestApi RestRole RestUser RoleSettings SERVER_NAMES Secret ServerTls StandbyCluster SynchronousMode
    Tags VerifyClient Watchdog command_words find_place fingerprint is_loopback is_server_name load
    named_password_files overlap read_for_client read_parts whole yaml_value
);
items!(surus::pure::config::by_role; RoleSettings holds_parameters without_role);
items!(surus::pure::config::change; Change Effect change);
items!(surus::pure::config::dynamic;);
items!(surus::pure::config::effective; effective);
items!(surus::pure::config::faults; Fault Place Report);
items!(surus::pure::config::ignored; IgnoredSlot covers_nothing);
items!(surus::pure::config::network; Network);
items!(surus::pure::config::option; BASEBACKUP_FORBIDDEN INITDB_FORBIDDEN REWIND_FORBIDDEN command_options);
items!(surus::pure::config::overridden; overridden);
items!(surus::pure::config::own_logins; ShutOut local_host shut_out_here shut_out_others);
items!(surus::pure::config::password_file; variable);
items!(surus::pure::config::permanent_slots; KEYS obstacle);
items!(surus::pure::config::reader; Section);
items!(surus::pure::config::redact; HIDDEN named_secrets pairs redacted redacted_text);
items!(surus::pure::config::scalar; parse_bool parse_int python_text python_truth setting_text text_of_setting);
items!(surus::pure::config::slots_copy; restarts);
items!(surus::pure::config::tags; Tags);
items!(surus::pure::config::tree; Kind Node join);
items!(surus::pure::consensus; Consensus);
items!(surus::pure::consensus::context; Context Role Settings TICKS_AT_ONCE);
items!(surus::pure::consensus::event; ConsensusEvent);
items!(surus::pure::consensus::founding; Founding FoundingOutput FoundingRecord GRACE_MS HeardOf Traces);
items!(surus::pure::consensus::founding_record; FoundingRecord);
items!(surus::pure::consensus::gossip; Gossip);
items!(surus::pure::consensus::group; ELECTION_TICKS Group LogWrite Round);
items!(surus::pure::consensus::io; Input Options Outbox Output PROPOSE_MS_MAX Proposal Step);
items!(surus::pure::consensus::lease; Ack Arbiter Held Holder MARGIN_MS Nonce Promise Renewal renew_every_watched);
items!(surus::pure::consensus::lease::arithmetic;
    Ack Held MARGIN_MS Nonce Renewal Respected renew_every renew_every_watched ttl_with_drift
);
items!(surus::pure::consensus::lease::failsafe; Failsafe);
items!(surus::pure::consensus::log; MemoryLog SNAPSHOT_EVERY SNAPSHOT_EVERY_BYTES);
items!(surus::pure::consensus::message; Book FoundingStatus Genesis Greeting HeardOf Named PeerMessage);
items!(surus::pure::consensus::message_filter; PLACE_MAX can_be is_unwritten rejection);
items!(surus::pure::consensus::quorum_loss; Recovery first_id last_state recover);
items!(surus::pure::consensus::saved; Restoration Saved SnapshotKey Voucher);
items!(surus::pure::doctor; Disk Finding GuardFacts HostFacts Memory Postmaster Service Severity Trend body findings);
items!(surus::pure::dump; SCHEMA assemble);
items!(surus::pure::dump::text; text);
items!(surus::pure::flow; BUILT_IN);
items!(surus::pure::flow::any;
    Begun Creation IDS Local NODE Visitor cause_sentence id_of resume sentence start start_node stops visit
);
items!(surus::pure::flow::bootstrap;
    Action Activity Bootstrap CHART Delay Event EventName Guard INITDB Limits Names State
);
items!(surus::pure::flow::cluster_init; Action Activity CHART ClusterInit Delay Event EventName Guard Names State);
items!(surus::pure::flow::demote; Action Activity CHART Delay Demote Event EventName Guard Names State);
items!(surus::pure::flow::node; Action Activity CHART Delay Event EventName Guard Names Node State);
items!(surus::pure::flow::promote; Action Activity CHART Delay Event EventName Guard Names Promote State);
items!(surus::pure::flow::rejoin; Action Activity CHART Delay Event EventName Guard Names Rejoin State);
items!(surus::pure::flow::replica_build;
    Action Activity BASEBACKUP CHART Delay Event EventName Failure Guard Names ReplicaBuild State Trial
);
items!(surus::pure::flow::restart; Action Activity CHART Delay Event EventName Guard Names Restart State);
items!(surus::pure::flow::standby_leader; Action Activity CHART Delay Event EventName Guard Names StandbyLeader State);
items!(surus::pure::flow::switchover; Action Activity CHART Delay Event EventName Guard Names State Switchover);
items!(surus::pure::guard; Grant awaits_lease covers);
items!(surus::pure::machine;
    Activity Delay Effect EventName Flow FollowsSituation Input Journal Machine Record State Step
);
items!(surus::pure::machine::any;
    Answer AnyEffect AnyJournal AnyMachine Content JournalEntry Occurrence Written resume start
);
items!(surus::pure::machine::stack; ChildOf Frame Moved Order Outcome Run);
items!(surus::pure::node;);
items!(surus::pure::node::assess; Assessment Own assess may_be_rebuilt);
items!(surus::pure::node::clearing; Clearing LEADER_MS_MAX ON_DIVERGED_TIMELINES ON_REWIND_FAILURE is_permitted_by);
items!(surus::pure::node::known; Flows);
items!(surus::pure::node::requests; moved restart_outcome);
items!(surus::pure::node::situation;
    Demotion HandOver KnownCluster LeaseStatus LocalServer OperatorRequests Policy Situation Sources StandbyStatus
    SyncStatus
);
items!(surus::pure::node::slots; Node Slots);
items!(surus::pure::node::status; Seen phase why_blocked);
items!(surus::pure::operation;
    FlowInput Inspection Method Offer OfferKind Operation REINITIALIZE Ran ReinitOptions RejoinRules Release Remote
    Report Source StartAs StartFault StopMode VOTE_MS_MAX WipePermission
);
items!(surus::pure::patroni; Answer PATRONI_VERSION);
items!(surus::pure::patroni::arbiter; sentence successor);
items!(surus::pure::patroni::basic_auth; Refusal check header who);
items!(surus::pure::patroni::cluster; body history is_promoted leader_changes state);
items!(surus::pure::patroni::dynamic; check check_slots different in_one_spelling patched warnings);
items!(surus::pure::patroni::events; body line request row time);
items!(surus::pure::patroni::failsafe; PromiseRequest check promise promised request);
items!(surus::pure::patroni::health; Query code parameter);
items!(surus::pure::patroni::json; dumps);
items!(surus::pure::patroni::keys; failsafe member_value value);
items!(surus::pure::patroni::logins; may_write shut_out warnings);
items!(surus::pure::patroni::members; Removal body may_be_removed outcome to_dial to_vote votes);
items!(surus::pure::patroni::metrics; text wrong_passwords);
items!(surus::pure::patroni::metrics::certificates; shown);
items!(surus::pure::patroni::output; MARKS remove);
items!(surus::pure::patroni::pause; SecondPrimary beside_the_leader leader_that_is_down may_resume second_primaries);
items!(surus::pure::patroni::probe; liveness readiness turns);
items!(surus::pure::patroni::quantity; ago bytes milliseconds seconds);
items!(surus::pure::patroni::reinit; Reinit check);
items!(surus::pure::patroni::restart; Restart STARTED applies of_schedule parse scheduled shown version);
items!(surus::pure::patroni::rights; READS_BY_LOGIN depends_on_login may may_patch needed);
items!(surus::pure::patroni::schedule; check isoformat read);
items!(surus::pure::patroni::snapshot; Snapshot SyncDuty answering);
items!(surus::pure::patroni::standby; follows_a_stranger order own waits_for);
items!(surus::pure::patroni::status; body system_identifier);
items!(surus::pure::patroni::switchover; Accepted Action check outcome patience_s unknown verdicts);
items!(surus::pure::patroni::tags; matches);
items!(surus::pure::patroni::tokens; Issuers body named wanted);
items!(surus::pure::patroni::upgrade; FINAL body may_end);
items!(surus::pure::postgres;);
items!(surus::pure::postgres::backup_label; BackupLabel parse);
items!(surus::pure::postgres::checkpoints; REPEAT_MS_MAX is_worth_another);
items!(surus::pure::postgres::conninfo; PrimaryConninfo conninfo parse_conninfo pgpass user_conninfo);
items!(surus::pure::postgres::control; Control parse);
items!(surus::pure::postgres::hba; file_text is_ours named_files trust_lines trusting unreadable unreadable_to);
items!(surus::pure::postgres::hba_login; Login Way refusal);
items!(surus::pure::postgres::history;
    Divergence Left Lineage NO_WAY Switch before divergence file_number is_no_way namesake parse wrote_beside
);
items!(surus::pure::postgres::lsn; Lsn);
items!(surus::pure::postgres::owned; is_from_local is_on_command_line is_owned owned_values);
items!(surus::pure::postgres::postmaster_pid; PostmasterPid Status parse);
items!(surus::pure::postgres::progress; Progress parse);
items!(surus::pure::postgres::recovery;
    NAMES Restored Signal Upstream is_recovery restored sets_target setting_in standby_parameters target_action
    target_parameters without without_effect without_recovery
);
items!(surus::pure::postgres::session_options;
    LATER_TIMEOUTS NO_EVENT_TRIGGERS NO_IDLE_TIMEOUT STATEMENT_MS question_ms session_options tool_options
);
items!(surus::pure::postgres::settings;
    Parameters Rendered Server command_line conf_settings conf_text directories parameter_text parameters quoted raise
    raised_arguments to_vet with_default
);
items!(surus::pure::postgres::slot; NAME_LENGTH_MAX share_a_name slot_name unfit_name);
items!(surus::pure::postgres::slot_state; SlotState parse);
items!(surus::pure::postgres::start_rules; unfit_for_a_start);
items!(surus::pure::postgres::state; PgState Role);
items!(surus::pure::postgres::sync_names; any_names first_names quoted read waited_for);
items!(surus::pure::postgres::target; PARAMETERS RecoveryEnd RecoveryProgress last_switch left_by_restores);
items!(surus::pure::postgres::version; Feature MANAGED Version);
items!(surus::pure::postgres::wal; HEAD_BYTES Segment archive_words file_name is_file_name last_read record);
items!(surus::pure::postgres::wal_e; Backup Fault Limits parse);
items!(surus::pure::problem; Problem ResultExt);
items!(surus::pure::random; from_text next);
items!(surus::pure::replay; Again Outcome again);
items!(surus::pure::replay::history; Decision History SCHEMA Transition);
items!(surus::pure::shared; Shared);
items!(surus::pure::view;
    GuardView Heard LeaseView LocalView MachineView PeerView Promises RaftView Recorded TransitionView View
    WatchdogView absent others silent
);
items!(surus::pure::watchdog; Countdown Mode Step step);
