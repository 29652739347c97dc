//! Errors of the etcd API: a gRPC code, a text, and the HTTP status that belongs to the code.
//!
//! Clients such as Patroni compare the texts, so they are those of etcd wherever the cause is the same.

use std::borrow::Cow;

use quorate_commands::etcd::EtcdError;
use quorate_wire::http::Status;
use quorate_wire::resp::errors::ErrorKind;
use serde_json::{Value, json};

// The status codes of gRPC.
pub(super) const INVALID_ARGUMENT: u8 = 3;
pub(super) const NOT_FOUND: u8 = 5;
pub(super) const PERMISSION_DENIED: u8 = 7;
pub(super) const RESOURCE_EXHAUSTED: u8 = 8;
pub(super) const FAILED_PRECONDITION: u8 = 9;
const OUT_OF_RANGE: u8 = 11;
pub(super) const UNIMPLEMENTED: u8 = 12;
pub(super) const INTERNAL: u8 = 13;
pub(super) const UNAVAILABLE: u8 = 14;
pub(super) const UNAUTHENTICATED: u8 = 16;

/// Why a request has failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Failure {
    /// The gRPC status code, such as [`INVALID_ARGUMENT`].
    pub(super) code: u8,
    pub(super) text: Cow<'static, str>,
}

impl From<EtcdError> for Failure {
    fn from(error: EtcdError) -> Failure {
        let (code, text) = error.describe();
        Failure::new(code, text)
    }
}

impl Failure {
    /// An error with this gRPC status code and text.
    pub(super) fn new(code: u8, text: impl Into<Cow<'static, str>>) -> Failure {
        Failure { code, text: text.into() }
    }

    /// The user has no permission for the keys.
    pub(super) fn permission_denied() -> Failure {
        Failure::new(PERMISSION_DENIED, "etcdserver: permission denied")
    }

    /// Translates an error of the Redis protocol, with which the cluster has replied to a command.
    pub(super) fn of_reply(error: &str) -> Failure {
        // A change of users or roles was refused.
        if let Some(text) = error.strip_prefix("ERR ").filter(|text| text.starts_with("etcdserver: ")) {
            let is_invalid = text.ends_with("name is empty") || text.ends_with("invalid auth management");
            return Failure::new(
                if is_invalid { INVALID_ARGUMENT } else { FAILED_PRECONDITION },
                text.to_owned(),
            );
        }
        let (code, text) = match ErrorKind::of(error) {
            Some(ErrorKind::NotAuthenticated) => (INVALID_ARGUMENT, "etcdserver: user name is empty"),
            Some(ErrorKind::NoPermission) => return Failure::permission_denied(),
            // It is not known whether the request was executed.
            Some(ErrorKind::Uncertain) => (UNAVAILABLE, "etcdserver: request timed out"),
            Some(ErrorKind::ClusterDown) => (UNAVAILABLE, "etcdserver: no leader"),
            Some(ErrorKind::DiskFull | ErrorKind::OutOfMemory) => {
                (RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded")
            }
            Some(ErrorKind::TryAgain) => (UNAVAILABLE, "etcdserver: leader changed"),
            _ => return Failure::new(UNAVAILABLE, format!("etcdserver: {error}")),
        };
        Failure::new(code, text)
    }

    /// The HTTP status that the gateway of etcd uses for the gRPC code.
    pub(super) fn status(&self) -> Status {
        match self.code {
            INVALID_ARGUMENT | OUT_OF_RANGE => Status::BadRequest,
            NOT_FOUND => Status::NotFound,
            PERMISSION_DENIED => Status::Forbidden,
            FAILED_PRECONDITION => Status::PreconditionFailed,
            UNAUTHENTICATED => Status::Unauthorized,
            RESOURCE_EXHAUSTED => Status::TooManyRequests,
            UNAVAILABLE => Status::Unavailable,
            _ => Status::InternalError,
        }
    }

    /// The body of an error response.
    pub(super) fn body(&self) -> Value {
        json!({"error": self.text, "message": self.text, "code": self.code})
    }

    /// The error as a message of a stream.
    pub(super) fn message(&self) -> Value {
        let status = self.status();
        json!({"error": {
            "grpc_code": self.code,
            "http_code": status as u16,
            "message": self.text,
            "http_status": status.text(),
        }})
    }
}

#[cfg(test)]
mod tests {
    use quorate_commands::etcd::{EtcdRequest, Operation, PutRequest, command};
    use quorate_commands::{Batch, read, without_growth};
    use quorate_store::Store;

    use super::*;

    #[test]
    fn a_put_beyond_the_memory_limit_gets_the_error_of_etcd() {
        let (key, value) = ("a".into(), Some("1".into()));
        let put = PutRequest { key, value, lease: None, keeps_lease: false, prev_kv: false };
        let mut batch = Batch::default();
        command(&EtcdRequest::Keys(Operation::Put(put)), true, &mut batch).expect("it is short");
        let rejected = without_growth(&batch);
        let reply = read(&Store::latest(), &rejected.commands().next().expect("one command"));
        let quorate_store::Value::Error(error) = reply else { panic!("{reply:?}") };
        let failure = Failure::of_reply(&error);
        assert_eq!(failure, Failure::new(RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded"));
        assert_eq!(failure.status() as u16, 429);
    }
}
