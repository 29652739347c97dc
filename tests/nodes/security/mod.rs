//! Users, passwords, TLS, and what strangers may see.

mod access;
mod hosts;
mod peer_port;
pub(crate) mod tls;
mod untrusted_text;
mod user_files;
mod users;
