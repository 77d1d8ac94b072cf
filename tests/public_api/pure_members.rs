//! Methods, fields and variants of `pure` in 0.2.0, except `cluster` and `consensus`.
use surus::pure::flow::restart::Restart;

methods!(surus::pure::chart::Chart;
    ancestry delays_of edges_of events_of leaf parse sentence state trigger_text vocabulary_faults
);
fields!(surus::pure::chart::Chart;
    id description fingerprint initial states edges events guards actions activities delays vocabulary
);
fields!(surus::pure::chart::Edge; source trigger guard target actions description);
fields!(surus::pure::chart::Fault; state problem);
fields!(surus::pure::chart::StateRow; name description parent initial is_final is_failure activity);
variants!(surus::pure::chart::Trigger; Event Done Error After Always);
variants!(surus::pure::chart::step::Crossing; Left Entered);
fields!(surus::pure::chart::step::Walk; edges state arrived trace);
methods!(surus::pure::config::BinNames; of);
methods!(surus::pure::config::Bootstrap; custom);
fields!(surus::pure::config::Bootstrap;
    dcs initdb pg_hba post_bootstrap methods method_timeout_s recovery_timeout_s post_bootstrap_timeout_s
);
fields!(surus::pure::config::Callbacks; on_start on_stop on_restart on_reload on_role_change);
fields!(surus::pure::config::ClientTls; insecure cacert certfile keyfile keyfile_password);
methods!(surus::pure::config::CommandOption; argument arguments);
fields!(surus::pure::config::CommandOption; name value);
methods!(surus::pure::config::Config; uri_prefix whole_scope);
fields!(surus::pure::config::Config;
    path scope namespace name log restapi ctl raft bootstrap postgresql tags watchdog refuses_commands warnings
);
methods!(surus::pure::config::CreateMethod; name);
variants!(surus::pure::config::CreateMethod; Initdb Custom);
methods!(surus::pure::config::Credentials; are_whole);
fields!(surus::pure::config::Credentials; username password);
fields!(surus::pure::config::Ctl; authentication tls);
fields!(surus::pure::config::CustomMethod; name command no_params keep_existing_recovery_conf recovery_conf extra);
fields!(surus::pure::config::Decoding; database plugin);
methods!(surus::pure::config::Dynamic; KEYS fast_stop_ms from_value refuse_commands);
fields!(surus::pure::config::Dynamic;
    ttl_ms loop_wait_ms retry_timeout_ms maximum_lag_on_failover check_timeline pause max_timelines_history
    failsafe_mode primary_start_timeout_ms primary_stop_timeout_ms synchronous_mode synchronous_mode_strict
    synchronous_node_count maximum_lag_on_syncnode member_slots_ttl_ms voters_max dead_voter_timeout_ms
    join_requires_token rekey_after_ms postgresql permanent_slots restarts_for_slots ignored_slots standby_cluster
    leaves_standby warnings
);
fields!(surus::pure::config::Fault; source key line message);
methods!(surus::pure::config::HostPort; is_same of_url parse);
fields!(surus::pure::config::HostPort; host port);
methods!(surus::pure::config::IgnoredSlot; covers);
fields!(surus::pure::config::IgnoredSlot; name kind database plugin);
methods!(surus::pure::config::JoinToken; names new parse text);
fields!(surus::pure::config::JoinToken; secret addrs);
fields!(surus::pure::config::Log; level kind dir file_size_bytes file_num mode format json static_fields dateformat);
variants!(surus::pure::config::LogField; Time Milliseconds Level Message Module Path Line Process Thread);
methods!(surus::pure::config::LogFormat; parse);
variants!(surus::pure::config::PeerAccess; Password Loopback Members Insecure);
fields!(surus::pure::config::PermanentSlot; name logical in_standby_cluster keep_unready);
fields!(surus::pure::config::PgUser; username password options);
methods!(surus::pure::config::PostgresSettings; depend_on_role in_role parameter);
fields!(surus::pure::config::PostgresSettings;
    parameters pg_hba pg_ident for_primary for_replica for_standby_leader recovery_conf use_pg_rewind use_slots
    remove_data_directory_on_rewind_failure remove_data_directory_on_diverged_timelines callbacks callbacks_wait
    pre_promote before_stop pg_ctl_timeout
);
methods!(surus::pure::config::Postgresql; method methods rewind_user);
fields!(surus::pure::config::Postgresql;
    listen_addresses port connect_address proxy_address data_dir bin_dir bin_names config_dir config_base_name database
    pgpass superuser replication rewind settings use_unix_socket custom_conf basebackup rewind_options
    create_replica_methods spare_methods
);
methods!(surus::pure::config::Raft; access);
fields!(surus::pure::config::Raft;
    data_dir self_addr bind_addr partner_addrs password password_previous token token_file insecure voters_max tls
);
fields!(surus::pure::config::RaftTls; certfile keyfile keyfile_password cafile);
fields!(surus::pure::config::Reading; config faults warnings);
fields!(surus::pure::config::ReplicaMethod;
    name command keep_data no_params no_leader keep_existing_recovery_conf extra
);
methods!(surus::pure::config::RestApi; asks_for_password logins);
fields!(surus::pure::config::RestApi;
    listen connect_address tls plain_changes authentication users http_extra_headers allowlist
    allowlist_include_members server_tokens
);
variants!(surus::pure::config::RestRole; Viewer Operator Admin);
fields!(surus::pure::config::RestUser; login cert_sha256 role);
fields!(surus::pure::config::RoleSettings; parameters pg_hba pg_ident);
fields!(surus::pure::config::ServerTls; certfile keyfile keyfile_password ciphers cafile verify_client);
methods!(surus::pure::config::StandbyCluster; address hosts);
fields!(surus::pure::config::StandbyCluster;
    host port primary_slot_name create_replica_methods restore_command archive_cleanup_command recovery_min_apply_delay
);
methods!(surus::pure::config::SynchronousMode; parse);
variants!(surus::pure::config::SynchronousMode; Off On Quorum);
methods!(surus::pure::config::Tags;
    clonefrom failover_priority insert nofailover noloadbalance nostream nosync novote replicatefrom shown
    sync_priority zone
);
variants!(surus::pure::config::VerifyClient; None Optional Required);
fields!(surus::pure::config::Watchdog; mode driver device safety_margin_s);
methods!(surus::pure::config::change::Change; pending touches);
variants!(surus::pure::config::change::Effect; Now RestartPostgresql RestartSurus AtCreation Refused);
methods!(surus::pure::config::faults::Place; new);
fields!(surus::pure::config::faults::Place; source line);
methods!(surus::pure::config::faults::Report; fault finish warn);
methods!(surus::pure::config::network::Network; contains parse);
fields!(surus::pure::config::own_logins::ShutOut; key what rule);
methods!(surus::pure::config::reader::Section;
    address at child entries filled filled_path filled_text flag get has_values integer items lines listening_address
    map mentions parsed_address parsed_listening pass_on present required_text secret text texts top truthy word
);
fields!(surus::pure::config::reader::Section; path);
variants!(surus::pure::config::tree::Kind; Scalar List Map);
methods!(surus::pure::config::tree::Node; from_value get get_mut is_null merge set value);
fields!(surus::pure::config::tree::Node; place kind);
fields!(surus::pure::doctor::Disk; holds free size fills);
fields!(surus::pure::doctor::Finding; severity member id sentence remedy);
fields!(surus::pure::doctor::GuardFacts; lacks_resume_timer lacks_exit_signal);
fields!(surus::pure::doctor::HostFacts;
    disks memory guard certificate_left_s raft_certificate_left_s waiting_certificates refused_wal service postmaster
    huge_pages_always not_listening_at exposed other_managers start_conf other_collations overridden is_root
    untried_methods
);
fields!(surus::pure::doctor::Memory; guard_is_unlocked waits_percent refuses_nothing);
fields!(surus::pure::doctor::Postmaster; pid oom_score_adj);
fields!(surus::pure::doctor::Service; name kind kill_mode oom_policy);
variants!(surus::pure::doctor::Severity; Critical Warning Info);
methods!(surus::pure::doctor::Trend; falls note);
methods!(surus::pure::flow::any::Creation; of);
fields!(surus::pure::flow::any::Creation; dcs methods has_script limits);
fields!(surus::pure::flow::any::Local;
    node postgres_runs creation primary_start_timeout_ms restart_timeout_ms fast_stop_ms
);
methods!(surus::pure::flow::bootstrap::Action; name);
variants!(surus::pure::flow::bootstrap::Action; NoteOutput NoteProblem NoteTimeout NoteRecovery NextMethod);
methods!(surus::pure::flow::bootstrap::Activity; name);
variants!(surus::pure::flow::bootstrap::Activity;
    CreateCluster VerifyRestored StartRestored AwaitRecovery CheckTarget CreateSuperuser StopRestored StartPrimary
    RunScript CreateRoles SealCluster StopFailed SetAside
);
methods!(surus::pure::flow::bootstrap::Bootstrap; method_name);
fields!(surus::pure::flow::bootstrap::Bootstrap; epoch has_script methods method limits ran recovery problem);
methods!(surus::pure::flow::bootstrap::Delay; name);
variants!(surus::pure::flow::bootstrap::Delay; CreateTimeout StartTimeout RecoveryTimeout ScriptTimeout);
methods!(surus::pure::flow::bootstrap::EventName; name);
methods!(surus::pure::flow::bootstrap::Guard; name);
variants!(surus::pure::flow::bootstrap::Guard; IsRestored MethodRemains HasScript);
fields!(surus::pure::flow::bootstrap::Limits; method_ms recovery_ms script_ms);
methods!(surus::pure::flow::bootstrap::State; name);
variants!(surus::pure::flow::bootstrap::State;
    Creating Verifying Launching Recovering CheckingTarget NamingSuperuser Settling Starting RunningScript
    CreatingRoles Sealing Clearing MovingAside Bootstrapped Failed
);
methods!(surus::pure::flow::cluster_init::Action; name);
variants!(surus::pure::flow::cluster_init::Action; NameMissingMethod NoteProblem NoteIdentity);
methods!(surus::pure::flow::cluster_init::Activity; name);
variants!(surus::pure::flow::cluster_init::Activity;
    ArmGuard StartAdopted RunReplicaBuildFlow RunBootstrapFlow ReadIdentity Publish StopPostgres SetAside ReportFailure
);
fields!(surus::pure::flow::cluster_init::ClusterInit; epoch node has_data runs remote config system_identifier problem);
methods!(surus::pure::flow::cluster_init::Delay; name);
variants!(surus::pure::flow::cluster_init::Delay; GuardTimeout StartTimeout CreateTimeout PublishTimeout);
methods!(surus::pure::flow::cluster_init::EventName; name);
methods!(surus::pure::flow::cluster_init::Guard; name);
variants!(surus::pure::flow::cluster_init::Guard; HasData NothingToCopy HasRemote IsForeign);
methods!(surus::pure::flow::cluster_init::State; name);
variants!(surus::pure::flow::cluster_init::State;
    Arming Adopting Cloning Bootstrapping Identifying Publishing Stopping Quarantining MovingAside GivingUp Initialised
    Failed
);
methods!(surus::pure::flow::demote::Action; name);
variants!(surus::pure::flow::demote::Action; NotePosition);
methods!(surus::pure::flow::demote::Activity; name);
variants!(surus::pure::flow::demote::Activity;
    Checkpoint StopPostgres StopPostgresAtOnce DisarmGuard ReleaseLease ShipWal RecordHandover
);
methods!(surus::pure::flow::demote::Delay; name);
variants!(surus::pure::flow::demote::Delay; StopTimeout GuardTimeout ShipTimeout);
methods!(surus::pure::flow::demote::Demote; new);
fields!(surus::pure::flow::demote::Demote; mode release shutdown hands_over stop_ms);
methods!(surus::pure::flow::demote::EventName; name);
methods!(surus::pure::flow::demote::Guard; name);
variants!(surus::pure::flow::demote::Guard; HandsClusterOver GivesLeaseBack HasShutdownCheckpoint);
methods!(surus::pure::flow::demote::State; name);
variants!(surus::pure::flow::demote::State;
    Beginning Checkpointing Stopping StoppingAtOnce Disarming Releasing Shipping Recording Demoted Failed
);
methods!(surus::pure::flow::node::Action; name);
variants!(surus::pure::flow::node::Action;
    TakeStanding NoteInspection TakeReinit TakeEpoch ForgetUpstream TakeUpstream RestartAsPrimary RestartAsStandby
    ForgetReinit PermitWipe TakeEndedLease NoteTimelineBehind NoteDetached NoteFailedPromotion ForgetOwnStop
    NoteOwnStop TakeCandidate TakeSyncStep NoteSyncSettled TakeRemote
);
methods!(surus::pure::flow::node::Activity; name);
variants!(surus::pure::flow::node::Activity;
    InspectNode DisarmGuard SetAside RunClusterInitFlow RunReplicaBuildFlow StopPostgres RunRejoinFlow StartStandby
    PointUpstream StopStreaming CheckDivergence RunPromoteFlow ReturnLease ClearFailover ApplySyncStep
    RunStandbyLeaderFlow RunStepDownFlow LeaveStandby RunRecoveryFlow RunRestartFlow RunSwitchoverFlow RunReleaseFlow
    RunDemotionFlow RunShutdownFlow GiveUpVote
);
methods!(surus::pure::flow::node::Delay; name);
variants!(surus::pure::flow::node::Delay;
    InspectTimeout RetryDelay LookAgainDelay StopTimeout StandByDelay StartTimeout DetachTimeout CompareTimeout
    ProposeTimeout VoteTimeout
);
variants!(surus::pure::flow::node::Event; SituationChanged PostgresDied);
methods!(surus::pure::flow::node::EventName; name);
variants!(surus::pure::flow::node::EventName; SituationChanged PostgresDied);
methods!(surus::pure::flow::node::Guard; name);
variants!(surus::pure::flow::node::Guard;
    StopsInPause StopAsked StopsWithoutPostgres IsUnmanagedAtStop IsUnmanaged IsFailedBootstrap AttemptRuns
    IsReplaceable LeadsWithForeignData HoldsForeignData OnlyGuardIsLeft CreatesHere LeaderMustStepDown
    LeadsStandbyCluster LeadsWithoutData LeadsAndIsWritable LeadsUnguarded LeadsAndWasPrimary LeadsUnpromoted
    IsWritable MustBeRebuilt MustBuild CanFollow CanRejoin WaitsWithoutUpstream MustStandBy LeaderMustStart
    ReplicaMustStart ReplacementAsked LeaseIsLost LeadsHere GuardIsLeftOver ReinitializeForced DataIsBack LeaderChanged
    ForeignClusterRuns DataIsGone PostmasterIsGone MustDetach ReinitializeAsked RestartAsked UpstreamChanged
    IsTimelineBehind PauseHasBegun HasDiverged HasDivergedInPause PauseIsOver PromotionWasDeclined EndedInPause
    GuardIsMissing MustStepDown HasNeverFollowed HandOverIsDue HandOverIsImpossible SyncStepIsDue HasDivergedFromRemote
    PrimaryLostItsLease MustStartFirst
);
fields!(surus::pure::flow::node::Node;
    inspection epoch led_on failed_timeline upstream reinit timeline_behind_since timeline_diverged_from ended_at
    detached_at rules permission pre_promote reserved_timeline remote writes hand_over sync_step sync_version
    sync_settled created_here stopped_here paused led_when_stopped
);
methods!(surus::pure::flow::node::State; name);
variants!(surus::pure::flow::node::State;
    Active Inspecting WaitingToRetry Deciding Disarming Blocked MovingAside Initialising Building Rebuilding Rejoining
    StandingBy Following Retargeting Detaching Comparing DivergenceUnknown Promoting Withdrawing ReturningLease Leading
    RejectingSwitchover AdjustingSync StandbyLeading SteppingDown ForgettingRemote Recovering Restarting SwitchingOver
    ReleasingLease Demoting ShuttingDown GivingUpVote Stopped
);
methods!(surus::pure::flow::promote::Action; name);
variants!(surus::pure::flow::promote::Action; NotePosition);
methods!(surus::pure::flow::promote::Activity; name);
variants!(surus::pure::flow::promote::Activity; ArmGuard RunPrePromote StartStandby Promote RecordHistory);
methods!(surus::pure::flow::promote::Delay; name);
variants!(surus::pure::flow::promote::Delay; GuardTimeout ScriptTimeout StartTimeout PromoteTimeout);
methods!(surus::pure::flow::promote::EventName; name);
methods!(surus::pure::flow::promote::Guard; name);
variants!(surus::pure::flow::promote::Guard; HasPrePromote StartIsNeeded HasLedBefore);
fields!(surus::pure::flow::promote::Promote; epoch node pre_promote start_needed set_aside timeline way);
methods!(surus::pure::flow::promote::State; name);
variants!(surus::pure::flow::promote::State;
    Arming Preparing Readying Starting Promoting Recording Promoted Declined Failed
);
methods!(surus::pure::flow::rejoin::Action; name);
variants!(surus::pure::flow::rejoin::Action; NoteProblem);
methods!(surus::pure::flow::rejoin::Activity; name);
variants!(surus::pure::flow::rejoin::Activity; StopPostgres CheckDivergence Rewind SetAside StartStandby);
methods!(surus::pure::flow::rejoin::Delay; name);
variants!(surus::pure::flow::rejoin::Delay; StartTimeout CompareTimeout RewindTimeout);
methods!(surus::pure::flow::rejoin::EventName; name);
methods!(surus::pure::flow::rejoin::Guard; name);
variants!(surus::pure::flow::rejoin::Guard; IsOnTheWay MayRewind IsAsItWas);
methods!(surus::pure::flow::rejoin::Rejoin; new);
fields!(surus::pure::flow::rejoin::Rejoin; source rules problem);
methods!(surus::pure::flow::rejoin::State; name);
variants!(surus::pure::flow::rejoin::State; Stopping Comparing Rewinding MovingAside Starting Rejoined Emptied Failed);
methods!(surus::pure::flow::replica_build::Action; name);
variants!(surus::pure::flow::replica_build::Action;
    NoteTopology ChooseSources ChooseWithoutLeader NoteFailure ClaimDataDirectory NoteRefusal CountUselessCopy
    CountStart NextSource NextMethod NextAttempt
);
methods!(surus::pure::flow::replica_build::Activity; name);
variants!(surus::pure::flow::replica_build::Activity;
    CheckMethod ClearDataDirectory RunMethod VerifyCopy StartPostgres WatchReplay ExamineCopy StopPostgres
);
methods!(surus::pure::flow::replica_build::Delay; name);
variants!(surus::pure::flow::replica_build::Delay;
    LeaderlessDelay CheckTimeout LocalTimeout CopyTimeout StartTimeout StallTimeout StartDelay StopTimeout RetryDelay
);
methods!(surus::pure::flow::replica_build::Event; of);
variants!(surus::pure::flow::replica_build::Event; TopologyChanged Cancel);
methods!(surus::pure::flow::replica_build::EventName; name);
variants!(surus::pure::flow::replica_build::EventName; Cancel TopologyChanged);
methods!(surus::pure::flow::replica_build::Failure; sentence);
fields!(surus::pure::flow::replica_build::Failure; attempt method source problem);
methods!(surus::pure::flow::replica_build::Guard; name);
variants!(surus::pure::flow::replica_build::Guard;
    SourceAvailable WouldRemoveACopy WorksWithoutLeader KeepsData WasRefusedBefore NobodyLeads UpstreamMoved
    CopyIsUseless SourceRemains MethodRemains LeavesToOthers
);
methods!(surus::pure::flow::replica_build::ReplicaBuild; new progress source);
fields!(surus::pure::flow::replica_build::ReplicaBuild;
    node methods permission reinit creates sources source_at leaderless method attempt leader upstream epoch refused
    trial useless_copies failures
);
methods!(surus::pure::flow::replica_build::State; name);
variants!(surus::pure::flow::replica_build::State;
    Building Waiting Leaderless Checking Preparing Clearing Copying Verifying Starting CatchingUp Examining
    WaitingToStart Stopping MovingOn BackingOff LeftAlone Copied Restored Streaming Cancelled GivenUp
);
fields!(surus::pure::flow::replica_build::Trial; starts ends);
methods!(surus::pure::flow::restart::Action; name);
variants!(surus::pure::flow::restart::Action; NoteWhetherAnotherCanLead NoteTimeout);
methods!(surus::pure::flow::restart::Activity; name);
variants!(surus::pure::flow::restart::Activity; LeaveSynchronousSet StopPostgres ArmGuard StartPostgres);
methods!(surus::pure::flow::restart::Delay; name);
variants!(surus::pure::flow::restart::Delay; LeaveDelay StopTimeout GuardTimeout StartTimeout);
variants!(surus::pure::flow::restart::Event; SituationChanged);
methods!(surus::pure::flow::restart::EventName; name);
variants!(surus::pure::flow::restart::EventName; SituationChanged);
methods!(surus::pure::flow::restart::Guard; name);
variants!(surus::pure::flow::restart::Guard; HasDied IsStandby IsToGiveWay MayFail);
methods!(surus::pure::flow::restart::Restart; new);
fields!(surus::pure::flow::restart::Restart; start_as crashed start_timeout_ms timed_out another_can_lead stop_ms);
methods!(surus::pure::flow::restart::State; name);
variants!(surus::pure::flow::restart::State; Beginning LeavingSynchronousSet Stopping Arming Starting Restarted Failed);
methods!(surus::pure::flow::standby_leader::Action; name);
variants!(surus::pure::flow::standby_leader::Action; TakeTimeline TakeCandidate TakeRemote);
methods!(surus::pure::flow::standby_leader::Activity; name);
variants!(surus::pure::flow::standby_leader::Activity;
    DisarmGuard CheckDivergence PointUpstream PointNowhere LeaveStandby ReleaseLease ClearRequest
);
methods!(surus::pure::flow::standby_leader::Delay; name);
variants!(surus::pure::flow::standby_leader::Delay;
    GuardTimeout JudgeTimeout CompareTimeout StartTimeout RetryDelay BehindRemoteDelay ProposeTimeout
);
variants!(surus::pure::flow::standby_leader::Event; SituationChanged);
methods!(surus::pure::flow::standby_leader::EventName; name);
variants!(surus::pure::flow::standby_leader::EventName; SituationChanged);
methods!(surus::pure::flow::standby_leader::Guard; name);
variants!(surus::pure::flow::standby_leader::Guard;
    NoLongerLeads PromotionIsDue HandOverIsDue HandOverIsImpossible RemoteChanged RemoteIsForeign ArchiveIsAll
    RemoteIsPrimary RemoteIsSameCluster HasDiverged PostmasterIsGone IsBehindRemote IsBackOnCourse
);
methods!(surus::pure::flow::standby_leader::StandbyLeader; new);
fields!(surus::pure::flow::standby_leader::StandbyLeader; epoch remote hand_over timeline config_version);
methods!(surus::pure::flow::standby_leader::State; name);
variants!(surus::pure::flow::standby_leader::State;
    Disarming Serving Judging Comparing Pointing BackingOff LeadingStandbys BehindRemote CuttingOff UnrelatedRemote
    LeavingStandby Yielding RejectingSwitchover Diverged SteppedDown
);
methods!(surus::pure::flow::switchover::Action; name);
variants!(surus::pure::flow::switchover::Action; NoteCheckpoint NotePosition LetArbiterChoose NoteReceiver);
methods!(surus::pure::flow::switchover::Activity; name);
variants!(surus::pure::flow::switchover::Activity;
    Checkpoint AwaitFollowed ClearRequest StopPostgres StopPostgresAtOnce DisarmGuard AwaitReceived ReleaseLease
);
methods!(surus::pure::flow::switchover::Delay; name);
variants!(surus::pure::flow::switchover::Delay;
    CheckpointTimeout FollowTimeout ProposeTimeout StopTimeout AwaitTimeout AwaitAnyTimeout
);
methods!(surus::pure::flow::switchover::EventName; name);
methods!(surus::pure::flow::switchover::Guard; name);
variants!(surus::pure::flow::switchover::Guard; StoppedCleanly);
methods!(surus::pure::flow::switchover::State; name);
variants!(surus::pure::flow::switchover::State;
    Checkpointing AwaitingCandidate Clearing Stopping StoppingAtOnce Disarming Awaiting AwaitingAny HandingOver
    HandedOver Abandoned
);
methods!(surus::pure::flow::switchover::Switchover; new);
fields!(surus::pure::flow::switchover::Switchover; epoch candidate checkpoint shutdown stop_ms);
methods!(surus::pure::guard::Grant; NONE armed_for can_end deadline is_armed is_of is_over moved new of_word word);
variants!(surus::pure::machine::Effect<Restart>; Cancel Begin Wake End);
variants!(surus::pure::machine::Input<Restart>; Start Event Done Failed Elapsed);
methods!(surus::pure::machine::Machine<Restart>;
    activity description explain handle is_ended is_in is_working knowledge resume seq start state visit waiting_for
);
methods!(surus::pure::machine::Record<Restart>; sentence state);
fields!(surus::pure::machine::Record<Restart>; seq visit from to cause knowledge chart);
fields!(surus::pure::machine::Step<Restart>; record);
methods!(surus::pure::machine::any::Answer; of visit);
variants!(surus::pure::machine::any::Answer; Done Failed Elapsed);
variants!(surus::pure::machine::any::AnyEffect; Cancel Begin Wake End);
methods!(surus::pure::machine::any::Content; read);
fields!(surus::pure::machine::any::JournalEntry; flow seq visit from to cause value);
variants!(surus::pure::machine::any::Occurrence; Situation PostgresDied);
methods!(surus::pure::machine::stack::ChildOf; resumes);
methods!(surus::pure::machine::stack::Frame; answer child is_resumed machine node occurred);
fields!(surus::pure::machine::stack::Moved; from to cause orders);
variants!(surus::pure::machine::stack::Order; Cancel Begin RunFlow Wake End);
variants!(surus::pure::node::assess::Assessment;
    UnmanagedAtStop Unmanaged FailedBootstrap RunningAttempt Replaceable LeaderWithForeignData ForeignData
    LeftOverGuard Creator LeaderToStepDown StandbyLeader StandbyLeaderWithoutData LeaderWritable LeaderUnguarded
    LeaderCrashed LeaderToPromote WritableWithoutLease ReplicaToRebuild WithoutCopy RunningReplica StoppedReplica
    WaitingReplica StoppedWithoutUpstream LeaderToStart ReplicaToStart Settled
);
methods!(surus::pure::node::assess::Own;
    guard_is_left_over has_copy has_no_copy is_foreign may_be_writable rebuild_asked replacement_asked
);
fields!(surus::pure::node::assess::Own; inspection created_here upstream reinit_kept epoch stopped_here);
methods!(surus::pure::node::clearing::Clearing; of);
variants!(surus::pure::node::clearing::Clearing; Permitted Awaited Refused);
methods!(surus::pure::node::known::Flows;
    detached_at failed_timeline forget led_on node_state note reinitializes running_build start_is_overdue
    upstream_in_use
);
variants!(surus::pure::node::situation::Demotion; Settled Owed Unknown);
fields!(surus::pure::node::situation::HandOver; request candidate);
fields!(surus::pure::node::situation::KnownCluster;
    system_identifier config_version reserved_timeline lease_is_awaited
);
variants!(surus::pure::node::situation::LeaseStatus; Nobody Theirs Mine);
fields!(surus::pure::node::situation::LocalServer;
    postmaster_alive data_is_gone data_is_back in_recovery accepts_connections timeline foreign guarded armed
);
fields!(surus::pure::node::situation::OperatorRequests; restart reinitialize build cancel_build stop);
fields!(surus::pure::node::situation::Policy; rejoin pre_promote another_can_lead paused pause_ends is_returning);
methods!(surus::pure::node::situation::Situation; compute epoch forget_leader_of_before);
fields!(surus::pure::node::situation::Situation;
    lease cluster local upstream clone_offers timeline_behind_since timeline_diverged_from hand_over requests sync
    standby policy
);
fields!(surus::pure::node::situation::Sources;
    own copy cluster dynamic settings live_epoch heard silent disconnected requests methods postmaster_alive
    data_is_gone data_is_back guard now wall_clock another_can_lead is_returning
);
methods!(surus::pure::node::situation::StandbyStatus; is_primary_cluster);
fields!(surus::pure::node::situation::StandbyStatus;
    remote relation behind_remote remote_writes remote_timeline may_be_promoted never_followed demotion
);
fields!(surus::pure::node::situation::SyncStatus; step version barrier ended_at);
methods!(surus::pure::node::slots::Node; slots);
fields!(surus::pure::node::slots::Node; own cluster heard silent holds_lease dynamic sql never_leads);
methods!(surus::pure::node::slots::Slots; orphans);
fields!(surus::pure::node::slots::Slots; kept unclaimed idle steps);
methods!(surus::pure::node::status::Seen; sentence);
fields!(surus::pure::node::status::Seen;
    state own_name failsafe never_leads joining cluster has_quorum had_quorum data postmaster_alive recovery
    remote_problem start_is_overdue failure
);
variants!(surus::pure::operation::FlowInput;
    ClusterInit Bootstrap ReplicaBuild Rejoin Promote Demote Switchover Restart StandbyLeader StepDown
);
fields!(surus::pure::operation::Inspection; data postmaster_alive running_as_primary unmanaged numbered);
fields!(surus::pure::operation::Method; name keep_data no_leader);
fields!(surus::pure::operation::Offer; source kind);
variants!(surus::pure::operation::OfferKind; CloneFrom Leader Member);
variants!(surus::pure::operation::Operation;
    InspectNode ClearDataDirectory MoveDataDirectoryAside CreateCluster VerifyRestored AwaitRecovery CheckTarget
    CreateSuperuser SealCluster StartPostgres StopPostgres Promote Checkpoint CreateRoles RunPostBootstrap
    RunPrePromote CheckMethod CopyCluster VerifyCopy WatchReplay ExamineCopy CheckDivergence Rewind PointUpstream
    StopStreaming ArmGuard DisarmGuard Propose AwaitReceived SetSynchronousStandbyNames LeaveSynchronousSet ShipWal
    GiveUpVote Run
);
fields!(surus::pure::operation::Ran; program code tail);
fields!(surus::pure::operation::ReinitOptions; from_leader method source keep_data);
fields!(surus::pure::operation::RejoinRules;
    use_pg_rewind remove_on_rewind_failure remove_on_diverged_timelines methods system_identifier leader_epoch
);
fields!(surus::pure::operation::Release; epoch reason hand_over_to);
fields!(surus::pure::operation::Remote; source methods);
variants!(surus::pure::operation::Report;
    Done Inspected At Promoted HasLed Identified Diverged Examined Ran Recovered Ended Received Applied
);
methods!(surus::pure::operation::Source; is_remote remote);
fields!(surus::pure::operation::Source; member host port slot);
variants!(surus::pure::operation::StartAs; Primary Standby Restored);
variants!(surus::pure::operation::StartFault; Elsewhere Unclear Copy);
variants!(surus::pure::operation::StopMode; Fast Immediate);
variants!(surus::pure::operation::WipePermission; OwnLeftovers Operator NewerCopyElsewhere);
fields!(surus::pure::patroni::Answer; code text);
methods!(surus::pure::patroni::basic_auth::Refusal; text);
variants!(surus::pure::patroni::basic_auth::Refusal; Missing Wrong);
fields!(surus::pure::patroni::failsafe::PromiseRequest; from epoch ttl_ms facts);
methods!(surus::pure::patroni::members::Removal; asked);
fields!(surus::pure::patroni::members::Removal; even_if_alive dry_run);
fields!(surus::pure::patroni::pause::SecondPrimary; name);
fields!(surus::pure::patroni::reinit::Reinit; force from_leader method source keep_data);
fields!(surus::pure::patroni::restart::Restart; schedule role postgres_version timeout_ms restart_pending);
methods!(surus::pure::patroni::snapshot::Snapshot;
    answers facts fresh heard id_of in_standby_cluster is_connected is_writable leader leader_lsn leader_lsn_received
    lease members own_sync_duty role shown sql state state_text sync_duty tags unlocked without_synchronous
);
fields!(surus::pure::patroni::snapshot::Snapshot; view local dynamic config now);
methods!(surus::pure::patroni::snapshot::SyncDuty; text);
variants!(surus::pure::patroni::snapshot::SyncDuty; Sync Quorum);
fields!(surus::pure::patroni::switchover::Accepted; action request replaces);
variants!(surus::pure::patroni::switchover::Action; Switchover Failover);
fields!(surus::pure::patroni::tokens::Issuers; id until keys addresses);
fields!(surus::pure::postgres::backup_label::BackupLabel; start checkpoint timeline method from);
methods!(surus::pure::postgres::conninfo::PrimaryConninfo; text);
fields!(surus::pure::postgres::conninfo::PrimaryConninfo; upstream user database passfile application_name version);
methods!(surus::pure::postgres::control::Control; clean out_of_recovery position);
fields!(surus::pure::postgres::control::Control;
    system_identifier state catalog_version checkpoint redo timeline min_recovery_end min_recovery_timeline checksums
    wal_segment_bytes wal_log_hints settings
);
methods!(surus::pure::postgres::hba_login::Login; rule);
fields!(surus::pure::postgres::hba_login::Login; way database user);
methods!(surus::pure::postgres::hba_login::Way; from_host);
variants!(surus::pure::postgres::hba_login::Way; Socket Address Elsewhere);
fields!(surus::pure::postgres::history::Divergence; yes because);
variants!(surus::pure::postgres::history::Left; CleanPrimary CrashedPrimary Standby);
fields!(surus::pure::postgres::history::Lineage; system_identifier timeline position history);
fields!(surus::pure::postgres::history::Switch; timeline at);
methods!(surus::pure::postgres::lsn::Lsn; since);
fields!(surus::pure::postgres::postmaster_pid::PostmasterPid;
    pid data_dir start_time port socket_dir listen_addr status
);
variants!(surus::pure::postgres::postmaster_pid::Status; Starting Stopping Ready Standby);
methods!(surus::pure::postgres::progress::Progress; is_received);
fields!(surus::pure::postgres::progress::Progress; bytes_done bytes_total tablespaces_done tablespaces);
fields!(surus::pure::postgres::recovery::Restored;
    parameters arguments recovers follows keeps_signals keeps_auto_conf action
);
methods!(surus::pure::postgres::recovery::Signal; file_name);
variants!(surus::pure::postgres::recovery::Signal; Standby Recovery);
fields!(surus::pure::postgres::recovery::Upstream;
    primary_conninfo primary_slot_name lacks_its_slot standby_cluster leads_standby_cluster
);
fields!(surus::pure::postgres::settings::Rendered; parameters raised warnings);
fields!(surus::pure::postgres::settings::Server;
    scope listen_addresses port config_dir version settings control standby synchronous_standby_names decodes known
);
fields!(surus::pure::postgres::slot_state::SlotState; logical restart_lsn);
methods!(surus::pure::postgres::state::PgState; ALL number text);
variants!(surus::pure::postgres::state::PgState;
    Initializing InitdbFailed CustomBootstrap CustomBootstrapFailed CreatingReplica Running Starting
    StartingAfterBootstrap StartFailed Restarting RestartFailed Stopping Stopped StopFailed Crashed
);
methods!(surus::pure::postgres::state::Role; text);
variants!(surus::pure::postgres::state::Role; Primary Replica StandbyLeader Demoted Promoted Uninitialized);
methods!(surus::pure::postgres::target::RecoveryEnd; judge);
fields!(surus::pure::postgres::target::RecoveryEnd; timeline lsn time asked reached);
methods!(surus::pure::postgres::target::RecoveryProgress; text);
fields!(surus::pure::postgres::target::RecoveryProgress; lsn time doing paused hint);
methods!(surus::pure::postgres::version::Feature;
    DATABASE_COLLATION_VERSION DECODING_ON_STANDBYS FAILOVER_SLOTS HBA_CLIENTNAME HBA_CONTINUED_LINES HBA_INCLUDES
    HBA_OAUTH IDLE_SESSION_TIMEOUT LIMIT_OF_ORIGINS RECOVERY_INIT_SYNC_METHOD RESTORE_COMMAND_BY_RELOAD
    REWIND_CONFIG_FILE SERVER_COMPRESSION WAL_KEEP_SIZE
);
methods!(surus::pure::postgres::version::Version; has knows_keyword major major_release of_program parse);
methods!(surus::pure::postgres::wal::Segment; files_from read);
fields!(surus::pure::postgres::wal::Segment; timeline begin end);
fields!(surus::pure::postgres::wal_e::Backup; start bytes);
variants!(surus::pure::postgres::wal_e::Fault; Unreadable NotOne);
methods!(surus::pure::postgres::wal_e::Limits; allow);
fields!(surus::pure::postgres::wal_e::Limits; wal_megabytes wal_percent);
methods!(surus::pure::problem::Problem; says);
fields!(surus::pure::replay::Again; outcome guards other_chart);
variants!(surus::pure::replay::Outcome; Same Began Unknown Otherwise);
methods!(surus::pure::replay::history::History; again file parse parts_from);
fields!(surus::pure::replay::history::History; transitions decisions);
methods!(surus::pure::replay::history::Transition; is_like text);
fields!(surus::pure::replay::history::Transition; node flow at record);
fields!(surus::pure::view::GuardView; pid armed epoch deadline fenced_count fence_last_ms);
methods!(surus::pure::view::Heard; is_fresh);
fields!(surus::pure::view::Heard; facts heard_at);
fields!(surus::pure::view::LeaseView; held epoch deadline not_before failsafe promises);
fields!(surus::pure::view::LocalView; machines sentence guard watchdog busy rest_certificate_ends_at);
fields!(surus::pure::view::MachineView; flow state since since_wall waiting_for until knowledge transitions);
fields!(surus::pure::view::PeerView; id name addr connected matched last_heard);
fields!(surus::pure::view::Promises; since until missing);
methods!(surus::pure::view::RaftView; disconnected);
fields!(surus::pure::view::RaftView;
    cluster_id id role term leader commit applied first_index last_index last_term voters learners peers quorum
    quorum_at quorum_at_epoch_s fsync_count fsync_last_us fsync_max_us certificate_ends_at
);
methods!(surus::pure::view::Recorded; of);
fields!(surus::pure::view::TransitionView; seq at at_wall from to cause record);
fields!(surus::pure::view::View; now own_id own_name cluster raft lease facts joining another_can_lead is_returning);
fields!(surus::pure::view::WatchdogView; mode device timeout_s fed_at problem);
methods!(surus::pure::watchdog::Countdown; fits kept_s lasts_s may_stay new reserve_ms timeout_ms);
fields!(surus::pure::watchdog::Countdown; ttl_ms timeout_s);
methods!(surus::pure::watchdog::Mode; of);
variants!(surus::pure::watchdog::Mode; Off Automatic Required);
variants!(surus::pure::watchdog::Step; Feed Close Leave);
