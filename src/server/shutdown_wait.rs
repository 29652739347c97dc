//! Delays a shutdown while it would cost the cluster its majority (setting `shutdown-wait`).

use log::{info, warn};
use quorate_base::time::{Instant, Span};

/// The wait between a signal and the shutdown.
#[derive(Clone, Copy, Debug)]
pub(super) struct ShutdownWait {
    limit: Span,
    /// When the wait ends at the latest; `None` without a signal.
    pub(super) deadline: Option<Instant>,
    is_logged: bool,
}

impl ShutdownWait {
    pub(super) fn new(limit: Span) -> ShutdownWait {
        ShutdownWait { limit, deadline: None, is_logged: false }
    }

    /// The process has received a signal to terminate.
    pub(super) fn begin(&mut self, now: Instant) {
        self.deadline.get_or_insert(now + self.limit);
    }

    /// Whether the shutdown begins now. `is_needed` says whether the majority depends on this node.
    pub(super) fn ends(&mut self, now: Instant, is_needed: impl FnOnce() -> bool) -> bool {
        let Some(deadline) = self.deadline else { return false };
        if self.limit > Span(0) && is_needed() {
            if now < deadline {
                if !std::mem::replace(&mut self.is_logged, true) {
                    info!(
                        "the majority depends on this node; delaying the shutdown until another one is back"
                    );
                }
                return false;
            }
            warn!("shutdown-wait is over; the cluster loses its majority");
        }
        self.deadline = None;
        true
    }
}
