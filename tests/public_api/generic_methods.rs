//! Generic methods of 0.2.0. Their type parameters can be inferred only from a call.
use std::fs::File;

use surus::host::node::NodeContext;
use surus::host::postgres::Server;
use surus::host::postgres::files::Files;
use surus::host::postgres::held::Held;
use surus::host::postgres::inhabitants::DirId;
use surus::host::postgres::program::Program;
use surus::host::store::{LogStore, LogWriter};
use surus::pure::cluster::command::Outcome;
use surus::pure::cluster::known_keys::KnownKeys;
use surus::pure::cluster::slots::replica::Replica;
use surus::pure::config::change::Change;
use surus::pure::config::reader::Section;
use surus::pure::config::{Fault, LogFormat};
use surus::pure::consensus::group::Group;
use surus::pure::consensus::{Consensus, io};
use surus::pure::flow::restart::Restart;
use surus::pure::machine::any::Content;
use surus::pure::machine::{Journal, Step};
use surus::pure::patroni::Answer;
use surus::pure::problem::Problem;

/// Stands for an argument of any type.
fn any<T>() -> T {
    unreachable!("this file is only compiled")
}

async fn host(store: impl LogStore + 'static) {
    NodeContext::with_snapshot(any(), |_| ());
    Server::certified(any(), any(), |_| any()).await;
    let _ = Server::wrote_beside(any(), any(), |_, _| true).await;
    let _ = Files::at(any(), any(), || Ok(()));
    let _ = Files::below(any(), any(), || Ok(()));
    let _ = Files::by_account(any(), || Ok(()));
    let _ = Held::changing(any(), || ()).await;
    let _ = DirId::at(any::<File>(), any());
    let _ = Program::new("", any(), None).arg("").args([""]).env("", "");
    let _ = LogWriter::start(store, |_, _| ());
}

fn pure(journal: &mut impl Journal<Restart>) {
    let _ = (Outcome::refused(""), Fault::new(any(), "", ""), Answer::new(200, ""));
    let _ = (Problem::new(""), Content::new(any::<fn() -> _>()));
    let _ = KnownKeys::member_whose_key(any(), |_| true);
    let _ = Replica::beside_leader(any(), any(), any(), |_| None);
    let _ = LogFormat::render(any(), |_| any());
    Change::refuse(any(), "", "");
    Section::fault(any(), "", "");
    Section::warn(any(), "", "");
    let _ = Consensus::next_leader(any(), |_| None);
    let _ = Group::compact(any(), 0, Vec::new);
    let _ = io::Step::persist(any(), |_| Ok::<(), ()>(()));
    let _ = Step::<Restart>::persist(any(), journal);
}

#[cfg(feature = "sim")]
fn sim(bytes: &mut surus::sim::fuzz::bytes::Bytes) {
    surus::sim::client::Client::protect_only(any(), |_| true);
    let _ = (bytes.one_of(&[0]), bytes.some(|_| 0), bytes.few(1, |_| 0));
}
