//! The tips in COMMAND INFO, from which cluster clients learn where to send a command and how to combine the
//! replies. A row lists its tips in the order of the reply.

pub(crate) const VARYING_OUTPUT: &str = "nondeterministic_output";
pub(crate) const ALL_SHARDS: &str = "request_policy:all_shards";
pub(crate) const ALL_NODES: &str = "request_policy:all_nodes";
pub(crate) const MULTI_SHARD: &str = "request_policy:multi_shard";
pub(crate) const SPECIAL_REQUEST: &str = "request_policy:special";
pub(crate) const ALL_SUCCEEDED: &str = "response_policy:all_succeeded";
pub(crate) const ONE_SUCCEEDED: &str = "response_policy:one_succeeded";
pub(crate) const AGG_SUM: &str = "response_policy:agg_sum";
pub(crate) const AGG_MIN: &str = "response_policy:agg_min";
pub(crate) const AGG_LOGICAL_AND: &str = "response_policy:agg_logical_and";
pub(crate) const SPECIAL_RESPONSE: &str = "response_policy:special";
pub(crate) const VARYING_ORDER: &str = "nondeterministic_output_order";
