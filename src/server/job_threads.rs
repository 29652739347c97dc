//! The threads that execute large commands and encode long replies.
//!
//! A job can take seconds, and other jobs should not wait for it. So each gets a thread of its own, which
//! ends with the job. The node limits the number of jobs.

use std::io;

use crossbeam_channel::{Receiver, Sender};
use log::warn;
use quorate_node::Job;
use quorate_runtime::MailboxSender;

use super::host::Host;
use super::report::Report;

/// Passes jobs to other threads.
pub(super) struct JobThreads {
    jobs: Sender<Job>,
}

impl JobThreads {
    /// Starts the dispatcher thread, which starts a thread for each job. These send their results to `node`.
    pub(super) fn start_first(host: &Host, node: MailboxSender<Report>) -> io::Result<JobThreads> {
        let (jobs, queue) = crossbeam_channel::unbounded();
        let for_jobs = host.clone();
        host.spawn("jobs", move || {
            queue.iter().for_each(|job| run_on_new_thread(&for_jobs, job, &node));
            Ok(())
        })?;
        Ok(JobThreads { jobs })
    }

    /// Passes a job to the dispatcher thread, without waiting. A result arrives later as `Report::Job`.
    pub(super) fn start(&self, job: Job) {
        // This fails only if the dispatcher has failed, which ends the node.
        let _ = self.jobs.send(job);
    }
}

/// Begins a job. If the system has no further thread, executes it on this one.
fn run_on_new_thread(host: &Host, job: Job, node: &MailboxSender<Report>) {
    // A closure that owns the job would drop it if its thread cannot be started.
    let (sender, receiver) = crossbeam_channel::bounded(1);
    sender.send(job).expect("there is room for one job");
    let (for_thread, to_node) = (receiver.clone(), node.clone());
    let started = host.spawn("job", move || {
        run(&for_thread, &to_node);
        Ok(())
    });
    if let Err(error) = started {
        warn!("cannot start a thread for a large command, so others wait for it: {error}");
        run(&receiver, node);
    }
}

/// Executes the one job in the channel, and reports its result, if it has one, to the node thread.
fn run(job: &Receiver<Job>, node: &MailboxSender<Report>) {
    if let Some(result) = job.recv().expect("the job was sent").run() {
        // This fails only if the node has ended.
        let _ = node.send(Report::Job(result));
    }
}
