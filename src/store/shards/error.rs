//! The error of operations on a shard.

/// Why a shard has not done something.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShardError(pub String);

impl ShardError {
    pub(super) fn new(text: impl Into<String>) -> ShardError {
        ShardError(text.into())
    }

    /// The cluster has no shards.
    pub fn no_shard() -> ShardError {
        ShardError::new("this cluster is not a shard")
    }

    pub(super) fn ended() -> ShardError {
        ShardError::new("the move has ended")
    }
}
