//! Runs with several shards, between which slots move.
//!
//! Each shard is a [`World`](crate::environment::world::World) with its own machines, faults and oracle,
//! but without clients. All worlds share one virtual clock, so the entries of all logs are
//! committed in one order.
//!
//! | module | contents |
//! |---|---|
//! | `settings` | the parameters of the run and of its shards |
//! | `set` | the worlds, and the order of their events |
//! | `cluster` | what a world does differently as a shard |
//! | `lending` | lets one world wait while the others go on |
//! | `faults` | injects faults, often right after a step of a move |
//! | `links` | the connections between shards |
//! | `workload` | the requests of the clients |
//! | `clients` | clients that follow `MOVED` |
//! | `operator` | lets shards join and leave, plans and cancels moves, and deletes all keys |
//! | `checker` | checks each committed entry against the rules for shards |
//! | `contents` | compares the keys of slots |
//! | `queues` | checks that blocked clients lose no element |
//! | `subscribers` | publishers and subscribers, and what these must get |
//! | `users` | checks changes of a user |
//! | `recoveries` | shards that lose all their nodes, and continue in another world |
//! | `generations` | checks the old and the new nodes of such shards |
//! | `phases` | the phases of a run, and the checks at its end |
//! | `bugs`, `store_bugs` | injected bugs |

mod bugs;
mod checker;
mod clients;
mod cluster;
mod contents;
mod faults;
mod generations;
mod lending;
mod links;
mod operator;
mod phases;
mod queues;
mod recoveries;
mod set;
mod settings;
mod store_bugs;
mod subscribers;
mod users;
mod workload;

pub(crate) use phases::run;
