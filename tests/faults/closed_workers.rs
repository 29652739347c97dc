//! Clients that leave while their blocking command, or their request for a lock, is not committed yet.
