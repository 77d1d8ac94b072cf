//! Methods, fields and variants of `pure::cluster` and `pure::consensus` in 0.2.0.
variants!(surus::pure::cluster::command::Command;
    SetMember RemoveMember KeepMember SetVote IssueToken RevokeToken Grant LeaseOver Release Retime EndPause
    LeaderIsDown ReplaceLeader Initialised InitialiseFailed NobodyEligible SetConfig PatchConfig SetFailover
    ClearFailover SetSync SetFailsafe AddHistory NotePhases NoteLoss NoteEvent NoteDeadVoter DateEvents PromoteCluster
    LeaveStandby Demoted
);
variants!(surus::pure::cluster::command::Outcome; Done Refused);
fields!(surus::pure::cluster::eligibility::Candidate; id member fresh);
methods!(surus::pure::cluster::eligibility::Election; of_request);
fields!(surus::pure::cluster::eligibility::Election;
    cluster dynamic timelines optime timeline led_on wanted forced leader_runs
);
methods!(surus::pure::cluster::eligibility::Ineligible; inputs);
variants!(surus::pure::cluster::eligibility::Ineligible;
    Witness NotHeard Leaving Nofailover WatchdogUnusable DiskHangs PostmasterHangs PrePromoteFailed Rebuilding
    OutsideFailsafe IsRemoved NoCompleteCopy Denied NotAnswering NotStandby NotNamed SharesTimeline WroteBeside
    UnknownTimeline ForeignCluster OtherCopy NotSynchronous NoQuorum Streams StillStreams BehindAnother Lags
    OlderTimeline
);
fields!(surus::pure::cluster::events::Event; at what operator);
fields!(surus::pure::cluster::events::Operator; by from member code answer request);
fields!(surus::pure::cluster::facts::BuildProgress;
    method method_number methods attempt source phase bytes_done bytes_total bytes_per_second eta_s last_lines problem
    next_attempt_s
);
variants!(surus::pure::cluster::facts::DataDirectory; Unknown Empty Incomplete Present Broken);
methods!(surus::pure::cluster::facts::Facts; as_leader failover_priority hangs is_writable nofailover);
fields!(surus::pure::cluster::facts::Facts;
    raft_id name serial round has_postgres state role postmaster_alive data copy sql sql_failure proxy_url tags
    pending_restart watchdog_failed bootstrap_ttl_ms begins_as_standby node_state phase sentence build recovery
    restored remote scheduled_restart leaving paused pre_promote_failed disk_hangs postmaster_hangs logical_slots_ready
    detached_at failed_timeline last_leader certificate log_write_us_max phase_ms remarks version
);
methods!(surus::pure::cluster::facts::Phase; serves task);
variants!(surus::pure::cluster::facts::Phase;
    Idle Initialising Building Rebuilding Restarting Recovering Promoting Demoting Rejoining Leading LeadingStandby
    Following
);
methods!(surus::pure::cluster::facts::RemoteFacts; slot_is_taken standing);
fields!(surus::pure::cluster::facts::RemoteFacts;
    address config_version answered_by system_identifier timeline position server_version accepts_writes problems
    slot_busy_looks
);
methods!(surus::pure::cluster::handover::Token; is_replayed);
fields!(surus::pure::cluster::handover::Token; system_identifier timeline lsn);
methods!(surus::pure::cluster::known_keys::KnownKeys;
    add_named admit check is_member is_of_member is_proved may_admit name
);
methods!(surus::pure::cluster::last_leader::LastLeader; binding optime timelines);
fields!(surus::pure::cluster::last_leader::LastLeader; epoch on at left);
fields!(surus::pure::cluster::loss::Found; member commits);
methods!(surus::pure::cluster::loss::Loss; adds_to);
fields!(surus::pure::cluster::loss::Loss; at left bytes found);
fields!(surus::pure::cluster::phases::LeaderChange; epoch leader left phases);
methods!(surus::pure::cluster::phases::Phases; named);
fields!(surus::pure::cluster::phases::Phases; noticed lease_over positions granted promoted writable);
methods!(surus::pure::cluster::poll_sequence::PollSequence; begin is_news);
methods!(surus::pure::cluster::promotion::Patience; new);
fields!(surus::pure::cluster::promotion::Patience; restore_ms standstill_ms);
methods!(surus::pure::cluster::promotion::Replay; begin note);
variants!(surus::pure::cluster::remote::RemoteRelation; Unknown Silent Foreign Same);
methods!(surus::pure::cluster::slots::Orphans; left_ms look);
variants!(surus::pure::cluster::slots::Step; Make Remake Advance);
methods!(surus::pure::cluster::slots::logical::Known;
    count_ready drop_copy follow is_lost is_missing is_ready judge keep knows look look_without_use lose note_dropped
);
variants!(surus::pure::cluster::slots::logical::Step; Copy Drop Advance);
methods!(surus::pure::cluster::slots::replica::Replica; look steps);
methods!(surus::pure::cluster::slots::restarts::Restarts; is_due note);
methods!(surus::pure::cluster::sql_facts::Slot; held is_ignored);
fields!(surus::pure::cluster::sql_facts::Slot;
    name physical active restart_lsn lost database plugin confirmed_flush_lsn catalog_xmin xmin synced failover
);
methods!(surus::pure::cluster::sql_facts::SqlFacts;
    count_held has_first_names has_namesake has_received is_beside may_hold_more position remember_waits streams_on
    writes_on
);
fields!(surus::pure::cluster::sql_facts::SqlFacts;
    in_recovery server_version system_identifier postmaster_start_time conf_load_time timeline left beside_on flush_lsn
    receive_lsn replay_lsn end_is_unknown recovery_pid replay_timestamp replay_paused replication_state latest_end_lsn
    replication synchronous_standby_names synchronous_commit names_are_ours waits_since waits_for names_from_the_start
    slots redo_lsn
);
fields!(surus::pure::cluster::sql_facts::SqlFailure; text denied);
methods!(surus::pure::cluster::sql_facts::Walsender; answered_lsn);
fields!(surus::pure::cluster::sql_facts::Walsender;
    usename application_name client_addr state sync_state sync_priority flush_lsn replay_lsn
);
methods!(surus::pure::cluster::state::ClusterState;
    admit admit_member apply apply_of change_at check_known check_loss check_readable_by check_room_for check_size
    check_takes_keys check_token detaches_since digest dynamic feature_level forget_member has_keys has_led
    has_undated_events holds_what_was_acknowledged idle_order_to initialize_key is_outside_failsafe is_paused
    is_to_detach is_without_vote keeps_lease known_keys leader leader_counts_on may_be_promoted may_grant member_named
    name_of needs_left_archive no_lease_ends objection_to_order objection_to_removal only_follows order_in_force
    other_timeline pause_is_in_force replaces_leader resume_waits_for system_identifier waits_from_the_start
    written_beside
);
fields!(surus::pure::cluster::state::ClusterState;
    applied members initialize epoch lease config config_version status sync sync_version history timelines failsafe
    failover failover_in_force decisions leader_changes losses events member_since initialize_failure standby timeline
    binds_from handover pause last_pause removing removing_alive kept removed revoked tokens without_vote
);
fields!(surus::pure::cluster::state::Decision; epoch winner reason verdicts at);
fields!(surus::pure::cluster::state::FailoverRequest; leader candidate scheduled_at);
fields!(surus::pure::cluster::state::Failsafe; members addrs named_by version released);
fields!(surus::pure::cluster::state::HistoryRow; timeline lsn reason timestamp new_leader);
variants!(surus::pure::cluster::state::Initialize; Absent Done);
fields!(surus::pure::cluster::state::InitializeFailure; node reason attempts at);
fields!(surus::pure::cluster::state::Kept; id index reason);
methods!(surus::pure::cluster::state::Lease; counted_ms new);
fields!(surus::pure::cluster::state::Lease; holder epoch ttl_ms purpose lowest_ms retimes);
methods!(surus::pure::cluster::state::Member; host_port is_described_like reads_keys);
fields!(surus::pure::cluster::state::Member; name raft_addr api_url conn_url version tags witness left key);
fields!(surus::pure::cluster::state::Order; token even_if_remote_writes);
fields!(surus::pure::cluster::state::Pause; resumed handing_over leader_is_down);
variants!(surus::pure::cluster::state::Purpose; Initialise Lead);
fields!(surus::pure::cluster::state::Standby; section order owes_demotion);
fields!(surus::pure::cluster::state::Status; optime timeline);
methods!(surus::pure::cluster::state::Sync; granted);
fields!(surus::pure::cluster::state::Sync; leader sync_standby quorum copies timeline ended_at before);
fields!(surus::pure::cluster::state::Verdict; member outcome rule inputs);
variants!(surus::pure::cluster::sync::SyncStep; Publish Apply);
methods!(surus::pure::cluster::timelines::Timelines; began began_between is_empty kept newest note);
methods!(surus::pure::cluster::tokens::IssuedToken; check id suits until);
fields!(surus::pure::cluster::tokens::IssuedToken; key role until_s uses revoked);
variants!(surus::pure::cluster::tokens::TokenRole; Any Voter Learner Witness);
methods!(surus::pure::consensus::Consensus;
    another_can_lead cluster counted_ms disconnected dynamic founding_record group guard_is_bound handle heard id
    is_returning known_keys last_leader lease_not_before live_lease new reserve set_key set_member set_wall targets
    tick_every ttl_ms view write_deadline
);
methods!(surus::pure::consensus::context::Context;
    answer_ms_max lease_is name_of stuck_ms tick_every ttl_ms voters_max
);
fields!(surus::pure::consensus::context::Context; now wall own cluster dynamic role);
fields!(surus::pure::consensus::context::Role; is_inside is_arbiter is_settled arbiter);
fields!(surus::pure::consensus::context::Settings; id member partners voters_max seed life first_ttl_ms);
variants!(surus::pure::consensus::event::ConsensusEvent;
    FoundingBlocked Founded JoinRequested Joined JoinRefused NameRefused MessageRejected BecameArbiter SteppedDown
    Replayed Applied Refused LossKnown RemovalProposed ForgottenRemovalProposed DeadVoterDemotionProposed MemberRemoved
    VoteChanged FailsafeBegan FailsafeEnded
);
methods!(surus::pure::consensus::founding::Founding; advance gone greeted is_blocked new received refused_at waits_for);
variants!(surus::pure::consensus::founding::FoundingOutput; Persist Say Begin JoinAt);
methods!(surus::pure::consensus::founding::FoundingRecord; first_snapshot);
fields!(surus::pure::consensus::founding::FoundingRecord;
    voted_for genesis cluster_id cluster_epoch heard_of relinquished_epoch promise
);
variants!(surus::pure::consensus::founding::Traces; None Unknown Managed);
methods!(surus::pure::consensus::gossip::Gossip;
    addr_of answers asked book describe facts_of forget gone greeted greeting_of has_answered_since is_connected
    is_down is_known is_leaving is_news is_reachable last_sign may_send new newest_timeline note_answer note_book
    note_leaving parted_at receive received recent send send_own send_to_all set_leaving traces unknown_partner vouched
);
methods!(surus::pure::consensus::group::Group;
    apply_membership campaign commit conf_state has_pending_conf hears_majority id is_leader is_ready is_settled_leader
    is_transferring leader learners log new persisted progress propose propose_membership read_index role round step
    step_down stuck_since term tick transfer_to unreachable voters
);
fields!(surus::pure::consensus::group::LogWrite; number snapshot entries hard_state compact_to);
fields!(surus::pure::consensus::group::Round; messages writes committed installed confirmed);
variants!(surus::pure::consensus::io::Input;
    Tick Greeted Gone Refused LeftBehind Copied Raft Peer Persisted Local Propose AskMember GiveUpVote MoveArbiter
    EndUpgrade MemberMoved
);
fields!(surus::pure::consensus::io::Options; id member partners voters_max ttl_ms seed founding_record log now);
methods!(surus::pure::consensus::io::Outbox; halt is_halted keep keep_later note note_once push send take);
variants!(surus::pure::consensus::io::Output;
    SendRaft SendPeer Write Record Deadline Receipt AskFresh Greeting Targets Keys Changed Event Halt
);
fields!(surus::pure::consensus::io::Proposal; origin ticket command);
fields!(surus::pure::consensus::lease::Ack; renewal applied ttl_ms);
methods!(surus::pure::consensus::lease::Arbiter;
    answers confirmed end forget_end fresh_context granted is_ending is_over keep_early new not_before renewal
    take_early term wakes won_at
);
methods!(surus::pure::consensus::lease::Held;
    answered deadline goes_on guard_is_bound is_bound_to is_bound_to_a_renewal is_due is_live knows_pause new renewal
    suspend
);
fields!(surus::pure::consensus::lease::Held; epoch last_sent reserve_ms caught_up_at paused_at);
methods!(surus::pure::consensus::lease::Holder;
    answered arbiter_changed ask_members deadline end_pause end_writes follow give_back_again guard_is_bound
    is_failsafe is_live let_go live_lease name_members new promise promise_came promise_ends promises relinquish
    reserve retime write_deadline
);
fields!(surus::pure::consensus::lease::Promise; epoch ttl_ms);
fields!(surus::pure::consensus::lease::Renewal; epoch serial nonce);
methods!(surus::pure::consensus::lease::arithmetic::Respected; confirm new not_before);
fields!(surus::pure::consensus::lease::arithmetic::Respected; won_at ending);
methods!(surus::pure::consensus::lease::failsafe::Failsafe;
    arbiter_answered ask is_active is_needed promised propose shown
);
methods!(surus::pure::consensus::log::MemoryLog; append compact first install last restore snapshot_is_wanted);
fields!(surus::pure::consensus::log::MemoryLog; hard_state conf_state snapshot);
fields!(surus::pure::consensus::message::FoundingStatus; cluster_id cluster_epoch voted_for heard_of);
methods!(surus::pure::consensus::message::Genesis; cluster snapshot);
fields!(surus::pure::consensus::message::Genesis; cluster_id voters);
methods!(surus::pure::consensus::message::Greeting; answers_at);
fields!(surus::pure::consensus::message::Greeting; id name addr aliases raft_addr standing);
fields!(surus::pure::consensus::message::HeardOf; cluster_id name addr);
methods!(surus::pure::consensus::message::Named; addr key);
variants!(surus::pure::consensus::message::Named; At Known);
methods!(surus::pure::consensus::message::PeerMessage; by_token founding_vote is_of_strangers join);
variants!(surus::pure::consensus::message::PeerMessage;
    Facts Renew RenewAck Promise Promised Ask Join JoinRefused Leave FoundingVoteRequest FoundingVote VotedForAnother
    Genesis Book
);
fields!(surus::pure::consensus::quorum_loss::Recovery;
    term last_index last_term voters_before learners_before not_synchronous snapshot hard_state founding_record
);
fields!(surus::pure::consensus::saved::Restoration; snapshot hard_state founding_record key);
methods!(surus::pure::consensus::saved::Saved; has_key new read restore sealed with_key);
fields!(surus::pure::consensus::saved::Saved; surus scope at state);
fields!(surus::pure::consensus::saved::SnapshotKey; secret voucher);
fields!(surus::pure::consensus::saved::Voucher; key signature);
