//! Listeners and their clients, also greedy and broken ones.

mod client_settings;
mod counts;
mod greedy_clients;
mod hostile_clients;
pub(crate) mod http;
mod io_threads;
#[cfg(target_os = "linux")]
mod kernel_queues;
mod listener_roles;
mod single_server;
mod single_server_difference;
mod unread_replies;
