//! Public items of `host` in 0.2.0.
items!(surus::host;);
items!(surus::host::build; Built build);
items!(surus::host::clock; epoch_s now wall);
items!(surus::host::config;
    check_host check_ports examine exposures find_bin_dir load_environment load_file load_for_client load_without_file
    raft_pki raft_pki_at_start whole
);
items!(surus::host::consensus;
    AskOverRest Consensus Disk GiveUpVote KEEP_NUMBERS KEYS_WRITTEN OverRest PeerHeard PromiseOverRest Propose
    SetMember SetPki Tell Tick WatchdogOpened Word Written keep_ticking
);
items!(surus::host::deadline; Deadline SharedDeadline lock);
items!(surus::host::descriptors; for_strangers raise_limit);
items!(surus::host::directories; make make_own refuse_overlap);
items!(surus::host::dump; from_state_dir);
items!(surus::host::durable; Database damaged from_sled lock with_copy);
items!(surus::host::durable::record; Record get put put_fresh remove scan);
items!(surus::host::environment; clean_environment is_private_variable is_withheld without_other_logins);
items!(surus::host::exposed; exposed_secret exposure);
items!(surus::host::fence; HALTED end_soon fence halt);
items!(surus::host::frame;
    CONTEXT_BYTES_MAX ENTRIES_MAX FRAME_BYTES_MAX Frame GOSSIP_BYTES_MAX TERM_MAX check_peer_message check_raft_message
);
items!(surus::host::fuzz; TARGETS Target consensus_inputs handshake host_texts join_token peer_frame stored_log);
items!(surus::host::guard; Guard GuardHandle);
items!(surus::host::guard::process; main);
items!(surus::host::guard::stray; end_strays);
items!(surus::host::init; is_first run);
items!(surus::host::journal; Journal JournalRecord RECORDS_MAX);
items!(surus::host::keyring; Keyring Next);
items!(surus::host::listen; open open_one);
items!(surus::host::log; CRITICAL Queue begin change file flush);
items!(surus::host::member; local_host member_of proxy_url scheme server_of);
items!(surus::host::node; NodeContext);
items!(surus::host::node::adoption; warn warn_before_start);
items!(surus::host::node::awaited_slots; keep_awaited_slots);
items!(surus::host::node::before_stop; run);
items!(surus::host::node::bootstrap_retry; Needs retried);
items!(surus::host::node::callbacks; adopted created finish gave_up leads_standbys pointed reloaded started stopped);
items!(surus::host::node::certificates; Warned warn_of_ends watch_as_witness);
items!(surus::host::node::config_files;
    AWAITED_SLOTS apply_as_primary apply_configuration bootstrap_hba check_settings files left_archive_is_over
    needs_left_archive operator_sets_names prevalidate recovery_files restored write_standby_files
);
items!(surus::host::node::context; Asked Guarding NodeContext RestartReply Shown StateOverride Wake);
items!(surus::host::node::copy_method; basebackup run_method);
items!(surus::host::node::copy_progress; note note_service progress);
items!(surus::host::node::cycle; refresh_dynamic run_cycles situation);
items!(surus::host::node::daily_snapshot; keep_daily);
items!(surus::host::node::data_disk; watch_disk);
items!(surus::host::node::disks; Room look watch_room);
items!(surus::host::node::first_restore; RECOVERY_MAX forget start);
items!(surus::host::node::flow_actor; FlowActor OnEnd SituationChanged);
items!(surus::host::node::histories; keep_histories);
items!(surus::host::node::host_facts; look);
items!(surus::host::node::local_state;
    ArchivedHistories Called CopyOutput Creation HeldWal LocalCopy LocalState Observed SettingsState Shown Upkeep
    Versions
);
items!(surus::host::node::logical_slots;
    Upkeep count_ready drop_unready follow_on install keep_logical_slots known lead_on wanted
);
items!(surus::host::node::monitor;
    PostgresDied keep_log_short keep_pending_restart keep_polling pending_restart poll session watch_data
    watch_postmaster
);
items!(surus::host::node::new_clients; watch_answers);
items!(surus::host::node::patroni_cache; CACHE keep);
items!(surus::host::node::promotion_restart; restart_with_archive restart_without_archive restart_without_end_command);
items!(surus::host::node::reload; reload);
items!(surus::host::node::remarks; Remarks);
items!(surus::host::node::remote_monitor; check_section keep_watch must_be_same_cluster);
items!(surus::host::node::replay; keep_replaying);
items!(surus::host::node::requests; keep_answering);
items!(surus::host::node::returned_data; watch_for_data);
items!(surus::host::node::room; beside for_copy for_rewind for_wal);
items!(surus::host::node::scheduled_restart; ScheduledRestart);
items!(surus::host::node::slots; keep_slots);
items!(surus::host::node::source; passfile replication_remote superuser_at transient_refusal);
items!(surus::host::node::transitions; moved);
items!(surus::host::node::tried_methods; TriedMethods);
items!(surus::host::node::unarchived; HAND_OVER_MAX hand_over hand_over_all hand_over_alone keep_offering without_note);
items!(surus::host::node::upstream_login; ADVISED_LIMIT_S ask_upstream may_leave_archive streams);
items!(surus::host::node::watchdog; change_watchdog keep_watchdog open_watchdog);
items!(surus::host::operations; execute);
items!(surus::host::operations::bootstrap;
    create_cluster create_roles create_superuser post_bootstrap seal_cluster start_restored verify_restored
);
items!(surus::host::operations::data_directory; clear move_aside);
items!(surus::host::operations::guard;
    arm_guard disarm_guard find_guard is_lease_awaited keep_noted must_be_armed replace_dead_guard watch_guard
);
items!(surus::host::operations::inspect; choose_programs inspect inspect_after_build look_around);
items!(surus::host::operations::pg_rewind; rewind);
items!(surus::host::operations::promote; pre_promote promote promote_patiently);
items!(surus::host::operations::propose; await_received give_up_vote propose);
items!(surus::host::operations::recovery_target; await_recovery check_target);
items!(surus::host::operations::replica; check_method copy_cluster examine_copy verify_copy watch_replay);
items!(surus::host::operations::rewind; check_divergence);
items!(surus::host::operations::standby; point_upstream stop_streaming);
items!(surus::host::operations::start_stop; checkpoint must_be_ours must_be_ours_by ship_wal start stop);
items!(surus::host::operations::sync; leave_set set_names);
items!(surus::host::peer;
    Access FRAME_BYTES_MAX Flaw Frame Hello INBOUND_MAX KEYS_MAX Key Keys MAGIC OwnKeys PeerEvent Peers Pki
    STRANGERS_MAX Tls VERSION
);
items!(surus::host::postgres; Connection Server);
items!(surus::host::postgres::account; Account);
items!(surus::host::postgres::bootstrap_marker; BootstrapMarker Phase trusting_hba);
items!(surus::host::postgres::callback; Action Call Callbacks Ended);
items!(surus::host::postgres::check_settings; Refused);
items!(surus::host::postgres::client_probe; until_answered);
items!(surus::host::postgres::conf_files; ConfFiles Signal);
items!(surus::host::postgres::connect; Open Socket connect);
items!(surus::host::postgres::copy_id; Beside);
items!(surus::host::postgres::copy_report; CopyProgress Meter News OnNews);
items!(surus::host::postgres::create;
    POST_BOOTSTRAP_OPTIONS bootstrap_arguments initdb_arguments option_name script_dsn
);
items!(surus::host::postgres::disk; bytes_in exact_bytes_in);
items!(surus::host::postgres::files; Files is_not_data);
items!(surus::host::postgres::held; Held Hold);
items!(surus::host::postgres::home_files; with_home_files);
items!(surus::host::postgres::inhabitants; DirId Inhabitant Place is_server is_working);
items!(surus::host::postgres::inspect; CLEARING COPIED Inspected Presence STARTED is_there);
items!(surus::host::postgres::method; MethodCall arguments command);
items!(surus::host::postgres::old_wal; wal_of);
items!(surus::host::postgres::ownership; DISK_PROBE Outside is_in_tablespace outside wal_in);
items!(surus::host::postgres::passfile; Lent);
items!(surus::host::postgres::processes;
    LIFE MARK beside blocking blocking_in_turn carriers identity is_pg_ctl_stopping kill_all leftovers start_ticks
    this_life
);
items!(surus::host::postgres::program; OnLine Output Program Stream TAIL_LINES quoted);
items!(surus::host::postgres::promote;);
items!(surus::host::postgres::query; Monitor);
items!(surus::host::postgres::refusal; Refusal sqlstate);
items!(surus::host::postgres::removal; make_data_dir);
items!(surus::host::postgres::replica; Call Remote);
items!(surus::host::postgres::rewind;);
items!(surus::host::postgres::rights; Acting is_roots);
items!(surus::host::postgres::roles; Role RoleKind);
items!(surus::host::postgres::room; Kept size_of);
items!(surus::host::postgres::session; CONNECT_TIMEOUT Session Table identifier literal);
items!(surus::host::postgres::slots; SlotChanges);
items!(surus::host::postgres::start; Ready);
items!(surus::host::postgres::stop; Stopped StoppedBy);
items!(surus::host::postgres::sync;);
items!(surus::host::postgres::tablespaces; tablespaces_of);
items!(surus::host::postgres::timelines; Archiving Passage name);
items!(surus::host::postgres::tls; SslMode certificates client client_pinned client_trusting keyword);
items!(surus::host::postgres::unarchived; Handed Originals);
items!(surus::host::postgres::upstream; Probe);
items!(surus::host::private; read write write_for_good);
items!(surus::host::programs; PROGRAMS data_version find_bin_dir find_bin_dir_of program_version);
items!(surus::host::rekey; Rekey);
items!(surus::host::removal; is_there move_aside);
items!(surus::host::request; Handle Request propose_wait_ms);
items!(surus::host::rest; Interface serve);
items!(surus::host::rest_client; ACTION_WAIT Client Response base configured_doors listens own_doors parse);
items!(surus::host::restored; founding_record_of restored);
items!(surus::host::rng; random_id);
items!(surus::host::run; run send_leaving);
items!(surus::host::secrets; learn shown);
items!(surus::host::signals; Signals await_children hold);
items!(surus::host::snapshot_key; DrawSnapshotKey);
items!(surus::host::store; Identity Loaded LogEntry LogStore LogWrite LogWriter PrivateKey SledLog);
items!(surus::host::ticker; Ticker);
items!(surus::host::watchdog; Watchdog stop_left_over tell_reset trouble view);
fields!(surus::host::build::Built; context words requests);
fields!(surus::host::consensus::Consensus;
    core peers writer kept hello view deadline words receipts next_ticket keeps keyring connected disk wall_due
    complaints over_rest
);
methods!(surus::host::consensus::OverRest; note);
variants!(surus::host::consensus::Word; AskFresh);
methods!(surus::host::deadline::Deadline; awaits_guard binds_guard close_watchdog_in_pause deadline_of);
fields!(surus::host::deadline::Deadline; epoch deadline guard knows_guard watchdog watchdog_problem);
methods!(surus::host::durable::Database; commit open tree tree_names);
methods!(surus::host::guard::Guard;
    arm armed disarm end ensure facts handle hold is_alive is_postmaster_dead is_seen keep_noted pid set_deadline
    until_seen view watch write_grant
);
methods!(surus::host::guard::GuardHandle; deadline set_deadline);
methods!(surus::host::journal::Journal; append last last_n leave_behind machines open open_or_begin_anew read_stopped);
methods!(surus::host::keyring::Keyring; new);
fields!(surus::host::keyring::Keyring; keys next);
methods!(surus::host::log::Queue; flush put to);
methods!(surus::host::node::NodeContext;
    config doing dynamic facts feed_consensus hide holds_foreign_data is_creating listening_as_configured listening_at
    log_sentence member never_leads pg_state postgresql publish seen_data server settings show standby_role
    until_view_changes view warn_once
);
fields!(surus::host::node::NodeContext;
    id config server journal consensus rest guarding view local dynamic wake seen asked copying tried_methods
    sync_names machines flows callbacks is_over
);
variants!(surus::host::node::bootstrap_retry::Needs; Nothing Restored Recovered Primary);
methods!(surus::host::node::context::Asked; order_copy order_restart);
fields!(surus::host::node::context::Asked; requests restart_reply scheduled_restart reloading);
methods!(surus::host::node::context::Guarding; with);
fields!(surus::host::node::context::Guarding; process deadline one_at_a_time disarmed missing_since changed program);
fields!(surus::host::node::context::Wake; cycle poll postmaster housekeeping);
methods!(surus::host::node::flow_actor::FlowActor; node);
fields!(surus::host::node::local_state::ArchivedHistories; of attempts not_before rests);
fields!(surus::host::node::local_state::Called; role stop);
fields!(surus::host::node::local_state::CopyOutput; seen lines);
fields!(surus::host::node::local_state::Creation; adopts is_finished recovery);
methods!(surus::host::node::local_state::HeldWal; is_of);
fields!(surus::host::node::local_state::HeldWal; started recovery_pid end);
fields!(surus::host::node::local_state::LocalCopy; id is_flushed);
methods!(surus::host::node::local_state::LocalState; phase);
fields!(surus::host::node::local_state::LocalState;
    server shown called creation settings local_copy upkeep versions remarks room restart_timeout_ms pre_promote_failed
    serial warned warnings complaints rewind_pause node_state remote
);
methods!(surus::host::node::local_state::Observed; knows_from_the_start take_first_names takes_no_writes);
fields!(surus::host::node::local_state::Observed;
    data data_is_gone data_is_back disk_hangs lacks_segment postmaster_hangs postmaster_alive died_at looks sql
    sql_failure first_names left beside held_wal
);
fields!(surus::host::node::local_state::SettingsState;
    pending_restart listens_elsewhere arguments loaded raised keeps_left_archive lacks_archive giving_back
    awaited_slots vetted
);
fields!(surus::host::node::local_state::Shown; doing rest role failure sentence);
fields!(surus::host::node::local_state::Upkeep;
    orphans logical histories offer_at library_at refused_last second_primaries certificates asks_upstream
    leaves_archive streamed shortens_log
);
fields!(surus::host::node::local_state::Versions; dynamic applied);
methods!(surus::host::node::remarks::Remarks; drops told upstream_waits);
methods!(surus::host::node::scheduled_restart::ScheduledRestart; get load set take);
methods!(surus::host::node::tried_methods::TriedMethods; lately load note);
methods!(surus::host::peer::Access; admits of token);
variants!(surus::host::peer::Access; Key Loopback Everybody Members);
fields!(surus::host::peer::Flaw; key problem);
methods!(surus::host::peer::Frame; is_empty len payload);
variants!(surus::host::peer::Frame; Raft Peer Challenge Echo);
methods!(surus::host::peer::Hello; new);
fields!(surus::host::peer::Hello;
    magic version version_oldest scope cluster_id cluster_epoch raft_id name raft_addr state voucher
);
methods!(surus::host::peer::Key; from_bytes stretch);
methods!(surus::host::peer::Keys; all);
methods!(surus::host::peer::OwnKeys; draw_snapshot_key new of_token present);
variants!(surus::host::peer::PeerEvent; Up Hello Frame Down Refused TurnedAway LeftBehind Copied);
methods!(surus::host::peer::Peers;
    certificate_ends_at is_open local_addr send send_to_id set_access set_hello set_keys set_known_keys set_pki
    set_targets spawn
);
methods!(surus::host::peer::Pki; check check_time ends_at is_asking of prove);
methods!(surus::host::peer::Tls; accept connect new show);
fields!(surus::host::postgres::Connection; host port user password database options socket public_host statement_ms);
methods!(surus::host::postgres::Server;
    advance_logical_slot allows archive archive_command archive_from archive_way_to archiving auto_conf
    await_commits_wait await_ready await_setting base_conf basebackup before_promotion begin_fill begin_initdb
    begin_restore beside_on bootstrap_marker cannot_write change_slots check_basebackup check_divergence checkpoint
    checkpoint_on clear_data_directory complete_restored conf_file conf_text config_dir control copy_id
    create_logical_slot create_roles custom_bootstrap data_is_in_place drop_slot end_conflicts end_copy end_orphans
    end_receiver ended_in_archive_recovery ended_on_new_timeline ensure_remote_slot files fill_ended find_bin_dir
    fits_a_segment forget_initdb hand_to_archive has_logical_slots has_room hba_at_hand held_wal history_text
    hold_postmaster holds_other_data initdb inspect install_slots is_busy is_off_the_newest_way is_our_own
    is_read_elsewhere keep_restore_command keep_unarchived kept_aside kept_for_archive kept_restore_command
    kill_leftovers knows_copy last_words least_limits lend_passfile lineage lock_data_dir log_path major
    make_inner_config_dir make_room_for_wal mark_bootstrap mark_finished mark_started mark_unfinished may
    may_wait_for_nobody may_write misses_segment missing_library move_aside name_copy namesake next_transaction
    note_beside note_waiting number_copy offer_kept options_of own_history passfile_env pid_file post_bootstrap
    postmaster_pid presence probe promote promote_with put_log_away recovery_end_command_hangs refuse_missing_disk
    refused_settings release_waiting reload reload_with remote_slot_is_busy remove_skipped renew_passfile
    replay_progress restore_command_hangs restore_command_of_tool restore_ended rewind rewind_by rewind_program
    run_method script script_connection seal segments_without_note session set_aside_here shorten_log skip_timelines
    skip_timelines_by stage_slot start startup_doing stop tool unarchived_dir unfinished unfit_for unmet_need
    verify_copy version waiting_for_archive wal_from watch_postmaster write_conf_files write_passfile write_signal
    write_trusting_hba
);
fields!(surus::host::postgres::Server;
    data_dir bin_dir bin_names config_dir conf_name run_as pgpass connection state_dir held
);
methods!(surus::host::postgres::account::Account; assume assume_in_thread by_name by_uid for_data_dir own);
fields!(surus::host::postgres::account::Account; name uid gid groups home);
methods!(surus::host::postgres::bootstrap_marker::BootstrapMarker;
    at is_of is_worth_keeping of_initdb of_method parse text
);
fields!(surus::host::postgres::bootstrap_marker::BootstrapMarker; phase method);
variants!(surus::host::postgres::bootstrap_marker::Phase; Restoring Restored Recovering Scripted);
methods!(surus::host::postgres::callback::Action; text);
variants!(surus::host::postgres::callback::Action; OnStart OnStop OnRestart OnReload OnRoleChange);
fields!(surus::host::postgres::callback::Call; action command role scope epoch leader waits);
methods!(surus::host::postgres::callback::Callbacks; call ends new take_running);
fields!(surus::host::postgres::callback::Ended; at code took_ms);
fields!(surus::host::postgres::conf_files::ConfFiles;
    postgresql_conf pg_hba pg_ident hba_where_missing signal arguments keep_auto_conf owns_sync_names number
);
variants!(surus::host::postgres::conf_files::Signal; None Standby Recovery Keep);
fields!(surus::host::postgres::connect::Socket; pid_file account);
fields!(surus::host::postgres::copy_id::Beside; timeline way);
fields!(surus::host::postgres::copy_report::CopyProgress; bytes_done bytes_total bytes_per_second is_received);
methods!(surus::host::postgres::copy_report::Meter; read);
variants!(surus::host::postgres::copy_report::News; Bytes Said);
methods!(surus::host::postgres::files::Files;
    entries is_empty is_there make_dir make_dir_like may_give_away of read read_bytes remove remove_for_good signal
    sync_dir write write_behind_link write_bytes write_if_changed write_note write_private write_private_bytes
);
methods!(surus::host::postgres::held::Held;
    alive begin_files changed dir forget_ended has_newer_files home is_promoted note_files note_promotion noted
    noted_in set
);
methods!(surus::host::postgres::held::Hold; child ended ended_within is_ended of open signal);
fields!(surus::host::postgres::held::Hold; pid);
methods!(surus::host::postgres::inhabitants::DirId; of of_process);
methods!(surus::host::postgres::inhabitants::Inhabitant; is_alone);
fields!(surus::host::postgres::inhabitants::Inhabitant; pid backend title);
methods!(surus::host::postgres::inhabitants::Place; holds inhabitants new);
fields!(surus::host::postgres::inspect::Inspected;
    data control postmaster pid_file started_by_us running_as_primary standby_signal recovery_signal backup_label
    unfinished major
);
fields!(surus::host::postgres::inspect::Presence; postmaster others);
fields!(surus::host::postgres::method::MethodCall; scope data_dir connstring);
fields!(surus::host::postgres::ownership::Outside; link target ours wal);
methods!(surus::host::postgres::program::Output; successful);
fields!(surus::host::postgres::program::Output; code stdout tail);
methods!(surus::host::postgres::program::Program;
    from_words leaves_background missing name run run_any run_with secret_arg timeout with_account_name
);
variants!(surus::host::postgres::program::Stream; Stdout Stderr);
methods!(surus::host::postgres::query::Monitor; facts session);
methods!(surus::host::postgres::refusal::Refusal; is_after_login is_denied is_transient);
variants!(surus::host::postgres::refusal::Refusal; NotThere Denied Failed);
fields!(surus::host::postgres::replica::Call; name command arguments keep_data);
fields!(surus::host::postgres::replica::Remote; conninfo passfile tablespaces);
methods!(surus::host::postgres::rights::Acting; begin);
fields!(surus::host::postgres::roles::Role; name password kind);
variants!(surus::host::postgres::roles::RoleKind; Superuser Replication Rewind);
fields!(surus::host::postgres::room::Kept; path bytes);
methods!(surus::host::postgres::session::Session;
    is_closed open open_for_user open_patient open_with_retries open_within rows run table value
);
fields!(surus::host::postgres::session::Table; names types rows);
fields!(surus::host::postgres::slots::SlotChanges; created dropped problems);
variants!(surus::host::postgres::start::Ready; Accepting ReadWrite LeaseStatus);
fields!(surus::host::postgres::stop::Stopped; timeline checkpoint clean by);
variants!(surus::host::postgres::stop::StoppedBy; Nothing Fast Immediate Kill);
variants!(surus::host::postgres::timelines::Archiving; Off Waiting Library Command);
variants!(surus::host::postgres::timelines::Passage; NotYet Whole Lost Lacks);
methods!(surus::host::postgres::tls::SslMode; parse);
variants!(surus::host::postgres::tls::SslMode; Disable Allow Prefer Require VerifyCa VerifyFull);
fields!(surus::host::postgres::unarchived::Handed; archived left problem);
variants!(surus::host::postgres::unarchived::Originals; Stay Go);
fields!(surus::host::postgres::upstream::Probe; lineage server_version accepts_writes);
fields!(surus::host::request::Handle; config view local dynamic requests);
variants!(surus::host::request::Request;
    Propose Vet Restart Reinitialize CancelReinitialize Reload ScheduleRestart Rekey DrawSnapshotKey EndUpgrade
    MoveArbiter MoveMember Promise HostFacts Dump
);
methods!(surus::host::rest::Interface;
    certificate_ends_at close encrypt move_to open own_fingerprint renew_certificate
);
methods!(surus::host::rest_client::Client;
    any call change cluster doors get listening new of pinned replace_config scope
);
fields!(surus::host::rest_client::Client; config);
fields!(surus::host::rest_client::Response; code body etag);
methods!(surus::host::signals::Signals; heed open told_to_stop);
fields!(surus::host::store::Identity; raft_id cluster_id cluster_epoch voucher);
fields!(surus::host::store::Loaded; hard_state entries snapshot identity genesis keys);
fields!(surus::host::store::LogWrite; snapshot entries hard_state compact_to identity genesis keys);
methods!(surus::host::store::LogWriter; age_of_oldest_pending submit);
methods!(surus::host::store::PrivateKey; draw);
methods!(surus::host::store::SledLog; open read_stopped write_genesis write_identity);
methods!(surus::host::ticker::Ticker; new set tick);
methods!(surus::host::watchdog::Watchdog; activate feed follow_ttl reserve_ms stand_down);
