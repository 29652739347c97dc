//! What the etcd API needs of the whole store: the form of the ids of members, and the next end of a lease.

use crate::{ClusterTime, ClusterVersion, Database, Rule, Store};

impl Store {
    /// Whether the id of a member in the etcd API is that of its node plus 1.
    pub fn has_short_member_ids(&self) -> bool {
        // A new cluster goes from the default version, which has no etcd API, to the latest one.
        let is_earlier =
            self.version() > ClusterVersion::default() && !self.version().has(Rule::LongEtcdMemberIds);
        is_earlier || self.databases().settings().keeps_short_member_ids
    }

    /// Must be called before a log entry activates this version, so that no member changes its id.
    pub fn keep_member_ids(&mut self, version: ClusterVersion) {
        if version.has(Rule::LongEtcdMemberIds) && self.has_short_member_ids() {
            let mut settings = *self.databases().settings();
            settings.keeps_short_member_ids = true;
            self.change_settings(settings);
        }
    }

    /// When the next lease of the etcd API ends.
    pub fn next_lease_end(&self) -> Option<ClusterTime> {
        self.databases().get(Database::ETCD).extension_expiry()
    }
}
