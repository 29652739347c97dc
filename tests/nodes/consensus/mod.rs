//! Failovers, and the order of reads and writes, while nodes, clocks and networks fail.

mod barrier;
mod catch_up;
mod clocks;
pub(crate) mod failover;
mod first_writes;
pub(crate) mod hidden_failover;
mod idle;
mod kills;
mod local_commands;
mod local_reads;
mod packet_loss;
mod pauses;
