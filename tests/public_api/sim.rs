//! Public items of `sim` in 0.2.0.
items!(surus::sim;);
items!(surus::sim::check; Checks Violation);
items!(surus::sim::check::answers; sends_clients_away two_primaries);
items!(surus::sim::check::at_intervals; check);
items!(surus::sim::check::at_rest; first_at_work);
items!(surus::sim::check::calm; Calm SETTLES_MS is_next_second);
items!(surus::sim::check::comes_back; Missing another_can_lead missing streams upstream_is_forgotten was_told_to_stop);
items!(surus::sim::check::commits_end; waits_in_vain);
items!(surus::sim::check::company; can_decide of);
items!(surus::sim::check::disturbances; watch);
items!(surus::sim::check::every_event; check is_time_to_judge);
items!(surus::sim::check::every_flow_ends; answer_is_current something_works);
items!(surus::sim::check::free_lease; is_kept_back);
items!(surus::sim::check::hand_over; polled proposed);
items!(surus::sim::check::idle_log; written);
items!(surus::sim::check::lease_lasts; applied);
items!(surus::sim::check::left_alone; deadline_moves operation_begins rests);
items!(surus::sim::check::memory_first; message_is_durable operation_is_recorded);
items!(surus::sim::check::next_leader; acknowledged lease_ended);
items!(surus::sim::check::no_change_is_missed; given_up skipped stands_still);
items!(surus::sim::check::no_good_copy_dies; removal);
items!(surus::sim::check::nothing_lost;
    LeaderHeard acknowledged counted forgotten lag promoted synchronous_quorum synchronous_set
);
items!(surus::sim::check::one_bootstrap; copies_of_remote founding_record identity published);
items!(surus::sim::check::one_state; reached same_everywhere);
items!(surus::sim::check::one_timeline; begins);
items!(surus::sim::check::one_writer; applied granted lease_ended lease_outlives_guard one_commits one_site_commits);
items!(surus::sim::check::orders; Led give_up_what_lacks led note);
items!(surus::sim::check::promise_kept; message_leaves record_lies_there);
items!(surus::sim::check::reset_in_time; granted reset);
items!(surus::sim::check::second_primary; is_named);
items!(surus::sim::check::stays_well; operation_begins);
items!(surus::sim::check::strict_mode; acknowledged);
items!(surus::sim::check::successor; is_missing);
items!(surus::sim::check::votes; wrong_vote);
items!(surus::sim::check::wal_is_kept; Round Rule broken needs rules);
items!(surus::sim::cli; SimArgs duration main stories tell_run_of_a_panic);
items!(surus::sim::cli::output; AGAIN line print_coverage tell_run_of_a_panic write_history);
items!(surus::sim::client; Client Commit);
items!(surus::sim::commits; flush names_in_force release standby_flushed write);
items!(surus::sim::consensus; check_connections feed propose);
items!(surus::sim::consumer; Consumer);
items!(surus::sim::context; Context);
items!(surus::sim::corpus; Corpus text);
items!(surus::sim::coverage; Met Reach StepWalked met reach);
items!(surus::sim::daemon; Daemon Progress RunningFlow Work);
items!(surus::sim::data_directory; Cluster Data);
items!(surus::sim::disk; Disk DurableLog JournalFate);
items!(surus::sim::event; DaemonEvent Event HostEvent);
items!(surus::sim::fault; Fault Tag Target);
items!(surus::sim::fault::draw; ADDED DRAWN draw draw_of order patch tag);
items!(surus::sim::flows; FlowDriver);
items!(surus::sim::fuzz; Memory TARGETS Target);
items!(surus::sim::fuzz::arbitrary;
    inspection lsn method methods mode name permission recovery_end reinit release remote report request rules
    situation source start_as status
);
items!(surus::sim::fuzz::bytes; Bytes);
items!(surus::sim::fuzz::chart; source);
items!(surus::sim::fuzz::config; dynamic file);
items!(surus::sim::fuzz::flows; inputs resumed);
items!(surus::sim::fuzz::journal; record);
items!(surus::sim::fuzz::replicated; state);
items!(surus::sim::fuzz::rest; request);
items!(surus::sim::fuzz::texts; server_files settings tool_output);
items!(surus::sim::guard; Guard GuardProcess KILL_MS_MAX);
items!(surus::sim::host; Host Polls key_of raft_id);
items!(surus::sim::inject; heal inject);
items!(surus::sim::inject::operator;
    ask ask_switchover call change_settings check edit_section order_leader pause promote_by_hand remove_section
    replace_leader resume stop tag write_section
);
items!(surus::sim::inject::sites; both_write exchange hand_over remote_writes);
items!(surus::sim::link; FAIR LinkProfile);
items!(surus::sim::network; Network addr_of next_addr_of node_of);
items!(surus::sim::operations; execute proceed);
items!(surus::sim::operations::data_directory; clear move_aside take_as_ours);
items!(surus::sim::plan; Adopts OPERATION_MS_MAX Plan Wanted config standby_section);
items!(surus::sim::postgres; ByHand Postgres Sender Server);
items!(surus::sim::remote_site; Change REMOTE RemoteSite);
items!(surus::sim::rng; Clock Fingerprint PPM_MAX Rng);
items!(surus::sim::run; Failure RECOVERY_MS_MAX Summary Watch history run watched);
items!(surus::sim::scenario; Expect Scenario plain);
items!(surus::sim::seeds; Outcome cores seeds);
items!(surus::sim::settings; Mode Quorum Settings);
items!(surus::sim::shrink; shrink);
items!(surus::sim::slots; LogicalSlot Notes Slot Slots);
items!(surus::sim::start; start_daemon);
items!(surus::sim::wal; RECORD_BYTES Record Wal lsn_of);
items!(surus::sim::walked; add);
items!(surus::sim::watchdog; Watchdog);
items!(surus::sim::what_if; WhatIfArgs main);
items!(surus::sim::world; REMOTE_WRITE_MS World newest);
methods!(surus::sim::check::Checks; broken end_event lasted lost note walked);
fields!(surus::sim::check::Checks;
    cluster_id identity applied state compared epoch lease votes reinitialized synchronous_epochs synchronous edges met
    failovers lag_max lost_commits promotions timelines copies disks_lost mistakes unnamed rested promises strict
    judged_at calm well_with idle_at first_waiting lasting
);
fields!(surus::sim::check::Violation; promise what);
methods!(surus::sim::check::calm::Calm; has_lasted is_settled node_moved);
fields!(surus::sim::check::calm::Calm; disturbed_at well_since);
variants!(surus::sim::check::comes_back::Missing; Leader Stream);
fields!(surus::sim::check::nothing_lost::LeaderHeard; id serial leader applied);
fields!(surus::sim::check::wal_is_kept::Round; node slots end needs now);
variants!(surus::sim::check::wal_is_kept::Rule; Stays Holds Frees Goes);
methods!(surus::sim::cli::SimArgs; again);
fields!(surus::sim::cli::SimArgs;
    seed seeds time nodes faults clustered vary corpus scenario failure history jobs verbose unreached walked
);
methods!(surus::sim::client::Client; protect_nothing);
fields!(surus::sim::client::Client; commits writes archived consumers receipts);
methods!(surus::sim::client::Commit; is_in);
fields!(surus::sim::client::Commit; id index at node epoch protected);
methods!(surus::sim::consumer::Consumer; begin has read);
fields!(surus::sim::consumer::Consumer; begins served_by);
methods!(surus::sim::context::Context;
    after begin_life events fails fingerprint for_daemon fresh last_lines life log new next_at next_event on_host
    until_local
);
fields!(surus::sim::context::Context; now rng plan first_config settings last_fault healed verbose);
methods!(surus::sim::corpus::Corpus; is_empty keep len met next write);
fields!(surus::sim::coverage::Reach; states states_entered steps steps_walked states_missing steps_missing);
methods!(surus::sim::daemon::Daemon; builds detached_at failed_timeline led_on level new note_leader rest state);
fields!(surus::sim::daemon::Daemon;
    core flows published requests steps rested_in notify_is_due lease_epoch pre_promote_failed write_waits_since
    first_names leader_at orphans unclaimed restarts
);
methods!(surus::sim::daemon::Progress; failed);
variants!(surus::sim::daemon::Progress; Done Failed Again);
fields!(surus::sim::daemon::RunningFlow; serial frame work);
methods!(surus::sim::daemon::Work; new);
fields!(surus::sim::daemon::Work; token visit operation polls hangs_until ticket generation);
methods!(surus::sim::data_directory::Cluster; left lineage whole);
fields!(surus::sim::data_directory::Cluster;
    system_identifier wal standby clean recovers scripted sealed unripe copy synchronous_standby_names slots
);
variants!(surus::sim::data_directory::Data; Empty Incomplete Present);
methods!(surus::sim::disk::Disk; crash flush_one last_record new read_log);
fields!(surus::sim::disk::Disk; founding_record log unflushed journal slots beside fate stuck recorded);
methods!(surus::sim::disk::DurableLog; last standing);
fields!(surus::sim::disk::DurableLog; hard_state entries);
methods!(surus::sim::disk::JournalFate; of);
variants!(surus::sim::disk::JournalFate; Well DiesBefore DiesAfter Refuses);
methods!(surus::sim::event::DaemonEvent; is_for_flows);
variants!(surus::sim::event::DaemonEvent;
    Tick Input Observe Fresh Polled Notify LoopWait GuardFound PostgresDied Work Wake Late
);
methods!(surus::sim::event::Event; mark moves_only_wal);
variants!(surus::sim::event::Event;
    Daemon Host Connections Client Watchdog Fault RemoteWrites HandOver Heal OperatorChecks
);
variants!(surus::sim::event::HostEvent;
    StartDaemon Flush GuardWake GuardKill PgReady PgPromoted PgStopped NamesInForce WalFlush Stream Ack
);
methods!(surus::sim::fault::Fault; is_one_of kind numbers);
variants!(surus::sim::fault::Fault;
    KillDaemon Freeze Thaw PowerCut PowerBack KillPostgres CutOneWay Isolate MendNode StickDisk Unstick Journal
    Switchover Order Patch Tag Pause Resume PromoteByHand StartByHand ReplaceLeader Stop Start RemoteDown
    RemoteReplaced RemoteBack StallStreams SectionSlips SectionBack SitesChange LoseData MoveData PutDataBack
    Reinitialize CancelBuild Restart TakePort DelayReplay FailOperations HangOperations RemoveData Sleep Wake WipeState
    Replace RemoveMember OrderRemoval Stranger BothSitesWrite ComesLate RemoveAlive MoveNode MemberMoved
);
methods!(surus::sim::fault::Tag; drawn section);
variants!(surus::sim::fault::Tag;
    Nothing Nofailover FailoverPriority Nosync SyncPriority Clonefrom Replicatefrom Novote
);
methods!(surus::sim::fault::Target; draw);
variants!(surus::sim::fault::Target; Node Holder Arbiter);
methods!(surus::sim::flows::FlowDriver; answer answer_late begin notify occurred);
fields!(surus::sim::flows::FlowDriver; host network checks ctx);
methods!(surus::sim::fuzz::bytes::Bytes; below byte flag is_empty new number piece rest);
methods!(surus::sim::guard::Guard;
    armed armed_epoch disarm epoch go_on has_killed is_bound move_deadline new note_right notice_server set_timer wake
);
fields!(surus::sim::guard::Guard; process right_until found_at waking_until watchdog);
methods!(surus::sim::guard::GuardProcess; deadline new);
fields!(surus::sim::guard::GuardProcess; page epoch fires spent stray life);
methods!(surus::sim::host::Host;
    cut_power data_is_stuck deliver_stalled end_postgres find_guard flow flush_log follow_deadline give_power greeting
    guard_kills holds_known_cluster kill_daemon knows local loop_wait_ms new notify_bound notify_soon open_watchdog
    state thaw unstick wake
);
fields!(surus::sim::host::Host;
    at raft_id name member clock disk postgres guard daemon boot powered frozen is_away sleeping stalled polls
    port_taken_until replay_delayed_until operations_to_fail operations_to_hang held_back
);
fields!(surus::sim::host::Polls; facts_serial is_polling sequence wanted);
methods!(surus::sim::link::LinkProfile; delays);
fields!(surus::sim::link::LinkProfile; delay_min delay_max lost doubled late);
methods!(surus::sim::network::Network;
    close_connections connect cut delays disconnect greet_all heal is_asleep is_connected isolate mend new passes
    reaches reset_connections resume send stall_streams streams suspend
);
variants!(surus::sim::plan::Adopts; Nothing Stopped Running RunningWithStandby);
methods!(surus::sim::plan::Plan; creation drawn drawn_as is_witness name_of quiet read_config slow_operations_down);
fields!(surus::sim::plan::Plan;
    seed nodes ttl_ms loop_wait_ms config methods has_script synchronous standby use_pg_rewind pre_promote has_tool
    watchdog has_consumer one_disk witnesses voters_max adopts look_ms_max reload_ms_max operation_ms_max
    wal_flush_ms_max ppm link_profile operations_fail flush_ms_max start_ms_max copy_ms_max stream_ms_max write_ms_max
    names faults heal_at
);
fields!(surus::sim::plan::Wanted; nodes kinds clustered stories);
fields!(surus::sim::postgres::ByHand; pause epoch node);
methods!(surus::sim::postgres::Postgres;
    answers cluster cluster_mut data_directory empty end flush_all flushed forget_unflushed is_generation is_its_builds
    is_made_by_hand is_writable move_aside new receive reports runs runs_as_primary start start_unmanaged takes_writes
);
fields!(surus::sim::postgres::Postgres; data server unproven on_trial has_read removed is_put_back aside generation);
fields!(surus::sim::postgres::Sender; flushed seen_at);
fields!(surus::sim::postgres::Server;
    generation in_recovery accepts stopping hangs_until upstream streamed_at reported_at senders waiting replayed
    next_timeline is_promoted flushed flush_is_due waits has_acknowledged unmanaged by_hand
);
variants!(surus::sim::remote_site::Change; None Leaving Away Returning);
methods!(surus::sim::remote_site::RemoteSite; copy follow identity is_itself is_source promote write);
fields!(surus::sim::remote_site::RemoteSite; system_identifier wal up writable replaced change by_mistake);
methods!(surus::sim::rng::Clock; at when);
fields!(surus::sim::rng::Clock; offset ppm);
methods!(surus::sim::rng::Fingerprint; add add_text);
methods!(surus::sim::rng::Rng; any below between in_thousand new);
fields!(surus::sim::run::Failure; plan violation at lines standing again);
fields!(surus::sim::run::Summary;
    fingerprint events simulated_ms writes promised lost promotions recovered_in_ms edges met
);
fields!(surus::sim::scenario::Expect;
    leader timeline promotions copies lost voters slots consumer_begins well initialized
);
methods!(surus::sim::scenario::Scenario; parse run text);
fields!(surus::sim::scenario::Scenario; title source plan expects);
variants!(surus::sim::settings::Mode; Is Any);
variants!(surus::sim::settings::Quorum; Quorum);
methods!(surus::sim::settings::Settings; drawn patch);
fields!(surus::sim::settings::Settings;
    ttl loop_wait retry_timeout maximum_lag_on_failover maximum_lag_on_syncnode synchronous_mode
    synchronous_mode_strict synchronous_node_count primary_start_timeout primary_stop_timeout check_timeline
    failsafe_mode voters_max max_timelines_history member_slots_ttl dead_voter_timeout
);
methods!(surus::sim::slots::LogicalSlot; advance);
fields!(surus::sim::slots::LogicalSlot; of confirmed);
fields!(surus::sim::slots::Notes; known staged);
fields!(surus::sim::slots::Slot; restart_lsn active catalog_xmin);
methods!(surus::sim::slots::Slots; catalog_xmin confirm none remove rows take);
fields!(surus::sim::slots::Slots; redo_lsn all logical);
fields!(surus::sim::wal::Record; timeline id);
methods!(surus::sim::wal::Wal;
    after agrees common cut has history id is_empty is_prefix_of len lsn push receive timeline
);
methods!(surus::sim::watchdog::Watchdog; feed follow_ttl is_over open);
fields!(surus::sim::watchdog::Watchdog; countdown);
methods!(surus::sim::world::World;
    arbiter flows holder is_of_this_cluster is_well keep_history leader may_commit missing new note_transitions now
    runs_this_cluster standing step
);
fields!(surus::sim::world::World; ctx hosts network remote client checks history);
