//! Suspends and resumes the processes of one server without allocating.
//!
//! SIGSTOP is not sufficient for P1, because any SIGCONT undoes it. The guard uses the cgroup
//! freezer if its cgroup is delegated to it, and otherwise ptrace. No signal resumes a process in
//! either state, and SIGKILL terminates it without letting it run.
mod cgroup;
mod ptrace;

use rustix::process::Pid;

use self::cgroup::Cgroup;
use self::ptrace::Tracer;
use super::activity::Activity;
use super::scan::Scan;
use surus_pure::cluster::Millis;

/// The way in which the guard can suspend the current server. The shared page stores the numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    /// No server has been prepared yet.
    Unknown = 0,
    Cgroup = 1,
    Ptrace = 2,
    Unavailable = 3,
}

pub(super) struct Freezer {
    cgroup: Option<Cgroup>,
    tracer: Tracer,
    /// The postmaster to which `method` applies.
    prepared: Option<Pid>,
    method: Method,
}

impl Freezer {
    /// Creates the freezer of this data directory, and kills the processes that an earlier guard
    /// left suspended. Only this function allocates.
    pub(super) fn new(data_dir: &[u8]) -> Freezer {
        let cgroup = Cgroup::delegated(data_dir);
        cgroup.iter().for_each(Cgroup::kill_if_frozen);
        Freezer { cgroup, tracer: Tracer::default(), prepared: None, method: Method::Unknown }
    }

    pub(super) fn method(&self) -> Method {
        self.method
    }

    pub(super) fn is_prepared_for(&self, postmaster: Pid) -> bool {
        self.prepared == Some(postmaster)
    }

    /// Chooses the method for this postmaster. Moving processes to a cgroup can take tens of
    /// milliseconds, so call this well before the deadline.
    pub(super) fn prepare(&mut self, scan: &Scan, postmaster: Pid) {
        self.prepared = Some(postmaster);
        self.method = match &self.cgroup {
            Some(cgroup) if cgroup.create() && cgroup.include(scan, postmaster) => {
                scan.visit_children(postmaster, |pid| _ = cgroup.include(scan, pid));
                Method::Cgroup
            }
            _ if self.tracer.may_attach(scan, postmaster) => Method::Ptrace,
            _ => Method::Unavailable,
        };
    }

    /// Suspends the prepared server. Returns true if none of its processes can run any more.
    /// Otherwise call this again, or kill the server.
    pub(super) fn suspend(
        &mut self,
        scan: &Scan,
        activity: &mut Activity,
        postmaster: Pid,
    ) -> bool {
        let cgroup = self.cgroup.as_ref().filter(|_| self.method == Method::Cgroup);
        let tracer = &mut self.tracer;
        let mut hold = |pid| match cgroup {
            Some(cgroup) => cgroup.include(scan, pid),
            None => tracer.interrupt(pid),
        };
        if cgroup.is_some_and(|cgroup| !cgroup.set_frozen(true)) || !hold(postmaster) {
            return false;
        }
        activity.visit_active(scan, postmaster, |pid| _ = hold(pid));
        // Check this before the list is read, so that it has the last child. A child that is forked
        // in a frozen cgroup is frozen as well.
        let mut is_complete = cgroup.is_some() || ptrace::has_finished_forking(scan, postmaster);
        // A grandchild runs a command, such as archive_command. It cannot commit, and attaching to
        // it could block on a hung disk.
        let is_listed =
            scan.visit_children(postmaster, |pid| is_complete &= hold(pid) || scan.has_left(pid));
        is_complete && is_listed
    }

    /// Lets the suspended processes run, or finish their exit. Returns false if a process is still
    /// blocked in the kernel or the time `until` has come, in which case this must be called again.
    pub(super) fn release(&mut self, until: Millis) -> bool {
        let cgroup = self.cgroup.as_ref().filter(|_| self.method == Method::Cgroup);
        // systemd may have removed the cgroup after its last process exited.
        let is_thawed = cgroup.is_none_or(|cgroup| cgroup.set_frozen(false) || cgroup.create());
        self.tracer.detach_all(until) && is_thawed
    }

    /// Removes the cgroup, unless it still has processes.
    pub(super) fn clean_up(&self) {
        self.cgroup.iter().for_each(Cgroup::remove);
    }
}
